package worker

import (
	"testing"
	"time"
)

func TestPauseBetweenTheClocksDoesNotShiftThem(t *testing.T) {
	for paused := range 3 {
		zero, present, reads := time.Unix(0, 0), time.Duration(0), 0
		began, epoch := calibrate(func() time.Time { return zero.Add(present) }, func() int64 {
			if reads == paused {
				present += 400 * time.Millisecond
			}
			reads++
			return int64(present)
		})
		if shift := time.Duration(epoch) - began.Sub(zero); shift != 0 {
			t.Errorf("a pause in try %d shifts the clock by %v", paused, shift)
		}
	}
}
