package ledger

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
)

const (
	burst       = 64                     // largest number of commands that a client sends without a pause
	burstPause  = 100 * time.Millisecond // mean pause between two bursts of commands of a client
	backupPause = 5 * time.Second
	// restoreTimeout only ends what hangs. A backup can have tens of megabytes of log, which a busy machine applies slowly.
	restoreTimeout = 5 * time.Minute
	// maxLag is how many commands the clients may be ahead of the slowest follower or result. The events of so many
	// commands and their alarms fit into KeepBytes, so no follower has a reason for a gap.
	maxLag = 4096
)

// Options tell the clients how to reach the service.
type Options struct {
	// Client returns the options of connection i. They should differ in the first address.
	Client func(i int) client.Options
	// Processor opens a processor with the id 1 that is alone in its cluster, for a restored backup.
	Processor func() (*evs.Processor, error)
	// Dir is the directory for the last backup.
	Dir string
}

// Clients send commands, follow the output and take backups, until the first error.
type Clients struct {
	o       Options
	ctx     context.Context
	fail    context.CancelCauseFunc
	finish  chan struct{} // closed when the clients must send their last commands
	running sync.WaitGroup

	restoring atomic.Bool // whether a backup is being restored

	mu      sync.Mutex
	judge   judge
	sent    [clients + 1]uint64    // number of commands that each client has sent, indexed by client id
	pending [clients + 1][]sending // unanswered commands, indexed by client id
	aborted error                  // error that interrupted the last backup; nil if that backup was complete
	working int                    // number of client goroutines that have yet to send their last command or restore their last backup
}

// Start starts the clients. Stop must be called.
func Start(ctx context.Context, o Options) *Clients {
	c := &Clients{o: o, finish: make(chan struct{}), working: clients + 1}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	for id := uint8(1); id <= clients; id++ {
		c.start(fmt.Sprint("client ", id), func() error { return c.call(id) })
	}
	for i := range followers {
		c.start(fmt.Sprint("follower ", i+1), func() error { return c.follow(i) })
	}
	c.start("backup", c.takeBackups)
	return c
}

func (c *Clients) start(name string, f func() error) {
	c.running.Go(func() {
		if err := f(); err != nil {
			c.fail(fmt.Errorf("%s: %w", name, err))
		}
	})
}

func (c *Clients) locked(f func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return f()
}

// Failed is closed at the first error, which Stop returns.
func (c *Clients) Failed() <-chan struct{} { return c.ctx.Done() }

// Finish makes the clients send their last commands and take a last backup. It waits until they have seen all that
// must follow, including the given version, or until timeout has passed. Restoring a backup is not the service's work,
// so the timeout begins again after it.
func (c *Clients) Finish(version int, timeout time.Duration) {
	close(c.finish)
	deadline := time.Now().Add(timeout)
	for ; c.ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		c.mu.Lock()
		missing := c.judge.missing(c.sent, version)
		if missing == "" && c.working > 0 {
			missing = fmt.Sprintf("a client has no session, or the last backup is not restored (error of that: %v)", c.aborted)
		}
		c.mu.Unlock()
		if missing == "" {
			return
		}
		if c.restoring.Load() {
			deadline = time.Now().Add(timeout)
		} else if time.Now().After(deadline) {
			c.fail(fmt.Errorf("after all faults, %s", missing))
		}
	}
}

// Stop ends the clients, and returns their first error.
func (c *Clients) Stop() (Report, error) {
	err := context.Cause(c.ctx)
	c.fail(nil)
	c.running.Wait()
	return c.judge.Report, err
}

// pause waits. It returns false, at once, if the clients are to finish or to stop.
func (c *Clients) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-c.finish:
	case <-c.ctx.Done():
	}
	return false
}

// call sends bursts of commands without waiting for their results. The last command sets an alarm.
func (c *Clients) call(id uint8) error {
	session, err := client.Connect(c.ctx, c.o.Client(int(id)))
	if err != nil {
		return err
	}
	c.start(fmt.Sprint("client ", id), func() error {
		defer session.Close()
		return c.receive(id, session)
	})
	for c.pause(rand.N(2 * burstPause)) {
		for n := rand.N(burst); n >= 0 && !c.lags(id); n-- {
			after := time.Duration(rand.N(30)-3) * time.Millisecond
			if err := c.send(session, request{Client: id, Wakes: rand.N(30) == 0, After: after}); err != nil {
				return err
			}
		}
	}
	err = c.send(session, request{Client: id, Wakes: true, After: burstPause})
	return c.locked(func() error { c.working--; return err })
}

// lags reports whether a follower or a result is maxLag commands behind, so that a client must wait.
func (c *Clients) lags(id uint8) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	j, unanswered := &c.judge, uint64(0)
	oldest := j.newest.Event
	for _, pending := range c.pending {
		if unanswered += uint64(len(pending)); len(pending) > 0 {
			oldest = min(oldest, pending[0].newest)
		}
	}
	for i, r := range j.followed {
		if i < followers-1 || id != 1 || r.Number < c.sent[1] { // only a command of client 1 moves the last follower
			oldest = min(oldest, r.Event)
		}
	}
	return j.newest.Event-oldest+unanswered >= maxLag
}

func (c *Clients) send(session *client.Client, q request) error {
	c.mu.Lock()
	c.sent[q.Client]++
	q.Number = c.sent[q.Client]
	c.pending[q.Client] = append(c.pending[q.Client], sending{c.judge.newest.Event, time.Now()})
	c.mu.Unlock()
	_, err := session.Send(c.ctx, append(encode(&q), make([]byte, rand.N(200))...))
	return err
}

func (c *Clients) receive(id uint8, session *client.Client) error {
	for result, err := range session.Results(c.ctx) {
		if err != nil {
			return err
		}
		err = c.locked(func() error {
			if len(c.pending[id]) == 0 {
				return fmt.Errorf("result %d has no command", result.Number)
			}
			sent := c.pending[id][0]
			c.pending[id] = c.pending[id][1:]
			return c.judge.result(id, result, sent)
		})
		if err != nil {
			return err
		}
	}
	return errors.New("the results have ended")
}

func (c *Clients) follow(i int) error {
	var topics []uint64
	if i == followers-1 {
		topics = []uint64{1}
	}
	for e, err := range client.Follow(c.ctx, c.o.Client(i), client.Position{}, topics...) {
		if err == nil {
			err = c.locked(func() error { return c.judge.event(i, e) })
		}
		if err != nil {
			return err
		}
	}
	return errors.New("the output has ended")
}

// takeBackups takes backups from the replicas in turn. A fault may interrupt one, but the last must succeed.
func (c *Clients) takeBackups() error {
	path := filepath.Join(c.o.Dir, "backup")
	for i := 0; c.ctx.Err() == nil; i++ {
		last := !c.pause(rand.N(2 * backupPause))
		c.mu.Lock()
		before := c.judge.command
		c.mu.Unlock()
		f, err := os.Create(path)
		if err != nil {
			return err
		}
		aborted := client.Backup(c.ctx, c.o.Client(i), f)
		if err := c.locked(func() error { c.aborted = aborted; return f.Close() }); err != nil {
			return err
		}
		if aborted != nil {
			time.Sleep(burstPause)
			continue
		}
		r, err := c.restore(path)
		if err == nil {
			err = c.locked(func() error { return c.judge.backup(r, before) })
		}
		if err != nil || last {
			return c.locked(func() error { c.working--; return err })
		}
	}
	return nil
}

// restore checks a backup, runs it as a service of another name, and returns the record of its last command.
func (c *Clients) restore(path string) (last record, err error) {
	const name = "trial"
	c.restoring.Store(true)
	defer c.restoring.Store(false)
	ctx, cancel := context.WithTimeout(c.ctx, restoreTimeout)
	defer cancel()
	dir := path + "-restored"
	f, err := os.Open(path)
	if err != nil {
		return last, err
	}
	defer f.Close()
	if _, err = replica.CheckBackup(f); err == nil {
		_, err = f.Seek(0, 0)
	}
	if err == nil {
		err = errors.Join(os.RemoveAll(dir), replica.RestoreBackup(f, dir, name, 1))
	}
	if err != nil {
		return last, err
	}
	p, err := c.o.Processor()
	if err != nil {
		return last, err
	}
	defer p.Close()
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		return last, err
	}
	m := NewMachine()
	r, err := replica.Open(ctx, h, m, replica.Options{Name: name, Dir: dir, MaxVersion: MaxVersion, KeepBytes: KeepBytes, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return last, err
	}
	defer r.Close()
	if err = p.Start(ctx); err == nil {
		err = r.SetVoters(ctx, 1)
	}
	if err == nil {
		err = r.Read(ctx, func() { last = m.state.Command })
	}
	return last, err
}
