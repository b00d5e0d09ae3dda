package ipcclient

import (
	"context"
	"io"
	"math"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/testenv"
)

const testRingBytes = 4096

// ringRig is the sending side of a connection with a request ring. The test plays the writer and the daemon.
type ringRig struct {
	outgoing
	t      *testing.T
	daemon *ipcio.RingReader
	stream []byte // what the daemon has taken
}

func newRingRig(t *testing.T) *ringRig {
	memory, file, err := ipcio.CreateMemory(testRingBytes, 0)
	testenv.Must(t, err)
	doorbells, other, err := ipcio.SocketPair(testRingBytes)
	testenv.Must(t, err)
	t.Cleanup(func() {
		for _, c := range []io.Closer{file, doorbells, other} {
			c.Close()
		}
		memory.Close()
	})
	doorbells.SetWriteBuffer(socketBytes) // It carries the requests if a test takes the ring away.
	raw, err := doorbells.SyscallConn()
	testenv.Must(t, err)
	r := &ringRig{t: t}
	r.init(raw)
	writer, _ := memory.ProgramSide()
	r.ring = &requestRing{RingWriter: writer, memory: memory}
	r.daemon, _ = memory.DaemonSide()
	return r
}

func (r *ringRig) send(ctx context.Context, size int) error {
	request := ipc.Request{Op: ipc.OpMcast, Groups: oneGroup, Body: zeros[:size]}
	_, err := r.mcast(ctx, true, &request, nil, ipc.RequestSize(len(oneGroup), size))
	return err
}

// start begins a send, and waits until it has ended or sleeps.
func (r *ringRig) start(ctx context.Context, size int) <-chan error {
	result := make(chan error, 1)
	go func() { result <- r.send(ctx, size) }()
	synctest.Wait()
	return result
}

// grant takes all that is in the ring, and lets the writer add up to room bytes.
func (r *ringRig) grant(room int) {
	for !r.daemon.IsEmpty() {
		b, err := r.daemon.Take(math.MaxInt)
		testenv.Must(r.t, err)
		r.stream = append(r.stream, b...)
	}
	r.daemon.Grant(room)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.writing {
		r.writeSome()
	}
}

// messages takes the rest of the stream, and returns the lengths of the messages that the daemon would send.
func (r *ringRig) messages() (sizes []int) {
	for r.hasUnwritten() || !r.daemon.IsEmpty() {
		r.grant(testRingBytes)
	}
	in := ipc.NewBuffer(1 << 20)
	for rest := r.stream; len(rest) > 0; {
		n := copy(in.Space(), rest)
		in.Advance(n)
		rest = rest[n:]
		for b, _ := in.Next(); b != nil; b, _ = in.Next() {
			var request ipc.Request
			testenv.Must(r.t, request.Parse(b))
			if !request.Withdrawn {
				sizes = append(sizes, len(request.Body))
			}
		}
	}
	return sizes
}

// The context ends at each place near the end of a message, for each length of its padding.
func TestSendSucceedsExactlyIfItsMessageIsWritten(t *testing.T) {
	const size = testRingBytes + 100
	for padding := range 8 {
		for room := 130; room < 170; room++ {
			synctest.Test(t, func(t *testing.T) {
				r := newRingRig(t)
				ctx, cancel := context.WithCancel(t.Context())
				result := r.start(ctx, size+padding)
				r.grant(room)
				synctest.Wait()
				isWritten := !r.hasUnwritten()
				cancel()
				err := <-result
				if (err == nil) != isWritten {
					t.Fatalf("room for %d bytes: the send returns %v, and written is %v", room, err, isWritten)
				}
				if got := r.messages(); (len(got) == 1) != isWritten || len(got) != int(r.unconfirmed) {
					t.Errorf("room for %d bytes: the send returns %v, %d are counted, and the daemon has %d", room, err, r.unconfirmed, got)
				}
			})
		}
	}
}

func TestSealRefusesTheUnwrittenMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRingRig(t)
		testenv.Must(t, r.send(t.Context(), 10))
		result := r.start(t.Context(), testRingBytes)
		r.daemon.Seal()
		if got := r.messages(); !slices.Equal(got, []int{10}) || r.unconfirmed != 1 {
			t.Errorf("the daemon has %d, and %d are counted", got, r.unconfirmed)
		}
		for _, err := range []error{<-result, r.send(t.Context(), 10)} {
			if err != errRefused {
				t.Errorf("a send returns %v", err)
			}
		}
	})
}

// A flood of long messages waits for many of them, and for more on a busy machine.
func TestWaitingSendAllocatesNothing(t *testing.T) {
	r := newRingRig(t)
	r.stream = make([]byte, 0, 4*testRingBytes)
	next, sent := make(chan struct{}), make(chan error, 1)
	defer close(next)
	go func() {
		for range next {
			sent <- r.send(context.Background(), 2*testRingBytes)
		}
	}()
	n := testing.AllocsPerRun(100, func() {
		for next <- struct{}{}; len(sent) == 0; runtime.Gosched() {
			r.stream = r.stream[:0]
			r.grant(testRingBytes)
		}
		testenv.Must(t, <-sent)
	})
	if n > 0 {
		t.Errorf("%v allocations for each message", n)
	}
}

// The program drops a refused message, so the room that was reserved for it must go to the others.
func TestReservationLapsesWithoutARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRingRig(t)
		first := r.start(t.Context(), 2*testRingBytes)
		for _, wantsReservation := range []bool{false, true} { // Only a retry shows that the program will use the room.
			r.turns.overtaken = ^kinds(0)
			if err := r.try(0); err != ErrQueueFull || (r.reserved != 0) != wantsReservation {
				t.Fatalf("a message behind a long one that the daemon does not read: %v; reserved: %b", err, r.reserved)
			}
		}
		r.messages()
		testenv.Must(t, <-first)
		second := r.start(t.Context(), 10)
		if len(second) > 0 {
			t.Error("no room was reserved")
		}
		testenv.Must(t, <-second)
		if got := r.messages(); !slices.Equal(got, []int{2 * testRingBytes, 10}) {
			t.Errorf("the daemon has %d", got)
		}
	})
}

// try is send for a sender that must not block. It fails the test if the call waits.
func (r *ringRig) try(size int) error {
	begun := time.Now()
	request := ipc.Request{Op: ipc.OpMcast, Groups: oneGroup, Body: zeros[:size]}
	_, err := r.mcast(r.t.Context(), false, &request, nil, ipc.RequestSize(len(oneGroup), size))
	if waited := time.Since(begun); waited > 0 {
		r.t.Errorf("a message of %d bytes has waited for %v", size, waited)
	}
	return err
}

// An event loop that has a connection to itself never waits for a daemon that has stopped reading.
func TestTryOfMixedLengthsNeverWaits(t *testing.T) {
	for _, transport := range []string{"ring", "socket"} {
		synctest.Test(t, func(t *testing.T) {
			r, sizes := newRingRig(t), []int{testRingBytes / 3, testRingBytes / 10, 10}
			if transport == "socket" {
				r.ring = nil
				sizes = []int{100_000, 10}
			}
			var err error
			for i := range 10_000 {
				err = r.try(sizes[i%len(sizes)])
			}
			if err != ErrQueueFull {
				t.Errorf("%s: the last call returns %v", transport, err)
			}
		})
	}
}

// The daemon frees too little at a time for the long message, and the short ones would take all of that.
func TestShortTriesLeaveRoomForALongOne(t *testing.T) {
	const short, long = 10, testRingBytes / 2
	synctest.Test(t, func(t *testing.T) {
		r := newRingRig(t)
		fill := func() (sent int) {
			for r.try(short) == nil {
				sent++
			}
			return sent
		}
		readALittle := func() {
			r.daemon.Take(testRingBytes / 8)
			r.daemon.Grant(testRingBytes)
		}
		fill()
		for tries := 0; r.try(long) != nil; tries++ {
			if tries == 10 {
				t.Fatal("the long message starves")
			}
			readALittle()
			fill()
		}

		// Now the program drops a long message whose turn has come.
		for r.held == 0 {
			r.try(long)
			readALittle()
			fill()
		}
		r.grant(testRingBytes)
		if fill() == 0 {
			t.Error("short messages are refused, although the ring has room for both")
		}
		synctest.Sleep(tryPatience)
		if fill() == 0 {
			t.Error("the room is still held")
		}
	})
}

// The medium messages are refused, too, and renew their hold at each retry.
func TestRefusedTriesLeaveRoomForALongerOne(t *testing.T) {
	const medium, long = testRingBytes / 5, testRingBytes / 2
	synctest.Test(t, func(t *testing.T) {
		r := newRingRig(t)
		flood := func() {
			for r.try(medium) == nil {
			}
		}
		flood()
		r.turns.overtaken |= kindOf(medium, false)
		flood()
		for tries := 0; r.try(long) != nil; tries++ {
			if tries == 10 {
				t.Fatal("the long message starves")
			}
			r.daemon.Take(testRingBytes / 4)
			r.daemon.Grant(testRingBytes)
			flood()
		}
	})
}
