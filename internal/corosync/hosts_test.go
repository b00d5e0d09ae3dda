package corosync

import (
	"log/slog"
	"net/netip"
	"testing"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// withEntry returns settings in which no host is at its listed address, and host 2 has this entry.
func withEntry(entry string) Settings {
	elsewhere := []netip.Addr{netip.MustParseAddr("192.0.2.9")}
	return Settings{Nodes: []Node{{ID: 1, Links: elsewhere, Entry: "first"}, {ID: 2, Links: elsewhere, Entry: entry}}}
}

// Host 2 runs with a file in which it has another name than in that of host 1.
func TestHostWithAnOutdatedEntryStaysOutUntilItAnnouncesItsMove(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var hosts []*host
		for i, entry := range []string{"new", "old"} {
			h, config := &host{t: t}, c.Config(evs.ProcessorID(i+1))
			config.Expect = evs.Expected{IDs: []evs.ProcessorID{1, 2}}
			config.OnlyExpected = true
			config.StartTogether = false
			var err error
			h.p, err = evs.New(config)
			testenv.Must(t, err)
			h.s, err = New(h.p, Options{withEntry(entry), h}, slog.New(slog.DiscardHandler), func() error { return nil })
			testenv.Must(t, err)
			testenv.Must(t, h.p.Start(t.Context()))
			hosts = append(hosts, h)
		}
		settle()
		if got := hosts[0].p.Configuration(); len(got.Members) != 1 || len(got.Left) != 0 {
			t.Fatalf("the removed host was admitted: %+v", got)
		}
		hosts[1].s.AnnounceMove(withEntry("new"))
		settle()
		// The votes of corosync.conf come later than the event, which therefore claims nothing.
		if got := hosts[0].p.Configuration(); len(got.Members) != 2 || got.Counted || got.Quorate {
			t.Errorf("after the announcement: %+v", got)
		}
	})
}
