package evs_test

import (
	"path/filepath"
	"sync"
	"testing"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/bubble"
)

var daemonSockets sync.Map // the path of each processor's daemon

// dialDaemon opens a handle at a processor by way of a daemon.
func dialDaemon(t testing.TB, p *evs.Processor, o evs.HandleOptions) *evs.Handle {
	path, ok := daemonSockets.Load(p)
	if !ok {
		path = filepath.Join(t.TempDir(), "s")
		s := daemon.NewServer(p, daemon.ServerOptions{Version: "test"})
		go s.Serve(bubble.Listen(t, path.(string)))
		daemonSockets.Store(p, path)
		t.Cleanup(func() { s.Close(); daemonSockets.Delete(p) })
	}
	h, err := evs.Dial(testContext(t), path.(string), o)
	must(t, err)
	return h
}
