package worker

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// receiverVariable makes the test program the receiver of BenchmarkSenderOutsideTheGroup. Its value is an Assignment.
const receiverVariable = "WORKER_TEST_RECEIVER"

// A turn is turnMessages messages of turnMessageBytes each, which all lie in different memory.
const (
	turnMessages     = 32
	turnMessageBytes = 1 << 20
)

// BenchmarkSenderOutsideTheGroup compares the CPU time that a sender needs with McastZeroCopy and with McastGroups, in
// alternating turns. This is the best case for zero copy: the sender has not joined the group, and the CPU time of the
// receiver, which is another process on the loopback interface, does not count.
//
//	go test ./bench/internal/worker -run - -bench SenderOutside -benchtime 20x
func BenchmarkSenderOutsideTheGroup(b *testing.B) {
	for _, mtu := range []int{1500, 9000} {
		b.Run(fmt.Sprint("mtu", mtu), func(b *testing.B) {
			s := newOutsideSender(b, mtu)
			s.turn(b, false) // The first turns touch the memory, and open the window.
			s.turn(b, true)
			var copied, lent float64
			for b.Loop() {
				copied += s.turn(b, false)
				lent += s.turn(b, true)
			}
			b.ReportMetric(0, "ns/op") // hides it
			b.ReportMetric(copied/float64(b.N), "copied-us/message")
			b.ReportMetric(lent/float64(b.N), "lent-us/message")
			b.ReportMetric(lent/copied, "lent/copied")
		})
	}
}

// outsideSender is host 1, whose handle has joined no group.
type outsideSender struct {
	handle   *evs.Handle
	to       []evs.Group
	memory   []byte
	sequence uint64
	verdicts *bufio.Scanner // output of the receiver, which has a line for each turn
}

func newOutsideSender(b *testing.B, mtu int) *outsideSender {
	ctx := b.Context()
	a := Assignment{Cluster: "zero-copy", Peers: testenv.FreePorts(b, "127.0.0.1", 2)}
	a.Plan.Workload = Workload{Senders: 1, Clients: 1, Size: turnMessageBytes, Guarantee: evs.Agreed, InParts: true}
	a.Plan.Site = Site{Hosts: 2, MTU: mtu, FailureTimeout: PatientTimeout}
	s := &outsideSender{to: groupsOf(&a.Plan.Workload), memory: NewPayload(turnMessages*turnMessageBytes, Noise)}
	s.verdicts = startReceiver(b, a)

	a.Host = 1
	a.Bind = a.Peers[0]
	p, err := newProcessor(ctx, &a)
	testenv.Must(b, err)
	b.Cleanup(func() { p.Close() })
	s.handle, err = p.Handle(evs.HandleOptions{})
	testenv.Must(b, err)
	testenv.Must(b, p.Start(ctx))
	go func() { // The Released events must be received. The memory never changes, so they mean nothing here.
		for range s.handle.Events(ctx) {
		}
	}()
	return s
}

// startReceiver starts host 2, and returns its output.
func startReceiver(b *testing.B, a Assignment) *bufio.Scanner {
	a.Host = 2
	a.Bind = a.Peers[1]
	assignment, err := json.Marshal(a)
	testenv.Must(b, err)
	cmd := exec.CommandContext(b.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), receiverVariable+"="+string(assignment))
	out, err := cmd.StdoutPipe()
	testenv.Must(b, err)
	testenv.Must(b, cmd.Start())
	b.Cleanup(func() { cmd.Wait() })
	return bufio.NewScanner(out)
}

// turn sends the messages of a turn, and waits until the receiver has checked them. It returns the CPU time for each, in µs.
func (s *outsideSender) turn(b *testing.B, zeroCopy bool) float64 {
	began := cpuTime()
	for i := range turnMessages {
		ends := make([]byte, trailerFrom)
		Label(ends, s.sequence, 0)
		s.sequence++
		parts := [][]byte{ends[:StampEnd], s.memory[i*turnMessageBytes:][:turnMessageBytes-trailerFrom], ends[StampEnd:]}
		var err error
		if zeroCopy {
			_, err = s.handle.McastZeroCopy(b.Context(), evs.Agreed, s.to, parts)
		} else {
			err = s.handle.McastGroups(b.Context(), evs.Agreed, s.to, parts...)
		}
		testenv.Must(b, err)
	}
	if !s.verdicts.Scan() || s.verdicts.Text() != "ok" {
		b.Fatalf("the receiver has failed: %s", s.verdicts.Text())
	}
	return float64(cpuTime()-began) / 1e3 / turnMessages
}

// receiveTurns is host 2. It checks the deliveries, and prints "ok" after each turn. It ends when host 1 is gone.
func receiveTurns(ctx context.Context, assignment string) error {
	var a Assignment
	if err := json.Unmarshal([]byte(assignment), &a); err != nil {
		return err
	}
	system, err := openStampede(ctx, &a)
	if err != nil {
		return err
	}
	l := system.Clients[0].(*Load)
	return l.Serve(ctx, func(events []evs.Event) error {
		before := l.count
		if err := l.take(events); err != nil {
			return err
		}
		if l.changes > 1 {
			return fmt.Errorf("the configuration has changed after %d messages", l.count)
		}
		if l.count == before || l.count%turnMessages != 0 {
			return nil
		}
		if v := Judge([]Digest{l.check.digest()}, []int{a.Host}, []uint64{l.count}); v != (Verdict{}) {
			return fmt.Errorf("%w: %+v", errWrongDelivery, v)
		}
		_, err := fmt.Println("ok")
		return err
	})
}
