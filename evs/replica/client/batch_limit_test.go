package client

import (
	"testing"
	"time"
)

// If batches only doubled, a burst of cheap queries would need ten round trips after one slow query.
func TestQuickBatchLiftsTheLimitOfSlowOnes(t *testing.T) {
	var l batchLimit
	for range 2 {
		l.noteCut(1, 30*time.Millisecond)
		l.noteEnd(1, 50*time.Millisecond)
		if few, many := l.allowed(5), l.allowed(1000); few != 1 || many != 2 {
			t.Errorf("after a slow batch, %d of 5 and %d of 1000 queries may go; want 1 and 2", few, many)
		}
		l.noteEnd(2, 20*time.Millisecond)
		if n := l.allowed(1000); n != 1000 {
			t.Errorf("after a quick batch, %d of 1000 queries may go", n)
		}
	}
}
