package sock

import (
	"errors"
	"os"
	"testing"
	"time"

	"stampede/batch"
)

func TestPacerPausesOnlyInOneWayStreams(t *testing.T) {
	var p pacer
	now := time.Now()
	sleep := func(times int, gap time.Duration) {
		for range times {
			now = now.Add(gap)
			p.slept(now)
		}
	}
	stream := func() { sleep(100, 10*time.Microsecond) }
	for _, step := range []struct {
		name string
		do   func()
		want bool
	}{
		{"sparse packets", func() { sleep(100, time.Millisecond) }, false},
		{"a short burst", func() { sleep(streamScore-1, time.Microsecond) }, false},
		{"a stream", stream, true},
		{"a gap", func() { p.paused(0); sleep(1, time.Second) }, true},
		{"the end of the stream", func() { sleep(streamScore, time.Millisecond) }, false},
		{"a pause with several packets", func() { stream(); p.paused(2) }, true},
		{"a pause with one packet", func() { p.paused(1) }, false},
		{"a send", func() { stream(); p.sent(1) }, false},
		{"no further send", func() { stream(); p.sent(1) }, true},
	} {
		if step.do(); p.streaming() != step.want {
			t.Errorf("after %s, streaming is %v", step.name, !step.want)
		}
	}
}

// A pause mutes the poller. All that sleeps afterwards must hear packets again.
func TestSleepAfterPause(t *testing.T) {
	for name, receive := range blockers {
		defer hang(t)()
		s, from := mustOpen(t, Config{Bind: home4}), mustOpen(t, Config{Bind: home4})
		native, dst := s.impl.(*nativeSocket), make([]batch.Received, 1)
		native.sleeper.pacer.score = 2 * streamScore
		native.sleeper.pause(-1, func() bool { return false })
		if s.Stats().Sleeps != 1 {
			t.Fatal("there was no pause")
		}
		time.AfterFunc(2*time.Millisecond, func() { from.Send(batchOf(s.Local(), run(1, 10, 0)...)) })
		for n := 0; n == 0; {
			var err error
			if n, err = receive(s, dst); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		native.sleeper.pacer.score = 2 * streamScore
		if _, err := s.ReceiveBefore(time.Now().Add(time.Millisecond), dst); err != os.ErrDeadlineExceeded {
			t.Errorf("%s: %v", name, err)
		}
		native.sleeper.pacer.score = 2 * streamScore
		closeWhileWaiting(t, s, receive)
	}
}

func TestCoalesceHasConditions(t *testing.T) {
	for _, c := range []Config{{ReceiveBufferBytes: 1 << 16}, {Wait: Spin}, {Kind: Portable}} {
		c.Bind = home4
		if mustOpen(t, c).Info().Coalesce {
			t.Errorf("%+v: it coalesces", c)
		}
		c.Coalesce = On
		_, err := Open(c)
		if e, ok := errors.AsType[*ConfigError](err); !ok || e.Field != "Coalesce" {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if mustOpen(t, Config{Bind: home4, Coalesce: Off}).Info().Coalesce {
		t.Error("it coalesces although it is off")
	}
	if i := mustOpen(t, Config{Bind: home4}).Info(); i.Coalesce != (i.ReceiveBufferBytes >= minPauseBuffer) {
		t.Errorf("with a buffer of %d bytes, Coalesce is %v", i.ReceiveBufferBytes, i.Coalesce)
	}
}
