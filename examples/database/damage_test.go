package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestDamagedFileIsRebuilt(t *testing.T) {
	replace := func(old, new string) func([]byte) []byte {
		return func(file []byte) []byte { return bytes.ReplaceAll(file, []byte(old), []byte(new)) }
	}
	harms := map[string]func([]byte) []byte{
		"row":       replace("alice has 100", "alice has 900"),
		"metadata":  replace(`"LastID":6`, `"LastID":2`),
		"free list": freeUsedPage,
		"cycle":     makeCycle,
	}
	for _, size := range []int{0, 100, 8192, 16384, 40_000, 100_000} {
		harms[fmt.Sprint("cut to ", size)] = func(file []byte) []byte { return file[:size] }
	}
	for what, harm := range harms {
		t.Run(what, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				o := replica.Options{Name: name, Voters: []evs.ProcessorID{1}, Dir: t.TempDir(), MinVersion: 1, MaxVersion: 1}
				// run starts the replica, inserts rows, and returns all rows.
				run := func(inserts int) (string, replica.Stats) {
					m := newTable(o.Dir)
					defer m.close()
					r, err := replica.Open(t.Context(), c.Handle(1), m, o)
					testenv.Must(t, err)
					defer r.Close()
					for range inserts {
						_, err := r.Do(t.Context(), fmt.Appendf(nil, "insert %20000s", "alice has 100"))
						testenv.Must(t, err)
					}
					time.Sleep(time.Second)
					var rows strings.Builder
					testenv.Must(t, r.Read(t.Context(), func() { m.query([]byte("0"))(&rows) }))
					return rows.String(), r.Stats()
				}
				want, _ := run(6)
				path := newTable(o.Dir).path
				file, err := os.ReadFile(path)
				testenv.Must(t, err)
				testenv.Must(t, os.WriteFile(path, harm(file), 0o600))
				for _, restores := range []uint64{1, 0} {
					if got, s := run(0); got != want || s.Restores != restores {
						t.Errorf("%d restores, want %d; the rows are %q", s.Restores, restores, strings.Fields(got))
					}
				}
			})
		})
	}
}
