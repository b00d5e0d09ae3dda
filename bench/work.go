package bench

import (
	"context"
	"io"
	"net/netip"
	"time"

	"stampede/bench/internal/worker"
	"stampede/internal/kernel/crashnotice"
)

// Work takes part in a run: it does what it reads from in and writes to out how
// that went. It returns when in ends, or on a failure, which it has reported.
func Work(ctx context.Context, in io.Reader, out io.Writer) error {
	crashnotice.RunIfChild() // with Scenario.CrashNotice, a worker starts its own command again
	return worker.Work(ctx, in, out, worker.OpenPinned)
}

// Service is a replicated service, as one host sees it. For Scenario.Stream it needs two further methods:
// Send(context.Context, []byte) error submits a command, and Receive(context.Context) error waits for the next answer.
// For Scenario.Reads it needs Read(ctx context.Context, f func()) error, which calls f when Host.Apply has got all
// commands that were answered before. If its server is another process, a method ServerPID() int lets its CPU time count.
type Service interface {
	// Do gives a command to the service, and returns when it has taken effect. caller counts from 0.
	Do(ctx context.Context, caller int, command []byte) error
	Close() error
}

// Host is what a service of another module must know to open a replica.
type Host struct {
	ID        int          // number of this host, from 1
	Addresses []netip.Addr // IP addresses of all hosts, indexed by host number - 1
	Directory string       // directory in which this host's replica keeps its data
	Cluster   string       // name that all hosts of this run share, and no other run has
	Engine    string
	Size      int                         // bytes of a command; their mean with a mix
	Apply     func(command []byte) []byte // applies a command to the bench's state machine, which checks it; not used with etcd

	// LeaderTimeout is set if host 1 will be killed: the time after which the others suspect it. They have callers then, too.
	LeaderTimeout time.Duration
}

// WorkFor is Work for a service of another module: open opens a replica of it, and returns when host 1 leads.
func WorkFor(ctx context.Context, in io.Reader, out io.Writer, open func(context.Context, *Host) (Service, error)) error {
	return worker.Work(ctx, in, out, func(ctx context.Context, a *worker.Assignment) (*worker.System, error) {
		t := worker.NewTally(&a.Plan)
		h := Host{ID: a.Host, Cluster: a.Cluster, Directory: a.Directory, Engine: a.Plan.Engine, Size: a.Plan.Size, Apply: t.Apply}
		if a.Plan.Killed == 1 {
			h.LeaderTimeout = a.Plan.FailureTimeout
		}
		for _, p := range a.Peers {
			h.Addresses = append(h.Addresses, p.Addr())
		}
		if e, ok := engines.find(h.Engine); ok && e.hidesOrder {
			t = nil
		}
		s, err := open(ctx, &h)
		if err != nil {
			return nil, err
		}
		return worker.ServiceSystem(s, a, t), nil
	})
}
