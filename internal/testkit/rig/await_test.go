package rig

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollReturnsTheLastErrorAfterItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		err := Poll(time.Minute, func() error { return fmt.Errorf("at %v", time.Since(start).Truncate(time.Second)) })
		if fmt.Sprint(err) != "at 1m0s" {
			t.Errorf("got %v, want the error at 1m0s", err)
		}
	})
}

func TestPollChecksAgainAfterAPauseOfTheMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		checks := 0
		err := Poll(time.Minute, func() error {
			if checks++; checks > 1 {
				return nil
			}
			time.Sleep(time.Hour)
			return fmt.Errorf("check %d", checks)
		})
		if err != nil || checks != 2 {
			t.Errorf("%v after %d checks, want success after 2", err, checks)
		}
	})
}
