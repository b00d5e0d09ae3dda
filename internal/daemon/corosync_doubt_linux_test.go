package daemon

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/corosync"
	"stampede/internal/corosync/abi"
	"stampede/internal/corosync/votes"
	"stampede/internal/ipc"
	"stampede/internal/protocol/quorum"
	"stampede/internal/testkit/bubble"
)

// The flags of quorum_trackstart.
const trackChanges, trackChangesOnly = 2, 4

// instant is so short that the daemon does not look at a socket meanwhile.
const instant = time.Microsecond

// outage is two hosts with quorum devices, which vote only when a test says so. The test watches the first host.
type outage struct {
	*cutCluster
	*cutHost
	other   *cutHost
	device  *library
	watcher *library // libquorum in the process of program
}

func newOutage(t *testing.T) *outage {
	settings := quorum.Settings{Votes: 1, Expected: 3, HostVotes: map[uint32]uint32{1: 1, 2: 1},
		DeviceVotes: 1, DeviceTimeout: int64(time.Hour), DeviceSyncTimeout: int64(time.Hour)}
	c := startCutCluster(t, 2, func(*cutHost) Options {
		return Options{Corosync: &corosync.Options{Settings: corosync.Settings{Quorum: settings}, Quorum: new(votes.Service)}}
	})
	o := &outage{cutCluster: c, cutHost: c.hosts[0], other: c.hosts[1]}
	o.device = o.library(abi.LibraryVotequorum, 9)
	o.device.call(abi.CallDeviceRegister, "device")
	o.device.call(abi.CallQuorumTrack, "", trackChanges)
	o.vote(true)
	o.watcher = o.watch(1)
	return o
}

// watch returns a libquorum of a process, which is told of changes from now on.
func (h *cutHost) watch(pid uint32) *library {
	x := h.library(abi.LibraryQuorum, pid)
	x.call(abi.CallQuorumTrack, "", trackChangesOnly)
	return x
}

// records returns the events with a code that arrive within a time.
func (x *library) records(code uint32, within time.Duration) (list []abi.Record) {
	x.events.SetReadDeadline(time.Now().Add(within))
	defer x.events.SetReadDeadline(time.Time{})
	for {
		b, err := x.inbox.ReadRecord(x.events)
		if err != nil {
			return list
		}
		if r := new(abi.Record); r.Parse(b[ipc.HeaderBytes:]) && r.Code == code {
			list = append(list, *r)
		}
	}
}

// wantQuorate checks the notifications that libquorum gets within a time.
func (x *library) wantQuorate(within time.Duration, want ...bool) {
	x.t.Helper()
	var got []bool
	for _, r := range x.records(abi.EventQuorum, within) {
		got = append(got, r.Word(0) != 0)
	}
	if !slices.Equal(got, want) {
		x.t.Errorf("libquorum hears quorate = %v, want %v", got, want)
	}
}

// vote lets the device answer for the newest ring.
func (o *outage) vote(yes bool) {
	rings := o.device.records(abi.EventVotesNodes, time.Second)
	o.device.call(abi.CallDevicePoll, "device", append([]uint32{abi.Bool(yes)}, rings[len(rings)-1].Words[2:5]...)...)
}

// cutInFlight parts the hosts while messages of a program are in flight, and returns when both have noticed that.
func (c *cutCluster) cutInFlight(h *cutHost, program *library, messages ...string) {
	program.send("before")
	program.wantMessage([]byte("before"))
	c.cut.Store(int32(h.id))
	for _, m := range messages {
		program.send(m)
	}
	time.Sleep(2 * cutToken)
}

// heal returns as soon as a host is quorate together with the other one.
func (o *outage) heal() {
	watcher := o.other.watch(8)
	o.cut.Store(0)
	watcher.wantEvent(abi.EventQuorum, 1)
	time.Sleep(time.Second / 10)
}

// disconnectProgram disconnects program, which is the first client, as an operator does.
func (o *outage) disconnectProgram() {
	operator := o.rawClient()
	operator.hello(ipc.FlagControl)
	operator.request(ipc.Request{Op: ipc.OpCommand}, []byte("disconnect 1"))
}

func TestProcessThatHasLostAMergeIsNotQuorateUntilItHasTakenItsMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		bystander := o.watch(2)
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.heal()
		o.other.program.send("later")
		o.watcher.wantQuorate(maxDoubt/2, false)
		bystander.wantQuorate(instant, true)

		late := o.watch(1)
		const quorateFlag = 1 << 1 // VOTEQUORUM_INFO_QUORATE
		if late.call(abi.CallQuorumGet, "").Word(0) != 0 || o.library(abi.LibraryVotequorum, 1).call(abi.CallVotesInfo, "", 0).Word(7)&quorateFlag != 0 {
			t.Error("the process is quorate if it asks")
		}
		stopped := o.watch(1)
		stopped.call(abi.CallQuorumUntrack, "")

		o.program.wantEvents(instant, "in flight", "[1]", "[2]")
		o.program.wantMessage([]byte("later"))
		o.watcher.wantQuorate(instant, true)
		late.wantQuorate(instant, true)
		stopped.wantQuorate(instant)
		bystander.wantQuorate(instant)
	})
}

// The program has been told "not quorate" in time, but reads both libraries only after the merge.
func TestLateProgramOfALosingPartIsNotQuorateUntilItHasTakenItsMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.vote(false)
		o.heal()
		o.watcher.wantQuorate(time.Second, false, false)
		o.program.wantEvents(time.Second, "in flight", "[1]", "[2]")
		o.watcher.wantQuorate(instant, true)
	})
}

func TestMergeBringsNoNeedlessLossOfQuorum(t *testing.T) {
	for name, test := range map[string]func(*outage){
		"nothing in flight": func(o *outage) {
			o.cutInFlight(o.cutHost, o.program)
			o.heal()
			o.watcher.wantQuorate(time.Second, true)
		},
		"the device has voted for the host": func(o *outage) {
			o.cutInFlight(o.cutHost, o.program, "in flight")
			o.vote(true)
			o.heal()
			o.watcher.wantQuorate(time.Second, true, true)
		},
		"the messages are taken already": func(o *outage) {
			o.cutInFlight(o.cutHost, o.program, "in flight")
			o.vote(false)
			o.program.wantEvents(time.Second, "in flight", "[1]")
			o.heal()
			o.watcher.wantQuorate(time.Second, false, true)
		},
		"Pacemaker's controller": func(o *outage) {
			controller, watcher := o.library(abi.LibraryCPG, 2), o.watch(2)
			controller.call(abi.CallCPGJoin, "crmd\x00")
			controller.wantEvents(time.Second, "[1]")
			o.cutInFlight(o.cutHost, controller, "in flight")
			o.heal()
			watcher.wantQuorate(time.Second, true)
			controller.wantEvents(time.Second, "in flight")
		},
	} {
		t.Run(name, func(t *testing.T) { bubble.Run(t, func(t *testing.T) { test(newOutage(t)) }) })
	}
}

// A restarted peer may have got the device's vote, and committed something else, unless it has only been down.
func TestRestartOfThePeerEndsAnOutage(t *testing.T) {
	for name, test := range map[string]struct {
		outage  time.Duration
		quorate bool
	}{"at once": {0, true}, "after it has been alone": {2 * cutToken, false}} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				o := newOutage(t)
				o.program.send("before")
				o.program.wantMessage([]byte("before"))
				o.cut.Store(int32(o.id))
				o.program.send("in flight")
				time.Sleep(test.outage + time.Millisecond)
				o.other.port.Break(errors.New("crash"))
				o.other.wait()
				o.cut.Store(0)
				o.other.start()
				o.watcher.wantQuorate(time.Second, test.quorate)
			})
		})
	}
}

func TestQuorumReturnsToAProgramThatDoesNotDispatch(t *testing.T) {
	for name, message := range map[string]string{"short": "in flight", "longer than the socket": strings.Repeat(".", 900_000)} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				o := newOutage(t)
				o.cutInFlight(o.cutHost, o.program, message)
				o.heal()
				o.watcher.wantQuorate(maxDoubt-time.Second, false)
				o.watcher.wantQuorate(2*time.Second, true)
				if events := o.program.eventsFor(time.Second); !slices.Contains(events, message) || !slices.Contains(events, "[2]") {
					t.Errorf("events %.20q", events)
				}
			})
		})
	}
}

// The program would otherwise read "quorate" before its message, and commit that.
func TestDoubtLastsWhileTheProgramIsStopped(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.heal()
		time.Sleep(5 * maxDoubt)
		o.watcher.wantQuorate(maxDoubt/2, false)
		o.program.wantEvents(time.Second, "in flight", "[1]", "[2]")
		o.watcher.wantQuorate(instant, true)
	})
}

func TestLimitOfADoubtBeginsWhenTheProgramAsks(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.watcher.call(abi.CallQuorumUntrack, "")
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.heal()
		for _, step := range []struct {
			pause   time.Duration
			quorate uint32
		}{{5 * maxDoubt, 0}, {maxDoubt - time.Second, 0}, {2 * time.Second, 1}} {
			time.Sleep(step.pause)
			if got := o.watcher.call(abi.CallQuorumGet, "").Word(0); got != step.quorate {
				t.Errorf("after a further %v, quorate is %d", step.pause, got)
			}
		}
	})
}

func TestLimitOfADoubtBeginsWhenTheProgramAsksLibvotequorum(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.heal()
		o.library(abi.LibraryVotequorum, 1).call(abi.CallVotesInfo, "", 0)
		time.Sleep(maxDoubt + time.Second)
		o.watcher.wantQuorate(instant, false, true)
	})
}

// Its other handles must not wait for ever for one that it never dispatches.
func TestDoubtOfAProgramWithoutLibquorumEnds(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.watcher.close()
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.heal()
		time.Sleep(maxDoubt + time.Second)
		if o.library(abi.LibraryQuorum, 1).call(abi.CallQuorumGet, "").Word(0) == 0 {
			t.Error("the process still doubts")
		}
	})
}

// The message stays in the program's socket.
func TestDoubtOutlastsADisconnect(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.heal()
		o.disconnectProgram()
		time.Sleep(5 * maxDoubt)
		o.watcher.wantQuorate(maxDoubt-time.Second, false)
		o.program.wantMessage([]byte("in flight"))
		o.watcher.wantQuorate(2*time.Second, true)
	})
}

func TestDisconnectInALosingPartBeginsADoubt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.vote(false)
		time.Sleep(time.Second)
		o.disconnectProgram()
		time.Sleep(2 * maxDoubt)
		o.heal()
		o.watcher.wantQuorate(maxDoubt-time.Second, false, false)
		o.program.wantMessage([]byte("in flight"))
		o.watcher.wantQuorate(2*time.Second, true)
	})
}

// The other hosts commit the messages of the merged ring, so no handle may get them while its process is not quorate.
func TestOtherHandlesWaitForTheDoubtOfADisconnectedOne(t *testing.T) {
	for _, merges := range []int{1, 2} {
		bubble.Run(t, func(t *testing.T) {
			o := newOutage(t)
			second, peer := o.library(abi.LibraryCPG, 1), o.other.library(abi.LibraryCPG, 1)
			second.call(abi.CallCPGJoin, "second")
			peer.call(abi.CallCPGJoin, "second")
			second.eventsFor(time.Second)
			o.cutInFlight(o.cutHost, o.program, "in flight")
			o.vote(false)
			time.Sleep(time.Second)
			o.disconnectProgram()
			o.heal()
			peer.send("later")
			time.Sleep(time.Second)
			for range merges - 1 {
				o.cut.Store(int32(o.id))
				time.Sleep(2 * cutToken)
				o.heal()
			}
			if slices.Contains(second.eventsFor(time.Second), "later") {
				t.Fatalf("after %d merges, a handle gets the message while its process is not quorate", merges)
			}
			o.watcher.records(abi.EventQuorum, maxDoubt+time.Second)
			if !slices.Contains(second.eventsFor(time.Second), "later") {
				t.Errorf("after %d merges, the message never arrives", merges)
			}
		})
	}
}

func TestQuorumReturnsWhenTheHandleInDoubtIsClosed(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.cutInFlight(o.cutHost, o.program, "in flight")
		o.heal()
		o.program.close()
		o.watcher.wantQuorate(time.Second, false, true)
	})
}

func TestDoubtLastsThroughASecondOutage(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		o := newOutage(t)
		o.cutInFlight(o.cutHost, o.program, "first")
		o.heal()
		o.program.send("between")
		time.Sleep(10 * time.Millisecond)
		o.cut.Store(int32(o.id))
		o.program.send("second")
		time.Sleep(2 * maxDoubt) // The limit does not run while the device has yet to answer.
		o.heal()
		o.watcher.wantQuorate(time.Second, false, false)
		o.program.wantEvents(time.Second, "first", "[1]", "[2]", "between", "second", "[1]", "[2]")
		o.watcher.wantQuorate(instant, true)
	})
}

// A daemon that stops ends its connections in any order, and the program can still read its messages afterwards.
func TestStopOfTheDaemonDoesNotEndADoubt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		service, err := corosync.New(newRig(t, ServerOptions{}).p, corosync.Options{}, slog.New(slog.DiscardHandler), nil)
		must(t, err)
		ended := make(chan struct{})
		close(ended)
		for pid, stops := range []bool{false, true} {
			q := &queue{s: &Server{corosync: service}, closing: true, ended: ended}
			q.s.stopping.Store(stops)
			q.library = service.Open(abi.LibraryCPG, corosync.Process{PID: uint32(pid)}, nil)
			q.library.BeginDoubt()
			q.resolveDoubt()
			time.Sleep(instant)
			if doubts := q.library.Doubts(); doubts != stops {
				t.Errorf("the daemon stops: %v, and the process still doubts: %v", stops, doubts)
			}
		}
	})
}

// The other hosts commit the messages of the merged ring, so no handle may get them while its process is not quorate.
// pmxcfs has two handles, and leaves its group if a write arrives then.
func TestAllHandlesOfAProcessWaitForTheEndOfItsDoubt(t *testing.T) {
	for name, inFlight := range map[string][]string{"one handle in doubt": nil, "both in doubt": {"also in flight"}} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				o := newOutage(t)
				second, bystander := o.library(abi.LibraryCPG, 1), o.library(abi.LibraryCPG, 2)
				peer := o.other.library(abi.LibraryCPG, 1)
				for _, x := range []*library{second, bystander, peer} {
					x.call(abi.CallCPGJoin, "second")
				}
				second.eventsFor(time.Second)
				o.library(abi.LibraryCPG, 1) // The program never dispatches this handle, which must not prolong the doubt.

				o.program.send("before")
				o.program.wantMessage([]byte("before"))
				bystander.eventsFor(instant)
				o.cut.Store(int32(o.id))
				o.program.send("in flight")
				for _, m := range inFlight {
					second.send(m)
				}
				time.Sleep(2 * cutToken)
				o.heal()
				peer.send("later")

				o.watcher.wantQuorate(instant, false)
				second.wantEvents(time.Second, append(inFlight, "[2]", "[3]")...)
				bystander.wantEvents(time.Second, append(inFlight, "[2]", "[3]", "later")...)
				o.watcher.wantQuorate(instant)
				o.program.wantEvents(time.Second, "in flight", "[1]", "[2]")
				o.watcher.wantQuorate(instant, true)
				second.wantEvents(instant, "later")
			})
		})
	}
}
