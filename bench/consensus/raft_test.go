package main

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"stampede/bench"
)

func TestWaitingCommandsShareAnEntryAndItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entries := make(chan []byte)
		k := newPacker(func(entry []byte) error {
			entries <- entry
			return raft.ErrLeadershipLost
		})
		commands := []string{"aa", "bb", "cc", "dd", "ee"}
		for _, command := range commands {
			go func() {
				if err := k.do(t.Context(), []byte(command)); !errors.Is(err, raft.ErrLeadershipLost) {
					t.Errorf("%s: the error is %v", command, err)
				}
			}()
			synctest.Wait()
		}
		var applied []string
		apply := unpacking(func(command []byte) []byte {
			applied = append(applied, string(command))
			return nil
		}, 2)
		for range packsInFlight + 1 {
			apply(<-entries)
		}
		slices.Sort(applied)
		if !slices.Equal(applied, commands) {
			t.Errorf("applied %q, want %q", applied, commands)
		}
	})
}

func TestPackedCommandOutlastsTheCallerThatBeganItsEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newPacker(func([]byte) error {
			time.Sleep(time.Minute)
			return nil
		})
		do := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return k.do(ctx, []byte("x"))
		}
		for range packsInFlight + 2 { // The last two share an entry that cannot be submitted yet.
			began := time.Now()
			if err := do(time.Second); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
				t.Errorf("a call with a timeout of 1s returns %v after %v", err, time.Since(began))
			}
		}
		if err := do(time.Hour); err != nil {
			t.Errorf("a patient call returns %v", err)
		}
	})
}

func TestCommandEndsWithItsContextWhileTheMachineHangs(t *testing.T) {
	for _, engine := range []string{"raft", "raft-packed"} {
		t.Run(engine, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			s := openLoneServerWith(t, engine, func([]byte) []byte {
				cancel()
				<-t.Context().Done()
				return nil
			})
			if err := s.Do(ctx, 0, make([]byte, 64)); !errors.Is(err, context.Canceled) {
				t.Errorf("Do returns %v", err)
			}
		})
	}
}

func TestVerificationOutlastsTheReadThatBeganIt(t *testing.T) {
	s := openLoneServer(t, "raft")
	s.verifying.Lock()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := s.Read(ctx, func() { t.Error("the read function runs") }); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a read behind another verification returns %v", err)
	}
	shared := s.next
	s.verifying.Unlock()
	if err := shared.wait(t.Context()); err != nil {
		t.Errorf("the other reads get %v", err)
	}
}

func TestOnlyRepliesToLaterRequestsConfirmTheLeader(t *testing.T) {
	tcp, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	leader := &confirmingTransport{NetworkTransport: tcp, needed: 2}
	// The transport sends to itself, and the test answers for the followers.
	ask := func(follower raft.ServerID) (answer func(term uint64)) {
		done := make(chan error)
		go func() {
			done <- leader.AppendEntries(follower, tcp.LocalAddr(), new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse))
		}()
		request := <-tcp.Consumer()
		return func(term uint64) {
			request.Respond(&raft.AppendEntriesResponse{Term: term}, nil)
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
	}
	for lastTerm, want := range map[uint64]error{1: nil, 2: raft.ErrNotLeader} {
		answerEarlier := ask("a")
		verdict := leader.confirm(1)
		answerEarlier(1)
		ask("b")(1)
		ask("b")(1)
		if len(verdict) > 0 {
			t.Fatal("an earlier request, or one follower's second reply, has counted")
		}
		ask("a")(lastTerm)
		if err := <-verdict; !errors.Is(err, want) {
			t.Errorf("after a reply in term %d, the verdict is %v, want %v", lastTerm, err, want)
		}
	}
}

// openLoneServer opens a cluster of one server. Its port is fixed, so each process has its own loopback address.
func openLoneServer(t *testing.T, engine string) raftService {
	return openLoneServerWith(t, engine, func([]byte) []byte { return nil })
}

func openLoneServerWith(t *testing.T, engine string, apply machine) raftService {
	address := netip.AddrFrom4([4]byte{127, 77, byte(os.Getpid() >> 8), byte(os.Getpid())})
	s, err := openRaft(t.Context(), &bench.Host{
		ID: 1, Engine: engine, Addresses: []netip.Addr{address}, Directory: t.TempDir(), Size: 64,
		Apply: apply,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s.(raftService)
}

func TestOnlyThePackedEngineHasAPacker(t *testing.T) {
	for engine, want := range map[string]bool{"raft": false, "raft-packed": true} {
		t.Run(engine, func(t *testing.T) {
			if got := openLoneServer(t, engine).packer != nil; got != want {
				t.Errorf("has a packer: %t, want %t", got, want)
			}
		})
	}
}

func TestReadNeedsMoreThanVerifyLeader(t *testing.T) {
	s := openLoneServer(t, "raft")
	if err := s.Read(t.Context(), func() {}); err != nil {
		t.Fatal(err)
	}
	s.transport.needed = 1 // VerifyLeader still succeeds, but no follower answers.
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := s.Read(ctx, func() {}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("an unconfirmed read returns %v", err)
	}
}
