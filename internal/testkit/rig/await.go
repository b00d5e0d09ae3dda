// Package rig starts real daemons for tests, and waits for what they do. Only tests import it.
//
// [Lab] makes a network, [New] boots hosts on it, and [Start] also starts a daemon on each: Stampede, or Corosync as
// the control. All of it ends with the test, and a test that has failed prints the logs of all hosts. [Await] is the
// way to wait in real time, and [Spawn] runs any other program in the background.
package rig

import (
	"errors"
	"testing"
	"time"
)

// patience is how long Await waits. It only ends a test that hangs, however busy the machine is.
const patience = 4 * time.Minute

// Await calls check until it returns nil. After four minutes it ends the test with the last error. The text what
// completes "waiting until".
func Await(t testing.TB, what string, check func() error) {
	t.Helper()
	if err := Poll(patience, check); err != nil {
		t.Fatalf("gave up waiting until %s: %v", what, err)
	}
}

// Until is Await for a condition that has no error to report.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Await(t, what, func() error {
		if !holds() {
			return errors.New("it has not happened")
		}
		return nil
	})
}

// Poll is Await for what may never happen, such as the recovery of the control. It returns the last error.
func Poll(limit time.Duration, check func() error) error {
	for start := time.Now(); ; {
		before := time.Now()
		if err := check(); err == nil || before.Sub(start) > limit {
			return err
		}
		// Many checks start processes, so a slow check and a long wait both lengthen the pause.
		time.Sleep(min(max(time.Millisecond, 2*time.Since(before), time.Since(start)/8), time.Second))
	}
}
