package compat

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
	"stampede/internal/verify/trace"
)

// testPolling lets a sequencer that polls answer the program of a released daemon, so that datagrams have both
// stamps and messages. Both must receive the same messages in the same order.
func (r *release) testPolling(t *testing.T) {
	dir, ctx, peers := t.TempDir(), testenv.Context(t), testenv.FreePorts(t, "127.0.0.1", 2)
	key, socket := filepath.Join(dir, "key"), filepath.Join(dir, "s")
	output(t, dir, r.older, "keygen", key)
	start(t, r.older, "daemon", "--cluster", dir, "--id", "2", "--bind", peers[1].String(), "--peers", peers[0].String(), "--key", key,
		"--expect", "2", "--start-together", "--detect", "30s", "--daemon-socket", socket)
	p, err := evs.New(evs.Config{
		Cluster: dir, ID: 1, Bind: peers[0], Peers: peers, KeyFile: key, Expect: evs.Expected{Count: 2}, StartTogether: true, FailureTimeout: 30 * time.Second,
		Protocol: evs.Protocol{MoveSequencer: evs.SwitchOff},
	})
	testenv.Must(t, err)
	defer p.Close()
	h, err := p.Handle(evs.HandleOptions{})
	testenv.Must(t, err)
	testenv.Must(t, h.Join(ctx, evs.GroupNamed("node")))
	testenv.Must(t, p.Start(ctx))
	// A reply carries a stamp only if the request arrives while this goroutine spins, which is rare on a busy machine.
	for round := 0; !hasSentStampsWithMessages(p); round++ {
		r.answerNode(t, ctx, h, socket, filepath.Join(dir, "trace"+strconv.Itoa(round)))
	}
}

// answerNode runs a program of the release at the daemon's socket, answers each of its messages, and compares the orders.
func (r *release) answerNode(t *testing.T, ctx context.Context, h *evs.Handle, socket, recorded string) {
	const requests = 300 // see --count and --deliver
	node := start(t, r.older, "node", "--dial", socket, "--rate", "500", "--count", "300", "--deliver", "600", "--trace", recorded)

	var senders []uint32
	for events := make([]evs.Event, 16); len(senders) < 2*requests; testenv.Must(t, ctx.Err()) {
		n, err := h.Poll(events)
		testenv.Must(t, err)
		for _, e := range events[:n] {
			if e.Kind == evs.Deliver {
				senders = append(senders, uint32(e.Sender))
			}
			if e.Kind == evs.Deliver && e.Sender == 2 {
				testenv.Must(t, h.TryMcastJoined(evs.Agreed, e.Payload))
			}
		}
	}
	select {
	case <-node.Ended:
	case <-ctx.Done():
		t.Fatal("the released program has not received all messages")
	}
	if released := sendersIn(t, recorded); !slices.Equal(released, senders) {
		t.Errorf("the released program has received from\n%v, and the present one from\n%v", released, senders)
	}
}

// hasSentStampsWithMessages reports whether p has sent a datagram with both stamps and messages.
// Such a datagram counts once as sent, but in both the counter of stamps and that of data.
func hasSentStampsWithMessages(p *evs.Processor) bool {
	count := map[string]uint64{}
	for _, m := range p.Metrics() {
		count[m.Name] = m.Value
	}
	return count["order_sent"] < count["order_sent_data"]+count["order_sent_stamps"]
}

// sendersIn returns the sender of each delivery in a trace.
func sendersIn(t *testing.T, path string) (senders []uint32) {
	f, err := os.Open(path)
	testenv.Must(t, err)
	defer f.Close()
	for r := trace.NewReader(f, path); ; {
		var e trace.Event
		err := r.Next(&e)
		if err == io.EOF {
			return senders
		}
		testenv.Must(t, err)
		if e.Kind == trace.Deliver {
			senders = append(senders, e.Message.Sender.ID)
		}
	}
}
