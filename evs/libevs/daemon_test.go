package libevs

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.RealPackage()
	os.Exit(rig.Run(m))
}

// serve runs a daemon in this process and returns the path of its socket.
func serve(t testing.TB, policy daemon.Policy) string {
	t.Helper()
	_, socket := serveAt(t, evs.Config{ID: 1}, policy)
	return socket
}

func serveAt(t testing.TB, c evs.Config, policy daemon.Policy) (*daemon.Server, string) {
	t.Helper()
	c.FailureTimeout = time.Minute // after a longer pause of a busy machine, the daemon would tell no members
	p, err := evs.New(c)
	if err == nil {
		err = p.Start(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	path := filepath.Join(t.TempDir(), "s")
	l := testenv.ListenUnix(t, path)
	s := daemon.NewServer(p, daemon.ServerOptions{Policy: policy, Version: "test"})
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Close()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return s, path
}
