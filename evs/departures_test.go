package evs_test

import (
	"log/slog"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

func TestLogNamesWhoHasLeftAndReturnedAtTheSameLevel(t *testing.T) {
	hasOwnNetwork(t)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var log logLines
		first := c.Config(1)
		first.Logger = slog.New(&log)
		ps := open(t, []evs.Config{first, c.Config(2), c.Config(3)})
		time.Sleep(time.Second)
		must(t, ps[1].Leave(testContext(t)))
		log.await(t, "INFO processor 2 has left")
		c.Crash(3)
		log.await(t, "WARN processor 3 has left without notice")
		if early := log.with("has returned"); len(early) > 0 {
			t.Errorf("%q, but nobody has returned", early)
		}
		c.Handle(2)
		log.await(t, "INFO processor 2 has returned")
		c.Handle(3)
		log.await(t, "WARN processor 3 has returned")
	})
}
