package chaos

import (
	"testing"
	"time"
)

func TestOnlySeveralClocksExplainATimeAhead(t *testing.T) {
	clock := func(host int, ahead, began time.Duration) Done {
		return Done{Kind: Clock, Hosts: []int{host}, Ahead: ahead, Began: int64(began), Ended: int64(began + time.Second)}
	}
	const at = time.Hour
	both := clock(1, time.Hour, at-time.Second)
	both.Hosts = []int{1, 2}
	for other, want := range map[*Done]bool{
		&both:                                     true,
		new(clock(2, time.Hour, at-time.Second)):  true,
		new(clock(1, time.Hour, at-time.Second)):  false,
		new(clock(2, -time.Hour, at-time.Second)): false,
		new(clock(2, time.Hour, at+time.Second)):  false,
		new(clock(2, time.Hour, at/2)):            false,
	} {
		if got := clocksAhead([]Done{clock(1, time.Hour, at), *other}, time.Unix(0, int64(at))); got != want {
			t.Errorf("with %v at %v: %v", &other.Fault, time.Duration(other.Began), got)
		}
	}
}
