package replica

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"stampede/internal/replication"
)

// Do applies a command at all replicas and returns its result. All replicas apply all commands in one order, and each
// command takes effect once. Do returns when a majority of the voters has the command on disk, and this replica has
// applied it. While there is no majority it blocks, unless Options.NoWait is set.
//
// If ctx ends, the error wraps that of ctx, and also ErrUnknown if the command may take effect. Its text says why there was no
// answer, if that is known. The replica repeats a command after failures only as long as a caller waits for it, or for another
// one that was given together with it.
//
// If commands arrive faster than the Machine applies them, they wait at this replica, where they have no effect if ctx ends.
// Once answers take longer than their callers wait, later calls may go before one that would be answered too late.
//
// Do does not keep the command. The result is the caller's; a short one shares 4 KiB of memory with other results.
// To keep many commands in flight from one goroutine, use a [Stream].
func (r *Replica) Do(ctx context.Context, command []byte) ([]byte, error) {
	return r.driver.call(ctx, &request{kind: do, command: command})
}

// ClientID names a client of DoAs. It is unique only within one history of the service: see [Replica.DoAs].
type ClientID uint64

// NewClient returns a client for DoAs. The service knows it at all replicas, and remembers the 10,000 clients that were
// used last.
func (r *Replica) NewClient(ctx context.Context) (ClientID, error) {
	result, err := r.driver.call(ctx, &request{kind: newClient})
	if err != nil {
		return 0, err
	}
	return ClientID(binary.LittleEndian.Uint64(result)), nil
}

// DoAs is like Do, but a call can be repeated: after ErrUnknown, or at another replica if this one has ended. The
// command takes effect once, and each call returns the same result.
//
// The client gives one command at a time. It numbers them in ascending order, from 1, and repeats a command under the same
// number. For a number below the last one the error is ErrOldNumber, and for a client that the service no longer
// remembers it is ErrForgotten.
//
// IDs repeat in a new history of the service, which begins with a restore, an override, or a restart of all replicas
// of a service in memory. A call with an old ID could then get another client's result, or hide that client's command.
// So if an ID can outlive the Replica that has returned it, do as the example does:
//
//  1. After NewClient, store Status.History with the ID.
//  2. Before DoAs, compare that with Status.History of the same Replica. If this is still empty, call Read first.
//  3. If they differ, do not use the ID. As after ErrForgotten, the outcome of its last command is unknown.
func (r *Replica) DoAs(ctx context.Context, c ClientID, number uint64, command []byte) ([]byte, error) {
	switch {
	case c == 0: // to the protocol, 0 is no client, and it would not look for repeated commands
		return nil, ErrForgotten
	case number == 0:
		return nil, fmt.Errorf("%w: the first number is 1", ErrOldNumber)
	}
	return r.driver.call(ctx, &request{kind: doAs, command: command, client: uint64(c), number: number})
}

// Read calls f when this replica has applied all commands that were answered anywhere before Read was called. f
// must not change the state or use the Replica, and should be short: this replica applies no commands meanwhile. It can run at the same time as
// other functions that read.
//
// Read takes a round trip to the other voters, and writes nothing. While only a bare majority is near, it can also
// wait for the disks. If it returns an error, f was not called.
func (r *Replica) Read(ctx context.Context, f func()) error {
	err := r.read(ctx, f)
	if ended := &r.driver.callers.ended; err == nil {
		ended.reads.Add(1)
	} else {
		ended.errors.Add(1)
	}
	return err
}

var errReadAgain = errors.New("replica: the state is being replaced")

// read is Read without its counters.
func (r *Replica) read(ctx context.Context, f func()) error {
	for {
		err := r.driver.awaitRead(ctx)
		if err == nil {
			err = r.machine.read(f)
		}
		if err != errReadAgain {
			return err
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// read calls f, unless the state may be wrong, or lack commands that were answered.
func (m *machine) read(f func()) error {
	m.state.RLock()
	defer m.state.RUnlock()
	switch {
	case m.stopped.Err() != nil: // The next replica may have restored an older state.
		return m.driver.err()
	case m.tx.lost != nil:
		return m.tx.lost
	case m.integrity.hidden.Load() || m.integrity.err() != nil:
		return errReadAgain
	}
	f()
	return nil
}

// Peek calls f at once, with the state that this replica has. Others may have answered later commands already, and after a
// partition the state may be old. f must not change the state or use the Replica.
//
// Peek also works after the replica has ended. The state may then be older than at the last call, if a database has
// rolled back, or if the Machine was given to Open again.
func (r *Replica) Peek(f func()) {
	r.machine.state.RLock()
	defer r.machine.state.RUnlock()
	f()
}

// openSession opens a session for an outside client.
func (r *Replica) openSession(ctx context.Context, identity string) (key replication.SessionKey, err error) {
	rand.Read(key.Secret[:])
	result, err := r.driver.call(ctx, &request{kind: openSession, session: &key, identity: identity})
	if err != nil {
		return replication.SessionKey{}, err
	}
	return replication.SessionKey{ID: binary.LittleEndian.Uint64(result), Secret: key.Secret}, nil
}

// sessionOwner returns the identity of a session. It is empty if there is no such session, which the log then refuses.
func (r *Replica) sessionOwner(ctx context.Context, key replication.SessionKey) (identity string, err error) {
	var known bool
	look := func() { identity, known = r.machine.sessions.IdentityOf(key) }
	if r.Peek(look); !known { // another replica may just have opened it
		err = r.read(ctx, look)
	}
	return identity, err
}

// retireSession closes a session, and returns the number of its last applied command. It can be repeated.
func (r *Replica) retireSession(ctx context.Context, key replication.SessionKey) (last uint64, err error) {
	result, err := r.driver.call(ctx, &request{kind: retireSession, session: &key})
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(result), nil
}
