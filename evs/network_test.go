package evs_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"stampede/evs"
	"stampede/sock"
)

// A wrapper that hides the counters and the checks of its socket is named in the log. One that embeds the socket is not.
func TestWrapperThatHidesMethodsIsReported(t *testing.T) {
	// Close waits only a second for the log. A simulated second does not pass while the log is being written.
	synctest.Test(t, testWrapperThatHidesMethodsIsReported)
}

func testWrapperThatHidesMethodsIsReported(t *testing.T) {
	for _, hides := range []bool{true, false} {
		var log bytes.Buffer
		c := evs.Config{ID: 1, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		s, err := evs.Listen(c)
		must(t, err)
		c.Network = struct{ *sock.Socket }{s}
		if hides {
			c.Network = struct{ evs.Network }{s}
		}
		p, err := evs.New(c)
		must(t, err)
		must(t, p.Close())
		for _, method := range []string{"Overruns", "Stats", "Degradations", "CheckHost", "LinkTo", "PrepareLinks"} {
			if strings.Contains(log.String(), method) != hides {
				t.Errorf("the wrapper hides %s: %v; the log has:\n%s", method, hides, &log)
			}
		}
	}
}
