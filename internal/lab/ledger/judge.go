package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"stampede/evs/replica"
	"stampede/evs/replica/client"
)

// followers is the number of followers. The last one follows only the topic of client 1, the others all topics.
const followers = 3

// Report counts what the clients have seen.
type Report struct {
	Results, Events, Alarms, Backups uint64
	Version                          int
	// Ahead is when the agreed time was first seen more than maxAhead ahead of this machine's clock; zero = never.
	// Only a majority of wrong clocks may cause that.
	Ahead time.Time
	// Lead is the most by which the agreed time was ahead of this machine's clock.
	Lead time.Duration
}

const maxAhead = 2 * time.Second

func (r Report) String() string {
	text := fmt.Sprintf("%d commands once and in order, %d events without a gap, %d alarms, %d backups restored, version %d",
		r.Results, r.Events, r.Alarms, r.Backups, r.Version)
	if r.Lead > maxAhead {
		text += fmt.Sprintf(", the agreed time up to %v ahead", r.Lead.Round(time.Second))
	}
	return text
}

// judge checks each result, event and backup when it arrives, in constant memory.
type judge struct {
	Report
	records  [1 << 16]record     // recent records of the service that any client has seen, indexed by record number modulo the length
	newest   record              // the service's record with the highest number that any client has seen
	command  uint64              // highest number that any client has seen among the service's records of commands
	answered [clients + 1]record // last result that each client has received, indexed by client id
	followed [followers]record   // last event that each subscriber to the service's output has received
	pace     pace
}

// sending is what the judge knew when a command was sent.
type sending struct {
	newest uint64 // number of the newest record
	at     time.Time
}

// decode returns the record in a result or an event, after checking it.
func (j *judge) decode(data []byte) (r record, err error) {
	if n, _ := binary.Decode(data, binary.LittleEndian, &r); n == 0 || n != len(data) {
		return r, fmt.Errorf("%x is not a record", data)
	}
	return r, j.compare(r)
}

// compare checks a record by itself, and against what others have seen with its number.
func (j *judge) compare(r record) error {
	known := &j.records[r.Event%uint64(len(j.records))]
	switch {
	case r.Count != r.Number:
		return fmt.Errorf("a command was lost, repeated or out of order: %+v", r)
	case r.Index != r.Steps:
		return fmt.Errorf("the index of a step is not the number of steps: %+v", r)
	case known.Event > r.Event:
		return fmt.Errorf("the record came after more than %d later ones: %+v", len(j.records), r)
	case known.Event == r.Event && *known != r:
		return fmt.Errorf("two different records have one number: %+v and %+v", *known, r)
	}
	*known = r
	if r.Event > j.newest.Event {
		j.newest, j.Version = r, int(r.Version)
	}
	if r.Cause == replica.Command {
		j.command = max(j.command, r.Event)
	}
	now := time.Now()
	if j.Lead = max(j.Lead, time.Unix(0, r.Time).Sub(now)); j.Ahead.IsZero() && j.Lead > maxAhead {
		j.Ahead = now
	}
	return nil
}

// result checks a client's next result.
func (j *judge) result(id uint8, result client.Result, sent sending) error {
	r, err := j.decode(result.Data)
	switch last := j.answered[id]; {
	case err != nil:
		return err
	case result.Number != last.Number+1 || r.Number != result.Number || r.Client != id:
		return fmt.Errorf("the result of command %d is due, and result %d is %+v", last.Number+1, result.Number, r)
	case r.Event <= sent.newest:
		return fmt.Errorf("the command was sent after record %d was seen, and took effect before: %+v", sent.newest, r)
	}
	j.answered[id] = r
	j.Results++
	return j.pace.observe(sent.at, time.Now(), r.Time)
}

// event checks a follower's next event.
func (j *judge) event(follower int, e client.Event) error {
	r, err := j.decode(e.Data)
	last := j.followed[follower]
	switch {
	case err != nil:
		return err
	case e.Position.Event != r.Event || e.Topic != uint64(r.Client):
		return fmt.Errorf("event %d of topic %d has the wrong record: %+v", e.Position.Event, e.Topic, r)
	case follower < followers-1:
		err = checkSuccessor(last, r)
	case r.Client != 1 || r.Number != last.Number+1:
		err = errors.New("a gap, a duplicate or another topic in the output")
	}
	if err != nil {
		return fmt.Errorf("%w: %+v follows %+v", err, r, last)
	}
	j.followed[follower] = r
	if follower == 0 {
		j.Events++
		if r.Cause == replica.Alarm {
			j.Alarms++
		}
	}
	return nil
}

// checkSuccessor returns the rule that r breaks as the next record after last.
func checkSuccessor(last, r record) error {
	rule := ""
	switch {
	case r.Event != last.Event+1:
		rule = "a gap or a duplicate in the output"
	case r.Time < last.Time:
		rule = "the time went back"
	case r.Version < last.Version || (r.Version > last.Version) != (r.Cause == replica.Upgrade):
		rule = "the version must rise in each upgrade step, and change in no other"
	case r.Cause == replica.Alarm && last.Alarm == 0:
		rule = "an alarm fired twice, or after it was canceled"
	case r.Cause == replica.Alarm && r.Time < last.Alarm:
		rule = "an alarm fired early"
	case r.Cause == replica.Command && last.Alarm != 0 && r.Time >= last.Alarm && r.Time > last.Time: // a later time proves a later entry
		rule = "an alarm was due and did not fire"
	default:
		return nil
	}
	return errors.New(rule)
}

// backup checks the last command in a restored backup. before is the value of j.command when the backup began.
func (j *judge) backup(r record, before uint64) error {
	if r.Event < before {
		return fmt.Errorf("the backup began after record %d was seen, and ends with %+v", before, r)
	}
	if r.Event > 0 {
		if err := j.compare(r); err != nil {
			return err
		}
	}
	j.Backups++
	return nil
}

// missing says what the clients still wait for when they have sent their last commands, or returns "".
func (j *judge) missing(sent [clients + 1]uint64, version int) string {
	for id, r := range j.answered {
		if r.Number < sent[id] {
			return fmt.Sprintf("client %d has %d results of %d", id, r.Number, sent[id])
		}
	}
	for i, r := range j.followed {
		if i < followers-1 && r != j.newest || i == followers-1 && r != j.answered[1] {
			return fmt.Sprintf("follower %d is at event %d of %d", i+1, r.Event, j.newest.Event)
		}
	}
	switch {
	case j.Version < version:
		return fmt.Sprintf("the version is %d, and all replicas were told to offer %d", j.Version, version)
	case j.newest.Alarm != 0:
		return fmt.Sprintf("the alarm has not fired: %+v", j.newest)
	}
	return ""
}
