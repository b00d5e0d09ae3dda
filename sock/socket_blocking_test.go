package sock

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"stampede/batch"
)

// blockers are the calls that wait without a limit.
var blockers = map[string]func(s *Socket, dst []batch.Received) (int, error){
	"ReceiveContext": func(s *Socket, dst []batch.Received) (int, error) { return s.ReceiveContext(context.Background(), dst) },
	"ReceiveBefore": func(s *Socket, dst []batch.Received) (int, error) {
		return s.ReceiveBefore(time.Now().Add(time.Hour), dst)
	},
	"Wait": func(s *Socket, dst []batch.Received) (int, error) {
		if err := s.Wait(-1); err != nil {
			return 0, err
		}
		return s.Receive(dst)
	},
}

// closeWhileWaiting checks that Close ends a loop that has nothing to receive.
func closeWhileWaiting(t *testing.T, s *Socket, receive func(*Socket, []batch.Received) (int, error)) {
	defer hang(t)()
	time.AfterFunc(5*time.Millisecond, func() { s.Close() })
	var err error
	for dst := make([]batch.Received, 1); err == nil; {
		_, err = receive(s, dst)
	}
	if !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}

func TestCloseEndsWaiting(t *testing.T) {
	for name, receive := range blockers {
		t.Run(name, func(t *testing.T) {
			eachWait(t, func(t *testing.T, s *Socket) { closeWhileWaiting(t, s, receive) })

			arena := batch.NewArena(make([]byte, 8*batch.ChunkBytes))
			s := mustOpen(t, Config{Bind: home4, Arena: arena})
			closeWhileWaiting(t, s, receive)
			if s.Close(); arena.Free() != arena.Len() {
				t.Errorf("%d of %d chunks came back", arena.Free(), arena.Len())
			}
		})
	}
}

// Other goroutines use and close the socket while the loop receives and reads packets.
func TestCloseDuringTraffic(t *testing.T) {
	for name, receive := range blockers {
		t.Run(name, func(t *testing.T) {
			eachWait(t, func(t *testing.T, s *Socket) {
				defer hang(t)()
				var others sync.WaitGroup
				defer others.Wait()
				want := payload(0, 500)
				for range 2 {
					others.Go(func() {
						out := batchOf(s.Local(), run(1, 500, 0)...)
						for s.Send(out) == nil {
							s.Stats()
							s.Overruns()
							s.Degradations()
							s.SetPeers(nil)
						}
					})
				}
				dst := make([]batch.Received, 8)
				for turn := 0; ; turn++ {
					n, err := receive(s, dst)
					if err != nil {
						if !errors.Is(err, net.ErrClosed) {
							t.Error(err)
						}
						return
					}
					if turn == 20 {
						others.Go(func() { s.Close() })
						others.Wait()
					}
					for _, packet := range dst[:n] {
						if !bytes.Equal(packet.Bytes, want) {
							t.Errorf("turn %d: %s", turn, brief(packet.Bytes))
						}
					}
				}
			})
		})
	}
}

// Neither Wake nor the timers of earlier calls end a receive early.
func TestReceiveBeforeLastsUntilTheDeadline(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		defer hang(t)()
		dst := make([]batch.Received, 1)
		for _, d := range []time.Duration{1, time.Microsecond, 20 * time.Microsecond, 5 * time.Millisecond, 2 * time.Millisecond} {
			s.Wake()
			mustWait(t, s, d/2)
			time.AfterFunc(d/3, s.Wake)
			deadline := time.Now().Add(d)
			if n, err := s.ReceiveBefore(deadline, dst); n != 0 || err != os.ErrDeadlineExceeded || time.Now().Before(deadline) {
				t.Errorf("%v: %d packets, %v, %v early", d, n, err, time.Until(deadline))
			}
		}
	})
}

// A flood cannot keep a loop from ending, and the end loses nothing.
func TestEndComesBeforePackets(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		mustSend(t, s, batchOf(s.Local(), run(1, 10, 0)...))
		dst := make([]batch.Received, 1)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if n, err := s.ReceiveContext(ctx, dst); n != 0 || err != context.Canceled {
			t.Errorf("an ended context: %d packets, %v", n, err)
		}
		if n, err := s.ReceiveBefore(time.Now(), dst); n != 0 || err != os.ErrDeadlineExceeded {
			t.Errorf("a past deadline: %d packets, %v", n, err)
		}
		if _, err := s.ReceiveBefore(time.Time{}, nil); err != errNoRoom {
			t.Errorf("no room: %v", err)
		}
		if n, err := s.ReceiveBefore(time.Time{}, dst); n != 1 || err != nil {
			t.Errorf("no deadline: %d packets, %v", n, err)
		}
	})
}

func TestContextEndsReceive(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		defer hang(t)()
		for i := range time.Duration(30) {
			ctx, cancel := context.WithTimeout(t.Context(), i*20*time.Microsecond)
			if n, err := s.ReceiveContext(ctx, make([]batch.Received, 1)); n != 0 || err != context.DeadlineExceeded {
				t.Errorf("%d packets, %v", n, err)
			}
			cancel()
		}
	})
}

// Each datagram is the only one on its way. If a sleep missed it, the test would hang.
func TestReceiveMissesNothing(t *testing.T) {
	for _, kind := range []Kind{Native, Portable} {
		defer hang(t)()
		c := Config{Kind: kind, Bind: home4, Group: groupFor()}
		pair := []*Socket{mustOpen(t, c), mustOpen(t, c)}
		var both sync.WaitGroup
		for i, s := range pair {
			both.Go(func() {
				// A Portable socket also receives, and drops, its own datagram to the group.
				out := []*batch.SendBatch{batchOf(everyone, run(1, 10, 0)...), batchOf(pair[1-i].Local(), run(1, 10, 0)...)}
				dst := make([]batch.Received, 1)
				for turn := i; turn < 2000+i; turn++ {
					if turn%2 == 0 {
						s.Send(out[turn/2%2])
					} else if n, err := s.ReceiveContext(t.Context(), dst); n != 1 || err != nil {
						t.Errorf("%v: %d packets, %v", kind, n, err)
					}
				}
			})
		}
		both.Wait()
	}
}

func TestBlockingReceivesDoNotAllocate(t *testing.T) {
	s := mustOpen(t, Config{Bind: home4})
	out, dst := batchOf(s.Local(), run(1, 10, 0)...), make([]batch.Received, 1)
	allocs := testing.AllocsPerRun(20, func() {
		mustSend(t, s, out)
		if n, err := s.ReceiveContext(t.Context(), dst); n != 1 {
			t.Fatal(err)
		}
		if n, _ := s.ReceiveBefore(time.Now().Add(100*time.Microsecond), dst); n != 0 {
			t.Fatal("a packet too many")
		}
	})
	if allocs > 0 && s.Info().Kind == Native {
		t.Errorf("%v allocations", allocs)
	}
}

func TestSendRefusesWrongPieces(t *testing.T) {
	for _, kind := range []Kind{Native, Portable} {
		s := mustOpen(t, Config{Kind: kind, Bind: home4})
		out := batchOf(s.Local(), run(1, 10, 0)[0], &batch.Datagram{Pieces: []batch.Piece{{Bytes: []byte("head")}}})
		if err := s.Send(out); !errors.Is(err, batch.ErrPieces) || s.Stats().SentDatagrams > 0 {
			t.Errorf("%v: sent %d datagrams: %v", kind, s.Stats().SentDatagrams, err)
		}
		out.Reset()
		out.AddParts(everyone, []byte("a"))
		out.AddParts(everyone, []byte("b"))
		if mustSend(t, s, out); s.Stats().NoPeers != 2 {
			t.Errorf("%v: NoPeers is %d", kind, s.Stats().NoPeers)
		}
	}
}
