package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/lab/ledger"
	"stampede/internal/replication"
	"stampede/internal/verify/linear"
)

// A node can also run a replica of a service of counters (Options.Service). Callers add to the counters and read
// them, in all ways that package replica has, and record what they see for package linear. So a cluster
// of nodes under faults shows whether the service loses or repeats anything.

const (
	serviceCallers = 6
	callLimit      = 5 * time.Second
	callInterval   = 20 * time.Millisecond // mean pause between two calls that one caller makes to the service
	counterTime    = 2 * time.Second       // time after which callers switch to fresh counters, because long histories are slow to check
)

// Names in the directory Options.Service: a file with the calls, and the directory of the replica.
const (
	CallsFile = "calls.jsonl"
	DataDir   = "data"
)

// ballast follows the name of a counter in each command, so that replicas soon notice when their disk is full.
var ballast = make([]byte, 4<<10)

func add(counter string) []byte { return append([]byte(counter), ballast...) }

// service is one life of the replica.
type service struct {
	*replica.Replica
	state  map[string]int
	voters []evs.ProcessorID
	record *linear.Recorder
	calls  atomic.Uint64
}

// serve runs the replica until ctx ends, and opens it again for each new version.
func (n *node) serve(ctx context.Context) error {
	if n.o.Service == "" {
		return nil
	}
	if err := os.MkdirAll(n.o.Service, 0o777); err != nil {
		return err
	}
	for ctx.Err() == nil {
		version, err := n.version()
		if err != nil {
			return err
		}
		err = n.serveVersion(ctx, version)
		// The voters change the version without a replica that is absent and no voter. That one must end when it returns.
		outdated := errors.Is(err, replication.ErrVersion)
		if newest, _ := n.version(); err != nil && !(outdated && newest > version) {
			return err
		}
	}
	return nil
}

// version reads Options.VersionFile.
func (n *node) version() (int, error) {
	text, err := os.ReadFile(n.o.VersionFile)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return parse(bytes.TrimSpace(text), err)
}

// awaitVersion returns when ctx ends or the version has changed. Nodes notice that at different times.
func (n *node) awaitVersion(ctx context.Context, version int) {
	for await(ctx, time.After(rand.N(2*time.Second))) == nil {
		if newest, _ := n.version(); newest != version {
			return
		}
	}
}

// serveVersion runs the replica and its callers until ctx ends or the version changes.
func (n *node) serveVersion(ctx context.Context, version int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	record, err := linear.NewRecorder(filepath.Join(n.o.Service, CallsFile), rand.Uint64())
	if err != nil {
		return err
	}
	defer record.Close()
	h, err := n.openHandle(ctx, "service")
	if err != nil {
		return err
	}
	n.o.Logger.Info("opening the replica", "max_version", version)
	m := ledger.NewMachine()
	s := &service{state: m.Counters, voters: n.o.Voters, record: record}
	s.Replica, err = replica.Open(ctx, h, m, replica.Options{
		Name: "counters", Voters: n.o.Voters, Dir: filepath.Join(n.o.Service, DataDir), MaxVersion: version, KeepBytes: ledger.KeepBytes,
		Spin: n.o.Poll,
	})
	if err != nil {
		return err
	}
	defer s.Close()
	n.o.Logger.Info("opened the replica")
	var callers sync.WaitGroup
	if n.o.Serve != "" && version > 0 {
		l, err := net.Listen("tcp", n.o.Serve)
		if err != nil {
			return err
		}
		callers.Go(func() { s.Serve(ctx, l, replica.AllowAll) })
	}
	go func() {
		n.awaitVersion(ctx, version)
		cancel()
	}()
	for i := range serviceCallers {
		callers.Go(func() {
			if err := s.call(ctx, i); err != nil && ctx.Err() == nil {
				n.o.Logger.Error("caller", "error", err)
			}
		})
	}
	callers.Go(func() {
		if err := s.lease(ctx); err != nil && ctx.Err() == nil {
			n.o.Logger.Error("caller", "error", err)
		}
	})
	var disorder error
	callers.Go(func() {
		if err := s.stream(ctx, n.o.Poll); errors.Is(err, errOrder) {
			disorder = err
			cancel()
		} else if err != nil {
			n.o.Logger.Error("caller", "error", err)
		}
	})
	if n.o.ChangeVoters > 0 {
		callers.Go(func() { s.changeVoters(ctx, n.o.ChangeVoters) })
	}
	if err = s.Wait(ctx); !errors.Is(err, replica.ErrConflict) && ctx.Err() != nil {
		err = nil
	}
	cancel()
	callers.Wait()
	return errors.Join(err, disorder)
}

// randomLimit returns how long a caller waits. Some give up at any moment of their call.
func randomLimit() time.Duration {
	if rand.N(10) == 0 {
		return rand.N(3 * time.Millisecond)
	}
	return callLimit
}

// call is one caller. It returns when the replica or ctx ends, or if a call cannot be recorded.
func (s *service) call(ctx context.Context, i int) error {
	var client replica.ClientID
	var number uint64
	for {
		if err := await(ctx, time.After(rand.N(2*callInterval))); err != nil {
			return nil
		}
		counter := fmt.Sprintf("%d.%d", linear.Now()/int64(counterTime), rand.N(3))
		id, reads := s.calls.Add(1), rand.N(3) == 0
		limited, cancel := context.WithTimeout(ctx, randomLimit())
		if err := s.record.Begin(id, counter, reads); err != nil {
			cancel()
			return err
		}
		var value int
		var err error
		switch {
		case reads:
			err = s.Read(limited, func() { value = s.state[counter] })
		case i%2 == 0:
			value, err = parse(s.Do(limited, add(counter)))
		default: // by a client that repeats a command until it has the answer
			if client == 0 {
				client, err = s.NewClient(limited)
			}
			if err == nil {
				number++
				value, err = s.insist(ctx, limited, client, number, counter)
			}
		}
		cancel()
		switch {
		case err == nil:
			err = s.record.End(id, value)
		case reads || !errors.Is(err, replica.ErrUnknown):
			err = errors.Join(s.record.Void(id), ended(err))
		default:
			err = ended(err)
		}
		if err != nil {
			return err
		}
	}
}

// lease is a caller that competes for a lease with the callers of the other nodes. A caller that increments a counter
// that has not changed for the duration of a lease holds the lease, from the beginning of that call on. If the counter has
// become larger than expected, another caller was faster.
func (s *service) lease(ctx context.Context) error {
	const counter, limit = "lease", 300 * time.Millisecond
	var value int
	var since time.Time // time at which this caller first saw the current value of the lease's counter
	for await(ctx, time.After(rand.N(limit/5))) == nil {
		limited, cancel := context.WithTimeout(ctx, callLimit)
		begin, last := time.Now(), value
		var err error
		adds := !since.IsZero() && time.Since(since) > limit
		if adds {
			value, err = parse(s.Do(limited, add(counter)))
		} else {
			err = s.Read(limited, func() { value = s.state[counter] })
		}
		cancel()
		switch {
		case err != nil:
			value, err = last, ended(err)
		case value != last || since.IsZero():
			since = time.Now()
			from := linear.Now() // before the rest is computed: this process may be paused between the two
			if rest := limit - time.Since(begin); adds && value == last+1 && rest > 0 {
				err = s.record.Lease(counter, from, from+int64(rest))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// insist retries a client's command until there is an answer. Only the first attempt uses the context limited.
func (s *service) insist(ctx, limited context.Context, client replica.ClientID, number uint64, counter string) (int, error) {
	value, err := parse(s.DoAs(limited, client, number, add(counter)))
	if !errors.Is(err, replica.ErrUnknown) {
		return value, err
	}
	for err != nil && ctx.Err() == nil && ended(err) == nil {
		again, cancel := context.WithTimeout(ctx, callLimit)
		value, err = parse(s.DoAs(again, client, number, add(counter)))
		cancel()
	}
	if err != nil { // the first attempt may have had its effect
		err = fmt.Errorf("%w: %w", replica.ErrUnknown, err)
	}
	return value, err
}

// ended returns err if the replica has ended, and nil for errors after which callers go on.
func ended(err error) error {
	if errors.Is(err, replica.ErrClosed) {
		return err
	}
	return nil
}

func parse(result []byte, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(result))
}

// changeVoters makes any majority of the founders the voters, again and again.
func (s *service) changeVoters(ctx context.Context, every time.Duration) {
	for n := len(s.voters); await(ctx, time.After(rand.N(2*every))) == nil; {
		var ids []evs.ProcessorID
		for _, i := range rand.Perm(n)[:n/2+1+rand.N(n-n/2)] {
			ids = append(ids, s.voters[i])
		}
		limited, cancel := context.WithTimeout(ctx, callLimit)
		err := s.SetVoters(limited, ids...)
		cancel()
		if ended(err) != nil {
			return
		}
	}
}
