package replica_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// afterRecheck is a little longer than a connection keeps its Access.
const afterRecheck = 31 * time.Second

// follower returns a channel with the error that ends a follower of topic 1.
func follower(t *testing.T, o client.Options) <-chan error {
	ended := make(chan error, 1)
	go func() {
		var err error
		for _, err = range client.Follow(t.Context(), o, client.Position{}, 1) {
		}
		ended <- err
	}()
	return ended
}

func connectAndCall(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	outside, err := client.Connect(t.Context(), o)
	testenv.Must(t, err)
	t.Cleanup(func() { outside.Close() })
	_, err = outside.Call(t.Context(), []byte("first"))
	testenv.Must(t, err)
	return outside
}

func TestConnectedClientLosesWhatTheAccessFunctionTakesAway(t *testing.T) {
	for name, x := range map[string]struct {
		change       func(a *replica.Access)
		stillFollows bool
	}{
		"everything":   {change: func(a *replica.Access) { *a = replica.Access{} }},
		"one command":  {change: func(a *replica.Access) { a.Command = func(b []byte) bool { return string(b) != "second" } }, stillFollows: true},
		"its identity": {change: func(a *replica.Access) { a.Identity = "another" }, stillFollows: true},
		"its topic":    {change: func(a *replica.Access) { a.Command, a.Topic = nil, func(topic uint64) bool { return topic != 1 } }},
	} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			var changed atomic.Bool
			_, o := openHerald(t, c, func(conn net.Conn) replica.Access {
				a := replica.AllowAll(conn)
				a.Identity = "one"
				if changed.Load() {
					x.change(&a)
				}
				return a
			})
			outside, followed := connectAndCall(t, o), follower(t, o)
			time.Sleep(time.Second)
			changed.Store(true)
			time.Sleep(afterRecheck)
			if _, err := outside.Call(t.Context(), []byte("second")); !errors.Is(err, client.ErrDenied) {
				t.Errorf("without %s, Call returns %v", name, err)
			}
			if !x.stillFollows {
				if err := <-followed; !errors.Is(err, client.ErrDenied) {
					t.Errorf("without %s, Follow ends with %v", name, err)
				}
			} else if len(followed) > 0 {
				t.Errorf("without %s, Follow ends with %v", name, <-followed)
			}
		})
	}
}

func TestAllowedClientKeepsItsConnections(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var asked, dialed atomic.Int32
		_, o := openHerald(t, c, func(conn net.Conn) replica.Access {
			if asked.Add(1) > 1 {
				time.Sleep(2 * time.Second) // The heartbeats must go on meanwhile.
			}
			return replica.AllowAll(conn)
		})
		time.Sleep(time.Second)
		dial := o.Dial
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			dialed.Add(1)
			return dial(ctx, address)
		}
		outside := connectAndCall(t, o)
		time.Sleep(2*afterRecheck + 2*time.Second)
		_, err := outside.Call(t.Context(), []byte("second"))
		if err != nil || dialed.Load() != 1 || asked.Load() != 3 {
			t.Errorf("after %d connections and %d calls of the access function, Call returns %v", dialed.Load(), asked.Load(), err)
		}
	})
}

func TestFewConnectionsAskAgainAtATime(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var hangs atomic.Bool
		var waiting atomic.Int32
		_, o := openHerald(t, c, func(conn net.Conn) replica.Access {
			if hangs.Load() {
				waiting.Add(1)
				<-t.Context().Done()
			}
			return replica.AllowAll(conn)
		})
		for range 10 {
			connectAndCall(t, o)
		}
		hangs.Store(true)
		time.Sleep(afterRecheck)
		if n := waiting.Load(); n != 4 {
			t.Errorf("%d calls of the access function wait", n)
		}
	})
}

func TestHungAccessCallsEndTheirConnectionsAndLetOthersAsk(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		const hung = 4
		var revoked atomic.Bool
		var asked atomic.Int32
		_, o := openHerald(t, c, func(conn net.Conn) replica.Access {
			if !revoked.Load() {
				return replica.AllowAll(conn)
			}
			if asked.Add(1) <= hung {
				<-t.Context().Done()
			}
			return replica.Access{}
		})
		var clients []*client.Client
		for range hung + 2 {
			clients = append(clients, connectAndCall(t, o))
		}
		revoked.Store(true)
		time.Sleep(2 * afterRecheck)
		for i, outside := range clients {
			if _, err := outside.Call(t.Context(), []byte("second")); !errors.Is(err, client.ErrDenied) {
				t.Errorf("Call of client %d returns %v", i, err)
			}
		}
	})
}

// selfSigned returns settings for both ends of a connection. Their certificate is valid for some time.
func selfSigned(t *testing.T, valid time.Duration) *tls.Config {
	public, private, err := ed25519.GenerateKey(nil)
	testenv.Must(t, err)
	template := &x509.Certificate{DNSNames: []string{"replica"}, NotAfter: time.Now().Add(valid)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	testenv.Must(t, err)
	certificate, err := x509.ParseCertificate(der)
	testenv.Must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(certificate)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		ServerName:   "replica", RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
		SessionTicketsDisabled: true, // On a pipe, the ticket would wait for a reader.
	}
}

func TestConnectionEndsWhenItsCertificateHasExpired(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r, o := openHerald(t, c, replica.AllowAll)
		o.TLS = selfSigned(t, 45*time.Second)
		o.Dial = r.DialTLS(t, o.TLS)
		outside := connectAndCall(t, o)
		time.Sleep(afterRecheck)
		_, err := outside.Call(t.Context(), []byte("in time"))
		testenv.Must(t, err)
		time.Sleep(afterRecheck)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if _, err := outside.Call(ctx, []byte("late")); err == nil {
			t.Error("a client with an expired certificate is served")
		}
	})
}
