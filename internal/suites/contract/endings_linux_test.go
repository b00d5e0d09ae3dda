package contract

import (
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var seed = flag.Uint64("seed", rand.Uint64(), "seed of the endings, lengths and counts")

// An ending is what happens to a sender. The programs know these words, too.
type ending string

const (
	daemonStops ending = "stop"    // The daemon gets SIGTERM, and the program sends until that fails.
	terminated  ending = "sigterm" // The program gets SIGTERM.
	exits       ending = "exit"    // It exits without closing its handle.
	execs       ending = "exec"
	closes      ending = "close"

	// An operator disconnects the program, which sends until that fails. The daemon ends a slow reader in the same way.
	disconnected ending = "disconnect"
)

// A trial is one life of a sender.
type trial struct {
	ending ending
	idle   bool // whether the program pauses for a millisecond after each send
	size   int  // length of each message
	count  int  // number of messages after which the ending begins
}

// draw returns a trial. The lengths lie on both sides of a datagram, and of the buffers of rings and sockets.
func draw(random *rand.Rand, e ending, idle bool) trial {
	size := []int{16, 16, 1350, 20_000, 900_000}[random.IntN(5)]
	maxCount := min(5000, 6<<20/size)
	if idle {
		maxCount = min(maxCount, 30)
	}
	return trial{ending: e, idle: idle, size: size, count: 1 + random.IntN(maxCount)}
}

// newRandom returns numbers that depend on the seed and the test.
func newRandom(t *testing.T) *rand.Rand {
	return rand.New(rand.NewPCG(*seed, uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
}

// successfulSendsArrive runs a flood with the client's first ending, and one other trial.
func successfulSendsArrive(t *testing.T, c client) {
	p, random := newPair(t, c), newRandom(t)
	other := c.endings[random.IntN(len(c.endings))]
	judge(t, p, draw(random, c.endings[0], false))
	judge(t, p, draw(random, other, random.IntN(2) == 0))
}

func TestSuccessfulSendsArriveWithEachEnding(t *testing.T) {
	testenv.Long(t)
	t.Logf("-seed %d", *seed)
	for _, r := range rows {
		if len(r.client.endings) == 0 {
			continue
		}
		t.Run(r.testName(), func(t *testing.T) {
			t.Parallel()
			p, random := newPair(t, r.client), newRandom(t)
			for _, e := range r.client.endings {
				for _, idle := range []bool{true, false, false, false} {
					judge(t, p, draw(random, e, idle))
				}
			}
		})
	}
}

// judge runs a trial. On a busy machine, a stop or a close can run out of time, and may then lose messages if it says
// so. Such a run shows nothing, so it is repeated.
func judge(t *testing.T, p *pair, tr trial) {
	const maxRuns = 3
	for run := 1; ; run++ {
		o := p.run(t, tr)
		uncounted := 0 // A signal can come between a send and its record.
		if tr.ending == terminated {
			uncounted = p.client.inFlight
		}
		text := fmt.Sprintf("%+v: %d sends have succeeded, and %d messages have arrived", tr, o.succeeded, o.received)
		switch {
		case o.received < o.succeeded && o.warned && run < maxRuns:
			t.Log(text, "after a warning")
			continue
		case o.received < o.succeeded || o.received > o.succeeded+uncounted:
			t.Errorf("%s (warned: %v)", text, o.warned)
		case o.succeeded+uncounted < tr.count:
			t.Errorf("%s: the program has ended too early", text)
		default:
			t.Log(text)
		}
		return
	}
}

// An outcome is what a trial has left.
type outcome struct {
	succeeded int  // number of sends that have returned success
	received  int  // number of messages that the other host has received, whole and in order
	warned    bool // whether the daemon that stopped, or the program that closed, has said that messages may be lost
}

// run runs a trial. The sending host has no daemon before and afterwards.
func (p *pair) run(t *testing.T, tr trial) outcome {
	logged := len(p.sending.Log())
	r := p.client.receive(t, p, tr.size)
	if !p.client.embedded {
		p.startSendingDaemon(t)
		r.awaitSendingHost(t)
	}
	s := p.client.start(t, p, tr)
	if end := map[ending]func() error{
		daemonStops:  func() error { return p.sending.Daemon.Signal(syscall.SIGTERM) },
		terminated:   func() error { return s.Signal(syscall.SIGTERM) },
		disconnected: func() error { return p.disconnect(t, s.Pid) },
	}[tr.ending]; end != nil {
		rig.Until(t, "the messages arrive", func() bool { return r.received(t) >= tr.count || s.HasEnded() })
		testenv.Must(t, end())
	}
	s.Wait(t)

	// The end of the sending host tells the receiver that no more will come.
	switch {
	case p.client.embedded: // Close does not tell the others, but a successor does.
		p.startSendingDaemon(t)
		fallthrough
	case tr.ending != daemonStops:
		p.awaitDeparture(t, s.Pid) // Otherwise the stop might save what the daemon would have lost.
		testenv.Must(t, p.sending.Daemon.Signal(syscall.SIGTERM))
	}
	testenv.Must(t, p.sending.Daemon.Wait(t))
	r.awaitEnd(t)
	p.awaitAlone(t)

	log := p.sending.Log()[logged:]
	return outcome{
		succeeded: s.count(t),
		received:  r.received(t),
		warned: strings.Contains(log, "may lack the last ones") || strings.Contains(log, "may be lost") ||
			tr.ending != daemonStops && tr.ending != disconnected && strings.Contains(s.Log(t), "may be lost"),
	}
}
