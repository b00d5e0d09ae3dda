package main

import (
	"context"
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

// The replica that has taken a reminder crashes before the reminder is due.
func TestReminderSurvivesACrash(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		replicas := map[string]*replica.Replica{}
		voters := []evs.ProcessorID{1, 2, 3}
		for _, id := range voters {
			r, err := replica.Open(t.Context(), c.Handle(id), &reminders{}, replica.Options{Name: "reminders", Voters: voters, MinVersion: 1, MaxVersion: 1})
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
