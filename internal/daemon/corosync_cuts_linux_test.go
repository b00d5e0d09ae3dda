package daemon

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/corosync"
	"stampede/internal/corosync/abi"
	"stampede/internal/hub"
	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

const (
	cutToken  = 3 * time.Second
	lateDelay = time.Second
)

// cutCluster is some daemons in place of Corosync, on a network from which a test can cut one of them.
type cutCluster struct {
	hosts []*cutHost
	cut   atomic.Int32 // ID of the host that is cut off; 0 = none
	late  atomic.Int32 // ID of the host that gets its datagrams lateDelay later; 0 = none
}

type cutHost struct {
	*rig
	id      evs.ProcessorID
	quorum  *undecided
	program *library // member of the group "g"
	wait    func() error
	port    *hub.Port
	start   func() // starts the host's daemon, also after its end
}

// newCutCluster returns three hosts whose quorum the test decides.
func newCutCluster(t *testing.T) *cutCluster {
	return startCutCluster(t, 3, func(h *cutHost) Options {
		h.quorum = new(undecided)
		h.quorum.decided.Store(true)
		return Options{Corosync: &corosync.Options{Quorum: h.quorum}}
	})
}

func startCutCluster(t *testing.T, hosts byte, options func(*cutHost) Options) *cutCluster {
	c := new(cutCluster)
	network := new(hub.Hub)
	network.Carry = func(from, to netip.AddrPort, datagram []byte) {
		cut := uint16(c.cut.Load())
		if (from.Port() == cut) == (to.Port() == cut) {
			delay := 100 * time.Microsecond
			if to.Port() == uint16(c.late.Load()) {
				delay += lateDelay
			}
			network.Deliver(from, to, datagram, delay)
		}
	}
	var addresses []netip.AddrPort
	for i := range hosts {
		addresses = append(addresses, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, 1 + i}), uint16(1+i)))
	}
	for i, address := range addresses {
		h := &cutHost{id: evs.ProcessorID(i + 1)}
		h.start = func() {
			o := options(h)
			h.port = network.Open(address, func() time.Duration { return 10 * time.Microsecond })
			o.Config = evs.Config{ID: h.id, Bind: address, Peers: addresses, FailureTimeout: cutToken, Network: h.port}
			h.rig, h.wait = runCorosync(t, o)
		}
		h.start()
		h.program = h.join(1)
		c.hosts = append(c.hosts, h)
	}
	time.Sleep(2 * cutToken)
	c.skipEvents()
	return c
}

// join returns a new member of the group "g".
func (h *cutHost) join(pid uint32) *library {
	x := h.library(abi.LibraryCPG, pid)
	x.call(abi.CallCPGJoin, "g")
	return x
}

func (c *cutCluster) skipEvents() {
	for _, h := range c.hosts {
		h.program.eventsFor(time.Second)
	}
}

func (x *library) send(message string) { x.request(ipc.Request{Op: ipc.OpMcast}, []byte(message)) }

func (x *library) wantEvents(within time.Duration, want ...string) {
	x.t.Helper()
	if got := x.eventsFor(within); !slices.Equal(got, want) {
		x.t.Errorf("events %.20q, want %.20q", got, want)
	}
}

// forEachHost runs a test with each host, so that one of them is the sequencer.
func forEachHost(t *testing.T, test func(t *testing.T, c *cutCluster, h, other *cutHost)) {
	for i := range 3 {
		t.Run(fmt.Sprint("host ", i+1), func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				c := newCutCluster(t)
				test(t, c, c.hosts[i], c.hosts[(i+1)%3])
			})
		})
	}
}

func TestCPGRequestsAfterACutReturnAfterTheChangeAndTheQuorum(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, other *cutHost) {
		h.quorum.decide(false)
		c.cut.Store(int32(h.id))
		second := h.join(2)
		h.program.send("after")
		h.program.call(abi.CallCPGMembers, "g") // The daemon reads the two connections in any order.
		second.close()
		h.program.wantEvents(3*cutToken, "[1]")
		h.quorum.decide(true)
		h.program.wantEvents(time.Second, "[2]", "after", "[1]")
		other.program.wantEvents(time.Second, "[2]")
	})
}

// The message is sent in the old ring, because the roll call of the one before it is still valid.
func TestCPGMessageInFlightAtACutReturnsAfterTheQuorum(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, _ *cutHost) {
		h.quorum.decide(false)
		h.program.send("before")
		h.program.wantMessage([]byte("before"))
		c.cut.Store(int32(h.id))
		h.program.send("in flight")
		h.program.wantEvents(3 * cutToken)
		h.quorum.decide(true)
		h.program.wantEvents(time.Second, "in flight", "[1]")
	})
}

// A daemon that was frozen finds such answers in its socket. They must not let it send in a ring that has excluded it.
func TestCPGRollCallWithLateAnswersIsRepeated(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, _ *cutHost) {
		c.late.Store(int32(h.id))
		h.program.send("before")
		time.Sleep(lateDelay / 4)
		c.cut.Store(int32(h.id))
		time.Sleep(lateDelay / 4)
		h.program.send("after")
		h.program.wantEvents(3*cutToken, "[1]", "before", "after")
	})
}

func TestCPGRollCallSucceedsWhenTheNetworkStaysSlow(t *testing.T) {
	testenv.OnRequest(t)
	forEachHost(t, func(t *testing.T, c *cutCluster, h, other *cutHost) {
		c.late.Store(int32(other.id))
		h.program.send("slow")
		h.program.wantEvents(10*lateDelay, "slow")
	})
}

// The host goes from one quorate ring to the next. If its message were sent in between, its program would commit it alone.
func TestCPGMessageIsNotSentInARingThatIsNeverDecided(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, other *cutHost) {
		h.quorum.decide(false)
		c.cut.Store(int32(h.id))
		h.program.send("after")
		time.Sleep(3 * cutToken)
		c.cut.Store(0)
		time.Sleep(3 * cutToken)
		h.quorum.decide(true)
		h.program.wantEvents(time.Second, "[1]", "[3]", "after")
		other.program.wantEvents(time.Second, "[2]", "[3]", "after")
	})
}

// The quorum device of the other host is late. If the ring ended first, its program would never learn that this ring had lost.
func TestCPGMessageIsNotSentWhileAnotherMemberIsUndecided(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, other *cutHost) {
		q := h.quorum
		q.host.Do(func() { q.othersWait = true })
		c.cut.Store(int32(other.id))
		h.program.wantEvents(3*cutToken, "[2]")
		h.program.send("after")
		h.program.wantEvents(cutToken)
		q.host.Do(func() { q.othersWait = false })
		h.program.wantEvents(time.Second, "after")
	})
}

// The next ring may be quorate, and then the program would commit a message that the majority lacks.
func TestCPGLastMessageOfARingThatIsNotQuorateDoesNotWaitForTheNextResult(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, other *cutHost) {
		q := h.quorum
		q.host.Do(func() { q.loses = true })
		h.program.send("before")
		h.program.wantMessage([]byte("before"))
		q.decide(false)
		c.cut.Store(int32(other.id))
		h.program.send("in flight")
		h.program.wantEvents(3*cutToken, "in flight", "[2]")

		// Messages of the next ring still wait for its result.
		c.hosts[other.id%3].program.send("next ring")
		h.program.wantEvents(cutToken)
		q.decide(true)
		h.program.wantEvents(time.Second, "next ring")
	})
}

func TestCPGMessageInFlightIsNotDeliveredByAStopWithoutAQuorumResult(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, _ *cutHost) {
		h.quorum.decide(false)
		h.program.send("before")
		h.program.wantMessage([]byte("before"))
		c.cut.Store(int32(h.id))
		h.program.send("in flight")
		time.Sleep(3 * cutToken)
		h.library(abi.LibraryCfg, 9).call(abi.CallCfgShutdown, "")
		h.program.wantEvents(time.Minute)
	})
}

func TestCPGCallsReturnAndKeepTheirOrderWhileAHostIsSilent(t *testing.T) {
	forEachHost(t, func(t *testing.T, c *cutCluster, h, other *cutHost) {
		second := h.join(2)
		c.skipEvents()
		c.cut.Store(int32(other.id))
		began := time.Now()
		for i, x := range []*library{h.program, second, second, h.program} {
			x.send(fmt.Sprint(i))
			x.call(abi.CallCPGMembers, "g")
		}
		second.call(abi.CallCPGLeave, "")
		h.program.send(strings.Repeat("long", 50_000))
		h.program.call(abi.CallCPGMembers, "g")
		third := h.join(3)
		third.send("last")
		third.conn.CloseWrite()
		if a := third.readAnswer(); a.Op != ipc.Bye || a.Number != 1 {
			t.Errorf("a program that ends gets %+v", a)
		}
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("the calls took %v of simulated time", took)
		}
		c.cut.Store(0)
		other.program.wantEvents(cutToken, "0", "1", "2", "3", "[3]", strings.Repeat("long", 50_000), "[4]", "last", "[3]")
	})
}

func TestCPGFloodBesideASilentHostTakesLimitedMemoryAndLosesNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const messages, messageBytes = 200, 50_000
		c := newCutCluster(t)
		h, other := c.hosts[0], c.hosts[1]
		second := h.join(2)
		c.skipEvents()
		c.cut.Store(int32(other.id))
		var written atomic.Int32
		go func() {
			for i := range byte(messages) {
				h.program.request(ipc.Request{Op: ipc.OpMcast}, bytes.Repeat([]byte{i}, messageBytes))
				written.Add(1)
			}
		}()
		time.Sleep(time.Second)
		if n := written.Load() * messageBytes; n < 4<<20 || n > 6<<20 {
			t.Errorf("the daemon has taken %d bytes", n)
		}
		began := time.Now()
		second.send("light")
		second.call(abi.CallCPGLeave, "")
		if took := time.Since(began); took > 0 {
			t.Errorf("beside the flood, the call of a light sender took %v of simulated time", took)
		}
		c.cut.Store(0)
		events := other.program.eventsFor(cutToken)
		if !slices.Contains(events, "light") {
			t.Error("the message of the light sender is lost")
		}
		got := slices.DeleteFunc(events, func(e string) bool { return e == "[3]" || e == "light" })
		if len(got) != messages || !slices.IsSorted(got) {
			t.Errorf("%d of %d messages have arrived, or not in order", len(got), messages)
		}
	})
}

// endWhileSilent lets more programs start and end beside a silent host than one user may have clients. It returns the results of
// what each has done, and when the host has answered again.
func endWhileSilent(t *testing.T, do func(*library) uint32) (c *cutCluster, results map[uint32]int) {
	const maxClients, programs = 70, 100
	c = startCutCluster(t, 2, func(*cutHost) Options { return Options{Policy: Policy{MaxUserClients: maxClients}} })
	h := c.hosts[0]
	c.cut.Store(2)
	h.program.send("waits")
	time.Sleep(cutToken / 10)
	results = map[uint32]int{}
	for pid := range uint32(programs) {
		x := h.library(abi.LibraryCPG, 2+pid) // This fails the test if the daemon is full.
		results[do(x)]++
		x.close()
		time.Sleep(time.Millisecond)
	}
	h.program.wantEvents(time.Millisecond) // The requests still wait.
	c.cut.Store(0)
	time.Sleep(cutToken)
	return c, results
}

func TestEndedCPGProgramsDoNotFillTheDaemonWhileAHostIsSilent(t *testing.T) {
	t.Run("without a join", func(t *testing.T) {
		bubble.Run(t, func(t *testing.T) {
			endWhileSilent(t, func(x *library) uint32 { return x.call(abi.CallCPGMembers, "g").Code })
		})
	})
	t.Run("with a join", func(t *testing.T) {
		bubble.Run(t, func(t *testing.T) {
			c, results := endWhileSilent(t, func(x *library) uint32 { return x.try(abi.CallCPGJoin, "other").Code })
			if results[abi.OK] != 64 || results[abi.ErrTryAgain] != 36 {
				t.Errorf("the joins have the results %v", results)
			}
			c.hosts[0].join(2)
		})
	})
}

func TestCPGJoinSucceedsWhileManyProgramsEnd(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		h := newCutCluster(t).hosts[0]
		var programs []*library
		for pid := range uint32(100) {
			programs = append(programs, h.join(2+pid))
		}
		newcomer := h.library(abi.LibraryCPG, 1000)
		time.Sleep(time.Second) // The leaves must wait for a roll call.
		for _, x := range programs {
			x.close()
		}
		time.Sleep(time.Microsecond)
		newcomer.call(abi.CallCPGJoin, "g")
	})
}

// The stop begins while most of the messages wait in the socket, or for a roll call.
func TestCPGMessagesBeforeAStopReachTheOtherHosts(t *testing.T) {
	for name, silent := range map[string]int32{"all answer": 0, "a host is silent": 3} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				c := newCutCluster(t)
				h, other := c.hosts[0], c.hosts[1]
				cfg := h.library(abi.LibraryCfg, 9)
				c.cut.Store(silent)
				var want []string
				for i := range 8 {
					want = append(want, fmt.Sprint(i, strings.Repeat(".", 20_000)))
					h.program.send(want[i])
				}
				cfg.call(abi.CallCfgShutdown, "")
				must(t, h.wait())
				got := slices.DeleteFunc(other.program.eventsFor(3*cutToken), func(e string) bool { return e[0] == '[' })
				if !slices.Equal(got, want) {
					t.Errorf("messages %.3q, want %.3q", got, want)
				}
			})
		})
	}
}

func TestOtherClientsSeeNoRollCall(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		c := newCutCluster(t)
		watcher := c.hosts[1].dial(evs.HandleOptions{AllGroups: true})
		c.hosts[0].program.send("first")
		time.Sleep(time.Second)
		c.hosts[0].program.send("second")
		var got []string
		for e, err := range watcher.Events(testContext(t)) {
			must(t, err)
			if e.Kind == evs.Deliver {
				got = append(got, string(e.Payload))
			}
			if len(got) == 2 {
				break
			}
		}
		if !slices.Equal(got, []string{"first", "second"}) {
			t.Errorf("a client of all groups gets %q", got)
		}
	})
}
