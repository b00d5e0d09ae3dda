// Package trial runs replicas in tests: with disks that lose what was not synced, and with callers. A Judge
// checks that the service is linearizable and that each command takes effect once. The network is left to the
// test.
package trial

import (
	"bytes"
	"maps"
	"slices"

	"stampede/internal/replication"
)

// Judge sees everything that the replicas of a service do. The machine of the service counts: the result of a
// command is its place among all that took effect, and a read gives their number. So it is simple to tell
// whether a history is linearizable: a command that began after somebody was told n must get a greater number,
// and a read at least n.
type Judge struct {
	Fail func(format string, args ...any) // callback that reports each violation that the test finds
	Log  func(format string, args ...any)
	// Time returns the true time in ns since 1970. It is needed only if programs have versions.
	Time func() int64
	// MayRunAhead is set if the clocks of a majority of the voters may be ahead.
	MayRunAhead bool

	Entries  []replication.Entry // the committed log, with each entry as the first replica to apply it had it
	Answered int                 // number of operations with commands that were answered, each counted once
	Read     int
	Restored int // number of snapshots loaded by all replicas together: at a start, from a peer, or to check a backup
	History  []*Call
	Counts

	steps    []step                         // all calls of the state machine from version 1 on, in order, each as the first replica to make it saw it
	offers   map[offer]replication.Versions // what the programs had
	effects  []string                       // texts of the commands, in the order in which they took effect
	calls    map[string]*Call               // record of each submitted command, by the command's text
	revealed int                            // highest count of applied commands that any caller has been told, by a command's result or by a read
	numbers  uint64
	moment   int
}

// Counts shows what has happened from version 1 on.
type Counts struct {
	Pipelined, Followed             int // numbers of results that all outside clients together have received, and of output events that all followers have read
	Alarms, Switches, Backups, Ends int
	Refusals                        int // number of times that a replica ended because its program lacked the service's version
}

// Call is a command or a read as its caller saw it. Begin and End count the beginnings and ends of all calls.
type Call struct {
	Reads      bool
	Begin, End int // logical times at which the call began and was answered; End is 0 without an answer
	Value      int // a read's result, or a command's place (from 1) among all that took effect; 0 until a read is answered or a command applied

	after  *Call // the previous command of the same session or stream, which must take effect first; nil = none
	barred bool  // whether the command's session was retired (closed), so that the command must no longer take effect
}

// Fork returns a judge of a history that is the same up to now.
func (j *Judge) Fork() *Judge {
	f := *j
	f.Entries, f.effects, f.calls = slices.Clone(j.Entries), slices.Clone(j.effects), map[string]*Call{}
	f.steps, f.offers = slices.Clone(j.steps), maps.Clone(j.offers)
	for command, c := range j.calls {
		call := *c
		f.calls[command] = &call
	}
	return &f
}

func (j *Judge) begin(reads bool, n int) (calls []*Call) {
	j.moment++
	for range n {
		calls = append(calls, &Call{Reads: reads, Begin: j.moment})
	}
	j.History = append(j.History, calls...)
	return calls
}

func (j *Judge) end(calls []*Call, first int) {
	j.moment++
	for i, c := range calls {
		c.End, c.Value = j.moment, first+i
	}
}

// entry checks that the replica id applies the same entry as others.
func (j *Judge) entry(id uint32, index uint64, e replication.Entry) {
	if index > uint64(len(j.Entries)) {
		j.Entries = append(j.Entries, e)
		j.Log("%d is the first to apply entry %d: %v", id, index, e)
	} else if t := j.Entries[index-1]; t.Epoch != e.Epoch || t.Kind != e.Kind || !bytes.Equal(t.Body, e.Body) {
		j.Fail("entry %d is %v at %d and was %v elsewhere", index, e, id, t)
	}
}

// effect checks that the nth effect is the same command at all replicas, and of no other one.
func (j *Judge) effect(id uint32, n int, command string) {
	switch {
	case n <= len(j.effects):
		if j.effects[n-1] != command {
			j.Fail("command number %d is %s at %d and was %s elsewhere", n, command, id, j.effects[n-1])
		}
	case j.calls[command].Value != 0:
		j.Fail("command %s took effect twice", command)
	case j.calls[command].barred:
		j.Fail("command %s took effect after its session was retired", command)
	case j.calls[command].after != nil && j.calls[command].after.Value == 0:
		j.Fail("command %s took effect before its predecessor", command)
	default:
		j.calls[command].Value = n
		j.effects = append(j.effects, command)
	}
}

// Op is what a caller has asked for: some commands that are given at once. Use Judge.NewOp.
type Op struct {
	judge    *Judge
	client   *Client // client that may retry the operation at any replica; nil for a caller that is bound to one replica
	number   uint64
	size     int // number of commands in the operation; 0 = the operation requests a new client ID
	revealed int // highest count of applied commands that any caller had been told when the operation began; its result must be higher
	Result   int // place (from 1) of the first command among all that took effect, or 1 for a new client ID; 0 = no answer yet
	Text     string
	calls    []*Call

	// For Host.Do and Host.Stream:
	bytes int    // length of the command, which is Text and then zeros
	done  func() // is called when the caller takes the result, if it is set
}

// Client may ask again at any replica. It gives one command at a time.
type Client struct {
	id   uint64 // ID that the service has assigned to the client; 0 = not assigned yet
	last uint64 // sequence number of the client's latest operation
	Op   *Op    // the client's latest operation
}

// NewOp returns an operation of so many commands. For a client that has no ID yet it asks for one.
func (j *Judge) NewOp(c *Client, size int) *Op {
	j.numbers++
	o := &Op{judge: j, client: c, number: j.numbers, size: size, revealed: j.revealed}
	if c != nil {
		c.last++
		o.number, c.Op = c.last, o
		if c.id == 0 {
			o.size = 0
		}
	}
	o.calls = j.begin(false, o.size)
	return o
}

// Place returns the number of the first command among all that took effect, or 0 if it has had no effect.
func (o *Op) Place() int { return o.calls[0].Value }

func (j *Judge) answer(id uint32, o *Op, first, size int) {
	if o.Result != 0 {
		if o.Result != first {
			j.Fail("%s has two results: %d and %d", o.Text, o.Result, first)
		}
		return
	}
	o.Result = first
	j.end(o.calls, first)
	j.Answered++
	j.Log("%d answers %s: number %d", id, o.Text, first)
	if first <= o.revealed {
		j.Fail("%s is number %d, though %d was told before it began", o.Text, first, o.revealed)
	}
	j.revealed = max(j.revealed, first+size-1)
}

func (j *Judge) read(id uint32, r *read, n int) {
	j.end(r.calls, n)
	j.Read++
	j.Log("%d answers a read: %d", id, n)
	if n < r.revealed {
		j.Fail("a read at %d gives %d, though %d was told before it began", id, n, r.revealed)
	}
	j.revealed = max(j.revealed, n)
}
