package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/sock"
)

func (s scene) judge(topic string) *Finding { return find(Judge(s.machine, s.socket, s.need), topic) }

func TestCoalescingIsReadAsTheDriverMeansIt(t *testing.T) {
	const us = time.Microsecond
	const shorten = "ethtool -C eth0 rx-usecs 10"
	for _, c := range []struct {
		driver     string
		coalescing *Coalescing
		grade      Grade
		change     string
	}{
		{"mlx5_core", &Coalescing{Delay: 8 * us, Adaptive: true}, Better, shorten + " adaptive-rx off"},
		{"ena", &Coalescing{Adaptive: true}, Better, shorten + " adaptive-rx off"},
		{"mlx5_core", &Coalescing{Delay: 3 * us}, Good, ""},
		{"ixgbe", &Coalescing{Delay: 1 * us}, Better, shorten},
		{"ixgbe", &Coalescing{Delay: 3 * us}, Good, ""},
		{"igb", &Coalescing{Delay: 3 * us}, Better, shorten},
		{"igb", &Coalescing{}, Good, ""},
		{"e1000e", &Coalescing{Delay: 3 * us}, Better, shorten},
		{"e1000e", &Coalescing{Delay: 10 * us}, Good, ""},
		{"bnx2x", &Coalescing{Delay: 24 * us}, Better, shorten},
		{"gve", nil, Unknown, ""},
	} {
		s := good()
		s.port().Driver = c.driver
		s.port().Coalescing = c.coalescing
		if f := s.judge("coalescing"); f.Grade != c.grade || strings.Join(f.Change, "\n") != c.change {
			t.Errorf("%s with %+v: %+v", c.driver, c.coalescing, f)
		}
	}
}

func TestEachPortOfABondIsJudged(t *testing.T) {
	s := good()
	ports := []Port{goodPort("eno1"), goodPort("eno2"), goodPort("eno3")}
	ports[0].Coalescing = nil
	ports[1].Features["rx-gro"] = Feature{}
	ports[1].RxRing = 256
	ports[2].RxRing = 128
	ports[2].FlushTimeout = 1000
	s.machine.Card.Ports = ports
	for _, c := range []struct {
		topic  string
		grade  Grade
		change []string
	}{
		{"offload-gather", Good, nil},
		{"coalescing", Unknown, nil},
		{"offload-gro", Better, []string{"ethtool -K eno2 gro on"}},
		{"ring", Better, []string{"ethtool -G eno2 rx 4096", "ethtool -G eno3 rx 4096"}},
		{"busy-poll", Better, []string{"echo 0 > /sys/class/net/eno3/gro_flush_timeout"}},
	} {
		f := s.judge(c.topic)
		if f.Grade != c.grade || !slices.Equal(f.Change, c.change) || !strings.Contains(f.Found, "eno3") || (f.Brings == "") != (c.change == nil) {
			t.Errorf("%+v, want %+v", f, c)
		}
	}
	one := good()
	if got, want := len(Judge(s.machine, s.socket, s.need)), len(Judge(one.machine, one.socket, one.need)); got != want {
		t.Errorf("%d findings, but %d with one port", got, want)
	}
}

func TestAdviceOnQueuesFitsTheDriverAndWarnsOfALinkReset(t *testing.T) {
	for driver, want := range map[string]string{
		"ice": "ethtool -L eth0 combined 1",
		"gve": "ethtool -L eth0 rx 1 tx 1",
		"sfc": "load the module sfc with rss_cpus=1",
	} {
		s := good()
		s.port().Driver = driver
		s.port().RxRing = 256
		s.socket.Info.BusyPoll = sock.State{Mode: sock.ModeFallback, Cause: "8 queues"}
		if f := s.judge("busy-poll"); !slices.Contains(f.Change, want) {
			t.Errorf("%s: %q", driver, f.Change)
		}
		for _, topic := range []string{"ring", "busy-poll"} {
			if f := s.judge(topic); !strings.Contains(f.Brings, "link down") {
				t.Errorf("%s: %+v", driver, f)
			}
		}
	}
}

func TestGROOfAContainerDependsOnItsHost(t *testing.T) {
	for _, driver := range guestDrivers {
		s := good()
		s.port().Driver = driver
		if f := s.judge("offload-gro"); f.Grade != Unknown || !strings.Contains(strings.Join(f.Change, ""), "rx-udp-gro-forwarding on") {
			t.Errorf("%s: %+v", driver, f)
		}
	}
}
