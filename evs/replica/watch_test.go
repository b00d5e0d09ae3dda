package replica_test

import (
	"bytes"
	"context"
	"errors"
	stdlog "log"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// A new service needs all its voters. The log says who is missing, and when the service has begun.
func TestLogOfANewService(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var log bytes.Buffer
		o := replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}}
		start := func(id evs.ProcessorID) *replica.Replica {
			r, err := replica.Open(t.Context(), c.Handle(id), counters{}, o)
			if err != nil {
				t.Fatal(err)
			}
			o.Logger = slog.New(slog.DiscardHandler) // one is enough
			return r
		}
		one := start(1)
		defer slog.SetDefault(slog.Default())
		defer stdlog.SetOutput(stdlog.Writer())                   // SetDefault redirects package log, and does not undo that
		slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil))) // some programs do this late
		defer start(2).Close()
		time.Sleep(10 * time.Second)
		synctest.Wait() // so that nobody writes to the log
		if text := log.String(); strings.Count(text, "begins when all its 3 voters are there; missing: 3") != 1 {
			t.Errorf("the log has\n%s", text)
		}
		defer start(3).Close()
		time.Sleep(10 * time.Second)
		synctest.Wait() // so that nobody writes to the log
		if text := log.String(); !strings.Contains(text, "answers again") {
			t.Errorf("the log has\n%s", text)
		}

		one.Close()
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for range 100 {
			if err := one.Wait(ended); !errors.Is(err, replica.ErrClosed) {
				t.Fatalf("Wait returns %v though the replica has ended", err)
			}
		}
	})
}
