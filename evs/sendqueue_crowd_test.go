package evs_test

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
)

// sendInCrowd lets goroutines share a handle of p until they have sent count messages. It returns, for each send, how
// many messages of others were accepted meanwhile.
func sendInCrowd(t *testing.T, p *evs.Processor, goroutines, size, count int) (overtaken []int) {
	h := newHandle(t, p)
	body := make([]byte, size)
	var accepted atomic.Int64
	var crowd sync.WaitGroup
	lists := make([][]int, goroutines)
	for i := range lists {
		crowd.Go(func() {
			for before := accepted.Load(); before < int64(count); {
				if err := sendBlocking(t.Context(), h, body); err != nil {
					t.Error(err)
					return
				}
				after := accepted.Add(1)
				lists[i] = append(lists[i], int(after-before-1))
				before = after
			}
		})
	}
	crowd.Wait()
	return slices.Concat(lists...)
}

func TestMostSendsOfACrowdDoNotBlock(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		const goroutines = 500 // One message of each would fill the queue twice.
		p := openNarrow(t)
		sends := len(sendInCrowd(t, p, goroutines, 500, 20*goroutines))
		time.Sleep(time.Second) // Stats lags behind.
		if blocked := p.Stats().SendQueueFull; blocked > uint64(sends/2) {
			t.Errorf("%d of %d sends have blocked", blocked, sends)
		}
	})
}

func TestLongMessagesOfACrowdWaitOnlyForEarlierOnes(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		const goroutines = 40
		overtaken := sendInCrowd(t, openNarrow(t), goroutines, 10_000, 20*goroutines)
		if most := slices.Max(overtaken); most > 4*goroutines {
			t.Errorf("a send has waited for %d messages of %d goroutines", most, goroutines)
		}
	})
}

func TestShortMessagesOfACrowdWaitABoundedTime(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		const goroutines = 200
		overtaken := sendInCrowd(t, openNarrow(t), goroutines, 500, 60*goroutines)
		if most := slices.Max(overtaken); most > 20*goroutines {
			t.Errorf("a send has waited for %d messages of %d goroutines", most, goroutines)
		}
	})
}
