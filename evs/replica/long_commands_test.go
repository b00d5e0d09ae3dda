package replica_test

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestCommandsOfAllLengthsArriveWhole(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "long", InMemory: true, Voters: []evs.ProcessorID{1, 2}}
		var all []*replica.Replica
		var applied [2][][sha256.Size]byte
		for i, id := range o.Voters {
			r, err := replica.Open(t.Context(), c.Handle(id), wrong{counters{}, func(command []byte) []byte {
				applied[i] = append(applied[i], sha256.Sum256(command))
				return []byte("ok")
			}}, o)
			testenv.Must(t, err)
			defer r.Close()
			all = append(all, r)
		}
		s := all[0].NewStream()
		var sent [][sha256.Size]byte
		for n := range 100 {
			command := bytes.Repeat([]byte{byte(n), 1, 2}, c.Rand.IntN(1<<c.Rand.IntN(18)))
			sent = append(sent, sha256.Sum256(command))
			_, err := s.Send(t.Context(), command)
			testenv.Must(t, err)
			clear(command) // the caller may reuse it
		}
		for range sent {
			_, err := s.Receive(testContext(t))
			testenv.Must(t, err)
		}
		for i, r := range all {
			testenv.Must(t, r.Read(t.Context(), func() {}))
			if !slices.Equal(applied[i], sent) {
				t.Errorf("replica %d has applied other commands than were sent", i+1)
			}
		}
	})
}

func TestLongCommandsAreOrderedButNotAnsweredDuringASync(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r, err := replica.Open(t.Context(), c.Handle(1), counters{}, alone(t.TempDir()))
		testenv.Must(t, err)
		defer r.Close()
		count(t, r, "1")
		before := r.Status()
		const commands, size = 100, 64 << 10
		s := r.NewStream()
		r.WhileDiskIsBusy(func() {
			for range commands {
				if _, err := s.Send(t.Context(), make([]byte, size)); err != nil {
					t.Error(err)
				}
				time.Sleep(10 * time.Millisecond) // without a backlog, each command is one entry
			}
			time.Sleep(time.Second)
			after := r.Status()
			if n := (after.Last - before.Last) * size; n < 4<<20 || n > 5<<20 {
				t.Errorf("%d bytes wait for the disk, want 4 to 5 MiB", n)
			}
			if after.Applied != before.Applied {
				t.Error("a command was applied before it was on disk")
			}
		})
		for range commands {
			_, err := s.Receive(t.Context())
			testenv.Must(t, err)
		}
	})
}

func TestBacklogOfAStreamGetsLargeBatchesThatFitAMessage(t *testing.T) {
	for messageBytes, maxEntries := range map[int]uint64{1 << 20: 70, 100_000: 110} { // full batches would take 125
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			config := c.Config(1)
			config.Limits.MaxMessageBytes = messageBytes
			p, err := evs.New(config)
			testenv.Must(t, err)
			defer p.Close()
			h, err := p.Handle(evs.HandleOptions{})
			testenv.Must(t, err)
			testenv.Must(t, p.Start(t.Context()))
			release := make(chan struct{})
			m := wrong{counters{}, func([]byte) []byte { <-release; return nil }}
			r, err := replica.Open(t.Context(), h, m, alone(""))
			testenv.Must(t, err)
			defer r.Close()
			const commands = 4000
			s := r.NewStream()
			for range commands {
				_, err := s.Send(t.Context(), make([]byte, 2000))
				testenv.Must(t, err)
			}
			close(release)
			for range commands {
				_, err := s.Receive(testContext(t))
				testenv.Must(t, err)
			}
			if n := r.Status().Last; n > maxEntries {
				t.Errorf("with messages of %d bytes, the log has %d entries, want at most %d", messageBytes, n, maxEntries)
			}
		})
	}
}
