package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// padding returns a Machine whose results are its commands, padded to 64 KiB. An empty command has a short result.
func padding() replica.Machine {
	long := make([]byte, 64<<10)
	return wrong{counters{}, func(command []byte) []byte {
		if copy(long, command) == 0 {
			return nil
		}
		return long
	}}
}

func TestStreamSubmitsFewCommandsWithLongResults(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := openVoters(t, c, replica.Options{}, padding())[0].NewStream()
		const short = 300 // lone commands with short results must not raise the limit
		for range short {
			sendTimes(t, s, 1, "")
			s.Receive(t.Context())
		}
		const long = 1000
		for n := range long {
			_, err := s.TrySend(fmt.Appendln(nil, n))
			testenv.Must(t, err)
		}
		for n := range long {
			time.Sleep(time.Millisecond)
			if kept := int(s.Submitted()) - short - n; kept > 512 {
				t.Fatalf("%d MiB of results are under way or wait for Receive", kept/16)
			}
			if r, err := s.Receive(t.Context()); err != nil || !bytes.HasPrefix(r.Data, fmt.Appendln(nil, n)) {
				t.Fatalf("result %d is %.8q: %v", n, r.Data, err)
			}
		}
	})
}

func TestLongResultsDoNotBlockSend(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := openVoters(t, c, replica.Options{}, padding())[0].NewStream()
		sendTimes(t, s, 256, "a")
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 70 { // more than 16 MiB
			_, err := s.Send(ctx, make([]byte, 256<<10))
			testenv.Must(t, err)
		}
	})
}

func TestStreamThatWaitsForReceiveEndsWithoutAMajority(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := openVoters(t, c, replica.Options{NoWait: true}, padding(), padding())[0].NewStream()
		sendTimes(t, s, 256, "a")
		time.Sleep(time.Second)
		sendTimes(t, s, 1, "a")
		c.Partition(1)
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		for _, err := range s.Results(ctx) {
			if err != nil && (!errors.Is(err, replica.ErrNoQuorum) || s.Submitted() != 256) {
				t.Errorf("%d commands were submitted: %v", s.Submitted(), err)
			}
		}
	})
}

func TestStreamWithShortResultsSoonUsesItsWholeWindow(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := openVoters(t, c, replica.Options{}, counters{}, counters{})[0].NewStream()
		c.Disturb(evstest.Faults{Delay: time.Millisecond})
		sendTimes(t, s, replica.Window, "a command of thirty-two bytes...")
		time.Sleep(time.Second)
		for range replica.Window {
			s.Receive(t.Context())
		}
		sendTimes(t, s, replica.Window, "a command of thirty-two bytes...")
		if n := s.Submitted() - replica.Window; n < replica.Window/2 { // the last batch is not full, and may wait
			t.Errorf("%d commands were submitted at once", n)
		}
	})
}
