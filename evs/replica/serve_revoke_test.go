//go:build !exported

package replica_test

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

func TestClosingItsConnectionsRevokesAClient(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var revoked atomic.Bool
		conns := make(chan net.Conn, 100)
		_, o := openHerald(t, c, func(conn net.Conn) replica.Access {
			if revoked.Load() {
				return replica.Access{}
			}
			conns <- conn
			return replica.AllowAll(conn)
		})
		outside, err := client.Connect(t.Context(), o)
		testenv.Must(t, err)
		defer outside.Close()
		_, err = outside.Call(t.Context(), []byte("event"))
		testenv.Must(t, err)
		var followed error
		for _, followed = range client.Follow(t.Context(), o, client.Position{}, 1) {
			revoked.Store(true)
			for range len(conns) {
				(<-conns).Close()
			}
		}
		_, called := outside.Call(t.Context(), nil)
		if !errors.Is(followed, client.ErrDenied) || !errors.Is(called, client.ErrDenied) {
			t.Errorf("Follow ends with %v, and Call with %v", followed, called)
		}
	})
}
