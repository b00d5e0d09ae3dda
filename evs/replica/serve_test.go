package replica

import (
	"errors"
	"iter"
	"strconv"
	"testing"

	"stampede/evs/replica/client"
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
		expect(1, 1) // of the Upgrade step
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
