package evs_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/friend"
	"stampede/internal/protocol/core"
	"stampede/internal/testkit/testenv"
)

// A new configuration gives each sender a new share of the history. So what a slow reader gets during the change must be a
// debt at once, or its sender would add a second share to the backlog. Here these messages reach the reader only after the
// protocol has begun the new configuration, because they follow a long one that the processor must first decompress.
func TestBacklogThatArrivesWithAConfigurationIsADebtAtOnce(t *testing.T) {
	// Backlogs are also checked every 10 ms. One of these changes comes long before the next such check.
	for _, timeout := range []time.Duration{100 * time.Millisecond, 105 * time.Millisecond} {
		t.Run(timeout.String(), func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) { floodDuringAChange(t, c, timeout) })
		})
	}
}

func floodDuringAChange(t *testing.T, c *evstest.Cluster, failureTimeout time.Duration) {
	const (
		readerID, compressorID, flooderID, victimID = 1, 2, 3, 4

		history   = 4 << 20
		share     = history / 2 / 3 // among the three members that remain
		longBytes = 100_000
	)
	ctx, cancel := context.WithCancel(t.Context())
	var programs sync.WaitGroup
	defer programs.Wait()
	defer cancel()
	handles := map[evs.ProcessorID]*evs.Handle{}
	for id := evs.ProcessorID(1); id <= victimID; id++ {
		config := c.Config(id)
		config.Expect.Count = victimID
		config.StartTogether = true
		config.FailureTimeout = failureTimeout
		config.Limits.HistoryBytes = history
		config.Limits.WindowBytes = share / 2             // The flooder sends a window before it can learn of any debt.
		config.Protocol.CongestionControl = evs.SwitchOff // It would let the flooder send only little until the change.
		if id == compressorID {
			config.Compress = evs.CompressS2
		}
		p, err := evs.New(config)
		testenv.Must(t, err)
		defer p.Close()
		friend.Of(p).SetLongMessageBytes(longBytes / 2)
		handles[id], err = p.Handle(evs.HandleOptions{QueueBytes: 10_000, WhenFull: evs.OverflowBlock})
		testenv.Must(t, err)
		programs.Go(func() { p.Start(ctx) })
	}
	work, other := []evs.Group{evs.GroupNamed("work")}, []evs.Group{evs.GroupNamed("other")}
	reader, flooder, message := handles[readerID], handles[flooderID], make([]byte, 1000)
	testenv.Must(t, reader.Join(ctx, work...))
	testenv.Must(t, flooder.McastGroups(ctx, evs.Agreed, work, message)) // From now on the reader is behind.
	time.Sleep(300 * time.Millisecond)

	c.Disturb(evstest.Faults{Delay: 100 * time.Microsecond})
	c.Crash(victimID)
	// Until the change, this message cannot be delivered, and neither can the flood that follows it.
	testenv.Must(t, handles[compressorID].McastGroups(ctx, evs.Safe, other, make([]byte, longBytes)))
	time.Sleep(10 * time.Millisecond)
	programs.Go(func() {
		for flooder.McastGroups(ctx, evs.Agreed, work, message) == nil {
		}
	})
	time.Sleep(time.Second)
	const most = share + share/8 + core.DefaultSendQueue // An eighth is sent before a debt is announced.
	if backlog := reader.Stats().Bytes; backlog < share/2 || backlog > most {
		t.Errorf("%d bytes wait for the reader, want %d to %d", backlog, share/2, most)
	}
}
