package evs

import (
	"net"
	"net/netip"
	"reflect"
	"testing"
	"time"
)

// TestDefaultHistoryGrows: whoever lists many members need not set the history.
func TestDefaultHistoryGrows(t *testing.T) {
	for members, want := range map[int]int{1: 8 << 20, 8: 8 << 20, 20: 20 << 20, 480: 480 << 20} {
		want *= spare
		c := Config{ID: 1, Peers: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:1")}}
		for id := range members {
			c.Expect.IDs = append(c.Expect.IDs, ProcessorID(id+1))
		}
		if c, err := c.Resolve(); err != nil || c.Limits.HistoryBytes != want {
			t.Errorf("%d members: a history of %d bytes, %v; want %d", members, c.Limits.HistoryBytes, err, want)
		}
	}
}

// TestDefaultsFollowDetect: whoever asks for faster detection need not set what
// it rests on.
func TestDefaultsFollowDetect(t *testing.T) {
	for _, want := range []Config{
		{FailureTimeout: 300 * time.Millisecond, Protocol: Protocol{HeartbeatInterval: 20 * time.Millisecond, JoinInterval: 20 * time.Millisecond, BeaconInterval: 150 * time.Millisecond}},
		{FailureTimeout: 16 * time.Millisecond, Protocol: Protocol{HeartbeatInterval: 2 * time.Millisecond, JoinInterval: 2 * time.Millisecond, BeaconInterval: 8 * time.Millisecond}},
	} {
		c := Config{ID: 1}
		if want.FailureTimeout != DefaultFailureTimeout {
			c.FailureTimeout = want.FailureTimeout
		}
		c = c.withDefaults()
		if c.FailureTimeout != want.FailureTimeout || c.Protocol.HeartbeatInterval != want.Protocol.HeartbeatInterval || c.Protocol.JoinInterval != want.Protocol.JoinInterval || c.Protocol.BeaconInterval != want.Protocol.BeaconInterval {
			t.Errorf("detect %v: heartbeat %v, joins %v, beacons %v", c.FailureTimeout, c.Protocol.HeartbeatInterval, c.Protocol.JoinInterval, c.Protocol.BeaconInterval)
		}
		if err := c.validate(); err != nil {
			t.Error(err)
		}
	}
}

// TestDefaultBind: a processor binds where the others are, but not to the network by accident.
func TestDefaultBind(t *testing.T) {
	at := netip.MustParseAddrPort
	for want, cs := range map[string][]Config{
		"127.0.0.1:0": {{}, {Insecure: true}, {Multicast: at("239.1.1.1:5500")}, {Peers: []netip.AddrPort{at("127.0.0.1:1")}}},
		"0.0.0.0:0":   {{Multicast: at("239.1.1.1:5500"), Insecure: true}, {Multicast: at("239.1.1.1:5500"), KeyFile: "key"}, {Peers: []netip.AddrPort{at("10.0.0.2:1")}}, {PeerNames: []string{"db1:1"}}},
		"[::1]:0":     {{Peers: []netip.AddrPort{at("[::1]:1")}}},
		"[::]:0":      {{Peers: []netip.AddrPort{at("[fd77::1]:1")}}},
	} {
		for _, c := range cs {
			if got := c.withDefaults().Bind; got != at(want) {
				t.Errorf("%+v: %v, want %s", c, got, want)
			}
		}
	}
}

func TestAddressesMayComeFromPackageNet(t *testing.T) {
	resolve := func(text string) netip.AddrPort {
		a, err := net.ResolveUDPAddr("udp", text)
		if err != nil {
			t.Fatal(err)
		}
		return a.AddrPort()
	}
	config := func(at func(string) netip.AddrPort) Config {
		return Config{
			Bind: at("0.0.0.0:5501"), Multicast: at("239.1.1.1:5500"), Peers: []netip.AddrPort{at("10.0.0.2:1")},
			Links:     []Link{{Bind: at("10.1.0.1:5501"), Multicast: at("239.1.1.2:5500")}},
			PeerLinks: map[netip.Addr]int{at("10.0.0.2:1").Addr(): 2},
		}
	}
	given := config(resolve)
	if got, want := given.withDefaults(), config(netip.MustParseAddrPort).withDefaults(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	if !reflect.DeepEqual(given, config(resolve)) {
		t.Error("the caller's addresses have changed")
	}
	for want, c := range map[string]Config{
		"127.0.0.1:5501": {},
		"0.0.0.0:5501":   {KeyFile: "key"},
		"[::]:5501":      {Insecure: true, Peers: []netip.AddrPort{resolve("[fd77::1]:1")}},
	} {
		c.Bind = resolve(":5501")
		if got := c.withDefaults().Bind; got.String() != want {
			t.Errorf(":5501 becomes %v, want %s", got, want)
		}
	}
	linked := Config{Bind: resolve("[fd77::1]:5501"), Links: []Link{{Bind: resolve(":5502"), Interface: "eth1"}}}
	if sc, err := linked.socketLinks(t.Context()); err != nil || sc.Links[0].Bind.String() != "[::]:5502" {
		t.Errorf("the links are %v, %v", sc.Links, err)
	}
	if _, err := (Config{ID: 1, Multicast: resolve(":5500")}).Resolve(); err != nil {
		t.Errorf("a multicast port without an address must mean no multicast: %v", err)
	}
}
