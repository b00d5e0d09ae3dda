package order

import (
	"net/netip"
	"strings"
	"testing"

	"stampede/wire"
)

func TestConfigCheck(t *testing.T) {
	valid := func() Config {
		return Config{
			ID: wire.ConfigID{Epoch: 1}, Members: []wire.Member{{ID: 1}, {ID: 5}}, Addresses: make([]netip.AddrPort, 2), Self: 1,
			Datagram: 256, MaxMessage: 1, Window: 1, History: 1,
		}
	}
	if c := valid(); c.Check() != nil {
		t.Fatal(c.Check())
	}
	for i, c := range []struct {
		field  string
		change func(*Config)
	}{
		{"ID", func(c *Config) { c.ID = wire.ConfigID{} }},
		{"Members", func(c *Config) { c.Members, c.Addresses = nil, nil }},
		{"Members[0]", func(c *Config) { c.Members[0].ID = 0 }},
		{"Members[1]", func(c *Config) { c.Members[1].ID = 1 }},
		{"Addresses", func(c *Config) { c.Addresses = nil }},
		{"Self", func(c *Config) { c.Self = 2 }},
		{"Self", func(c *Config) { c.Self = -1 }},
		{"Datagram", func(c *Config) { c.Datagram = 0 }},
		{"Datagram", func(c *Config) { c.Datagram = 65508 }},
		{"MaxMessage", func(c *Config) { c.MaxMessage = 0 }},
		{"Window", func(c *Config) { c.Window = 0 }},
		{"History", func(c *Config) { c.History = 0 }},
		{"History", func(c *Config) { c.History = 1 << 30 }},
	} {
		wrong := valid()
		c.change(&wrong)
		if err := wrong.Check(); err == nil || !strings.HasPrefix(err.Error(), "order: Config."+c.field+" ") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%d: %v, want one error about %s", i, err, c.field)
		}
	}
	if err := new(Config).Check(); err == nil || strings.Count(err.Error(), "order: ") != 6 {
		t.Errorf("not all mistakes are named: %v", err)
	}
}
