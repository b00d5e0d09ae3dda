package replica

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestFullTableOfRefusalsIsEmptiedEachMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l refusalLog
		for minute := range 2 {
			lines := 0
			for host := range 10 * maxRefusalsPerMinute {
				if l.admit(refusal{host: strconv.Itoa(host)}) {
					lines++
				}
			}
			if lines != maxRefusalsPerMinute || len(l.logged) != lines {
				t.Errorf("minute %d: %d refusals are logged, and %d remembered", minute, lines, len(l.logged))
			}
			time.Sleep(time.Minute)
		}
	})
}
