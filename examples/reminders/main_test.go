package main

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
)

func TestReminderComesWhenItIsDue(t *testing.T) {
	var r replica.Recorder
	m, noon := &reminders{byTopic: map[uint64]reminder{}}, time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	r.Step(m, replica.Step{Index: 7, Time: noon}, []byte("2s tea"))
	if !r.Alarm.Equal(noon.Add(2 * time.Second)) {
		t.Fatalf("the alarm is at %v", r.Alarm)
	}
	r.Step(m, replica.Step{Cause: replica.Alarm, Time: r.Alarm}, nil)
	if got := fmt.Sprintf("%s", r.Events[7]); got != "[tea]" || !r.Alarm.IsZero() {
		t.Errorf("the events are %s, and the alarm is at %v", got, r.Alarm)
	}
}

// Release 0.3.0 stores a list that is sorted by time, and relies on that order when it reads a snapshot.
func TestSnapshotsKeepTheirFormat(t *testing.T) {
	list := []reminder{{time.Unix(1, 0).UTC(), 9, "a"}, {time.Unix(2, 0).UTC(), 3, "b"}, {time.Unix(2, 0).UTC(), 4, "c"}}
	var stored, written bytes.Buffer
	var m reminders
	err := gob.NewEncoder(&stored).Encode(list)
	if err = errors.Join(err, m.Restore(bytes.NewReader(stored.Bytes())), m.Snapshot(&written)); err != nil || written.String() != stored.String() {
		t.Errorf("%q is written as %q: %v", &stored, &written, err)
	}
	var r replica.Recorder
	if r.Step(&m, replica.Step{Cause: replica.Alarm, Time: list[0].Due}, nil); len(r.Events[9]) != 1 || !r.Alarm.Equal(list[1].Due) {
		t.Errorf("the events are %v, and the alarm is at %v", r.Events, r.Alarm)
	}
}

// The replica that has taken a reminder crashes before the reminder is due.
func TestReminderSurvivesACrash(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		replicas := map[string]*replica.Replica{}
		voters := []evs.ProcessorID{1, 2, 3}
		for _, id := range voters {
			r, err := replica.Open(t.Context(), c.Handle(id), &reminders{byTopic: map[uint64]reminder{}}, replica.Options{Name: "reminders", InMemory: true, Voters: voters, MinVersion: 1, MaxVersion: 1})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { r.Close() })
			replicas[strconv.Itoa(int(id))] = r
		}
		o := client.Options{Addresses: []string{"1", "2", "3"}, Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return replicas[address].Dial(ctx, address)
		}}
		if got := remind(t.Context(), o, "soon tea"); !strings.HasPrefix(got, "refused") {
			t.Errorf("a command without a duration has the result %q", got)
		}
		began, reminded := time.Now(), make(chan string)
		go func() { reminded <- remind(t.Context(), o, "2s tea") }()
		time.Sleep(time.Second)
		c.Crash(1)
		if got := <-reminded; got != "tea" || time.Since(began) < 1900*time.Millisecond { // simulated time
			t.Errorf("%q after %v", got, time.Since(began))
		}
	})
}
