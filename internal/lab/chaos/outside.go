package chaos

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"stampede/evs"
	"stampede/evs/replica/client"
	"stampede/internal/lab/ledger"
)

// A run with a service is judged by what these users see during the faults:
//
//   - Callers in each replica's program add to counters, read them, give up, retry, and change the voters. They must see
//     linearizable answers, and never two holders of one lease.
//   - A caller with streams in each of these programs sends bursts, and closes some streams early. Its answers must be
//     linearizable and in order, and a command that was not submitted must have no effect.
//   - Three outside clients keep up to 4096 commands in flight, and set and cancel the alarm. Each command must take effect
//     once and in order, with a result that equals its event. While they are answered, the agreed time must advance at least
//     half as fast as the real one.
//   - Three followers, one of them of a single topic, must see the same events without a gap or a duplicate. The time never
//     goes back, and is ahead only if several clocks are. Each alarm comes once, neither early nor after a later command.
//   - An operator takes a backup about every five seconds and after the last fault, and runs it under another name. It must
//     have all commands that were answered before it began.
//   - An operator raises MaxVersion in the middle of the run, or every 30 s if that is sooner. Each change of the version
//     must cause one upgrade step.

// outside is the clients of the service that are not in the cluster. They run in the lab's process, so they
// outlive all replicas. Their sockets are on the hosts, so the faults of the network hit them.
type outside struct {
	*ledger.Clients           // clients that use the replicated service from outside the cluster; nil unless they are running
	version         int       // highest version of the replicated service that the replicas are told to offer
	raisedAt        time.Time // time at which the version of the replicated service was last raised
}

// versionFile is the path of the file from which the nodes read outside.version.
func (c *cluster) versionFile() string { return filepath.Join(c.dir, "version") }

// advanceService raises the version of the service when that is due, and starts the clients with version 1.
func (c *cluster) advanceService(ctx context.Context) error {
	o := &c.outside
	if !c.o.Service || o.version == ledger.MaxVersion || time.Since(o.raisedAt) < min(c.o.Duration/2, 30*time.Second) {
		return nil
	}
	o.version, o.raisedAt = o.version+1, time.Now()
	if o.Clients == nil {
		o.Clients = ledger.Start(ctx, ledger.Options{Client: c.clientOptions, Processor: c.loneProcessor, Dir: c.dir})
	}
	next := c.versionFile() + ".new"
	if err := os.WriteFile(next, []byte(strconv.Itoa(o.version)), 0o666); err != nil {
		return err
	}
	return os.Rename(next, c.versionFile())
}

// clientOptions puts connection i on one host, and makes it try the next host first.
func (c *cluster) clientOptions(i int) client.Options {
	i %= len(c.addresses)
	dial := func(ctx context.Context, address string) (conn net.Conn, err error) {
		entered := c.lab.Hosts[i].Enter(func() { conn, err = new(net.Dialer).DialContext(ctx, "tcp", address) })
		return conn, errors.Join(err, entered)
	}
	return client.Options{Addresses: slices.Concat(c.addresses[i+1:], c.addresses[:i+1]), Dial: dial, Timeout: time.Second}
}

// loneProcessor opens a processor on the loopback interface of the first host.
func (c *cluster) loneProcessor() (p *evs.Processor, err error) {
	config := evs.Config{ID: 1, Bind: netip.MustParseAddrPort("127.0.0.1:0"), Insecure: true, Logger: slog.New(slog.DiscardHandler)}
	entered := c.lab.Hosts[0].Enter(func() { p, err = evs.New(config) })
	return p, errors.Join(err, entered)
}

// failed is closed when a client has found an error.
func (o *outside) failed() <-chan struct{} {
	if o.Clients == nil {
		return nil
	}
	return o.Failed()
}

// errOutside ends the faults early. judgeOutside returns the cause.
var errOutside = errors.New("the faults ended early")

// judgeOutside stops the clients. If the cluster is healed, they first wait for all that is due.
func (c *cluster) judgeOutside(r *Result, healed bool) error {
	o := &c.outside
	if o.Clients == nil {
		return nil
	}
	if healed {
		o.Finish(o.version, c.o.Settle)
	}
	report, err := o.Stop()
	r.Outside, o.Clients = &report, nil
	if err == nil && !report.Ahead.IsZero() && !clocksAhead(r.Done, report.Ahead) {
		err = fmt.Errorf("the agreed time was ahead at %v, though at most one clock was", report.Ahead)
	}
	if err != nil {
		return failure{fmt.Errorf("outside the cluster: %w", err)}
	}
	return nil
}

// clocksAhead reports whether the clocks of several hosts were ahead in the minute before a time. On a busy machine,
// readings of clocks and results take that long to arrive.
func clocksAhead(done []Done, at time.Time) bool {
	hosts := map[int]bool{}
	for _, d := range done {
		if d.Kind == Clock && d.Ahead > 0 && d.Began <= at.UnixNano() && (d.Ended == 0 || d.Ended > at.Add(-time.Minute).UnixNano()) {
			for _, id := range d.Hosts {
				hosts[id] = true
			}
		}
	}
	return len(hosts) > 1
}
