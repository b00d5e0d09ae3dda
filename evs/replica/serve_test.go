package replica

import (
	"context"
	"errors"
	"iter"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs/replica/client"
	"stampede/internal/replication/batching"
)

// The replica of a client and a follower is cut off, and returns by a snapshot. Package client has the other tests of the port.
func TestPortAcrossASnapshot(t *testing.T) {
	log, trail := logBytes, trailBytes
	logBytes, trailBytes = 200, 1
	defer func() { logBytes, trailBytes = log, trail }()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		o := client.Options{Dial: d.replicas[1].Dial}
		c, err := client.Connect(d.ctx, o)
		d.check(err)
		defer c.Close()
		next, stop := iter.Pull2(client.Follow(d.ctx, o, client.Position{}))
		defer stop()
		expect := func(first, last int) {
			for n := first; n <= last; n++ {
				if e, err, _ := next(); err != nil || string(e.Data) != strconv.Itoa(n) {
					d.Fatalf("event %d is %+v: %v", n, e, err)
				}
			}
		}
		expect(1, 1) // event 1 comes from the Upgrade step
		d.c.Partition(1)
		_, err = c.Send(d.ctx, nil)
		d.check(err)
		for n := 1; n <= 30; n++ {
			d.do(2, "", "1:"+strconv.Itoa(n))
		}
		before := d.replicas[1].machine.saved.Load()
		d.c.Heal()
		expect(2, 32)
		if result, err := c.Receive(d.ctx); err != nil || string(result.Data) != "1:31" {
			d.Errorf("%+v, %v", result, err)
		}
		if d.replicas[1].machine.saved.Load() == before {
			d.Error("replica 1 has restored no snapshot")
		}
		d.replicas[1].Close()
		if _, err := o.Dial(d.ctx, ""); !errors.Is(err, ErrClosed) {
			d.Errorf("dialing a closed replica: %v", err)
		}
	})
}

// The session that was used least recently makes room for new ones. Its client learns that at its next command, which is not applied.
func TestPortReportsEviction(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		o := client.Options{Dial: d.replicas[1].Dial}
		c, err := client.Connect(d.ctx, o)
		d.check(err)
		defer c.Close()
		var opening sync.WaitGroup
		for range 250 {
			opening.Go(func() {
				for range 10_000 / 250 {
					if _, err := d.replicas[2].openSession(d.ctx, ""); err != nil {
						d.Error(err)
					}
				}
			})
		}
		opening.Wait()
		_, err = c.Send(d.ctx, nil)
		d.check(err)
		if _, err := c.Receive(d.ctx); !errors.Is(err, client.ErrForgotten) {
			d.Errorf("a command gets %v, want ErrForgotten", err)
		}
		if _, err := client.Retire(d.ctx, o, c.Session()); !errors.Is(err, client.ErrForgotten) {
			d.Errorf("Retire returns %v, want ErrForgotten", err)
		}
		d.do(1, "", "1:1")
	})
}

// With Options.NoWait, a majority can be missing for less time than heartbeats need to notice. The client must not wait for ever for a
// command that was refused in that moment.
func TestCommandRefusedForAMoment(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		r := d.replicas[1]
		c, err := client.Connect(d.ctx, client.Options{Dial: r.Dial})
		d.check(err)
		defer c.Close()
		refuse := func(err error) {
			synctest.Wait()
			r.driver.mu.Lock()
			defer r.driver.mu.Unlock()
			r.driver.lack.err = err
		}
		refuse(ErrNoQuorum)
		_, err = c.Send(d.ctx, nil)
		d.check(err)
		refuse(nil)
		ctx, cancel := context.WithTimeout(d.ctx, 5*time.Second) // the timeout is in simulated time
		defer cancel()
		if result, err := c.Receive(ctx); err != nil || string(result.Data) != "1:1" {
			d.Errorf("%+v, %v", result, err)
		}
	})
}

// A connection holds its share of maxLongFrames during send. So send must not leave a long command waiting in the pipeline.
func TestLongCommandsWaitInSend(t *testing.T) {
	t.Parallel()
	withDiaries(t, false, 1, 1, func(d *diaries) {
		p := d.replicas[1].driver.newPipeline(d.session(1), 0)
		d.c.Partition(1)
		d.until(1, func(s Status) bool { return s.Problem != "" })
		d.check(p.send(d.ctx, 0, [][]byte{nil}))
		sent := make(chan error, 1)
		go func() { sent <- p.send(d.ctx, 0, [][]byte{make([]byte, 2*batching.BatchBytes)}) }()
		if synctest.Wait(); len(sent) > 0 {
			d.Error("send has returned before its long command was submitted")
		}
		d.c.Heal()
		d.check(<-sent)
		d.expect(p, 1, 2)
	})
}
