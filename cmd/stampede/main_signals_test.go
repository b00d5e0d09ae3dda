package main

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestSignalsWithinHalfASecondAreCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 10)
		go func() {
			for _, pause := range []time.Duration{time.Hour, 0, 30 * time.Millisecond, 400 * time.Millisecond} {
				time.Sleep(pause)
				signals <- syscall.SIGTERM
			}
			time.Sleep(100 * time.Millisecond)
			signals <- os.Interrupt
		}()
		if got := awaitSecondSignal(signals); got != os.Interrupt {
			t.Errorf("a copy counts as the second signal: %v", got)
		}
		time.Sleep(time.Second)
	})
}
