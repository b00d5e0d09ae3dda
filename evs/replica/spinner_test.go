package replica_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strconv"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
)

func TestSpinningReplicasWorkBesideOneThatSleeps(t *testing.T) {
	c := newCluster(t, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}})
	for i, s := range c.sites {
		c.options.Spin = i < 2
		s.start()
	}
	for i := range 30 {
		c.sites[i%3].do("a", strconv.Itoa(i+1))
		if n := c.sites[(i+1)%3].read("a"); n != i+1 {
			t.Fatalf("read %d after %d commands", n, i+1)
		}
	}
	c.sites[0].p.Close()
	if err := c.sites[0].r.Wait(testContext(t)); err != replica.ErrClosed {
		t.Errorf("the replica of a closed processor has ended with %v", err)
	}
}

// Both replicas are needed for a majority, and the Machine of one takes far longer than the failure timeout.
func TestSpinningReplicaAcknowledgesWhileItsMachineIsSlow(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // evstest simulates time, so a busy host cannot exceed this
		defer cancel()
		release := make(chan struct{})
		slow := wrong{counters{}, func(command []byte) []byte {
			if string(command) == "slow" {
				<-release
			}
			return nil
		}}
		var rs []*replica.Replica
		for i, m := range []replica.Machine{slow, counters{}} {
			o := replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1, 2}, Spin: true}
			r, err := replica.Open(ctx, c.Handle(evs.ProcessorID(i+1)), m, o)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			rs = append(rs, r)
		}
		defer close(release)
		do := func(r *replica.Replica, want int) {
			t.Helper()
			if got, err := r.Do(ctx, []byte("a")); err != nil || string(got) != strconv.Itoa(want) {
				t.Fatalf("got %q, %v; want %d", got, err, want)
			}
		}
		do(rs[0], 1)
		do(rs[1], 2)
		epoch := rs[1].Status().Epoch
		for n := 3; n < 7; n += 2 { // the second round needs the standby again
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if _, err := rs[0].Do(short, []byte("slow")); !errors.Is(err, replica.ErrUnknown) {
				t.Fatalf("a caller whose context has ended gets %v", err)
			}
			do(rs[1], n)
			release <- struct{}{}
			do(rs[0], n+1)
		}
		if now := rs[1].Status().Epoch; now != epoch {
			t.Errorf("epoch %d has followed %d", now, epoch)
		}
	})
}

// mirror is a Stepper that answers each command with itself.
type mirror struct{ counters }

func (mirror) Step(_ *replica.Step, command []byte) []byte { return command }

// The send buffers are so small that the sockets take long results only in part.
func TestSpinningReplicaAnswersItsPortInOrder(t *testing.T) {
	c := newCluster(t, 1, replica.Options{Voters: []evs.ProcessorID{1}, MinVersion: 1, MaxVersion: 1, Spin: true})
	c.machine = func() replica.Machine { return mirror{counters{}} }
	s, ctx := c.sites[0], testContext(t)
	s.start()
	s.do("ready", "ready")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go s.r.Serve(ctx, l, func(conn net.Conn) replica.Access {
		conn.(*net.TCPConn).SetWriteBuffer(4096)
		return replica.AllowAll(conn)
	})
	outside, err := client.Connect(ctx, client.Options{Addresses: []string{l.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	command := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, []int{1, 60_000, 64, 100_000, 9}[i%5]) }
	for _, inFlight := range []int{1, 10} {
		for first := 0; first < 10; first += inFlight {
			for i := first; i < first+inFlight; i++ {
				if _, err := outside.Send(ctx, command(i)); err != nil {
					t.Fatal(err)
				}
			}
			for i := first; i < first+inFlight; i++ {
				if result, err := outside.Receive(ctx); err != nil || !bytes.Equal(result.Data, command(i)) {
					t.Fatalf("result %d of %d in flight has %d bytes: %v", i, inFlight, len(result.Data), err)
				}
			}
		}
	}
}
