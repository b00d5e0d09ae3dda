package client_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// openAlone opens a service with one replica, in real time.
func openAlone(t testing.TB) *replica.Replica { return openLogging(t, slog.Default()) }

func openLogging(t testing.TB, log *slog.Logger) *replica.Replica {
	testenv.Real(t)
	ports := testenv.FreePorts(t, "127.0.0.1", 1)
	p, err := evs.New(evs.Config{Cluster: rand.Text(), ID: 1, Bind: ports[0], Peers: ports, FailureTimeout: 10 * time.Second})
	testenv.Must(t, err)
	t.Cleanup(func() { p.Close() })
	h, err := p.Handle(evs.HandleOptions{})
	testenv.Must(t, err)
	r, err := replica.Open(testenv.Context(t), h, &echo{}, replica.Options{Name: "echo", InMemory: true, Voters: []evs.ProcessorID{1}, MinVersion: 1, MaxVersion: 1, Logger: log})
	testenv.Must(t, err)
	t.Cleanup(func() { r.Close() })
	testenv.Must(t, p.Start(testenv.Context(t)))
	return r
}

// listen serves a TCP port, with TLS unless config is nil.
func listen(t testing.TB, r *replica.Replica, config *tls.Config, allow func(net.Conn) replica.Access) client.Options {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	if config != nil {
		l = tls.NewListener(l, config)
	}
	served := make(chan error)
	go func() { served <- r.Serve(t.Context(), l, allow) }()
	t.Cleanup(func() { wantError(t, <-served, context.Canceled, "") })
	return client.Options{Addresses: []string{l.Addr().String()}, Timeout: time.Minute}
}

// certify returns a certificate for a name and for 127.0.0.1 that expires in an hour, and a pool that trusts it.
func certify(t *testing.T, name string) (*x509.CertPool, []tls.Certificate) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{name}, IPAddresses: []net.IP{{127, 0, 0, 1}}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	testenv.Must(t, err)
	leaf, err := x509.ParseCertificate(der)
	testenv.Must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return pool, []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}
}

func TestTCPAndTLS(t *testing.T) {
	t.Parallel()
	pool, own := certify(t, "gateway")
	ctx, r := testenv.Context(t), openAlone(t)
	plain := listen(t, r, nil, replica.AllowAll)
	secure := listen(t, r, &tls.Config{Certificates: own, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}, func(c net.Conn) replica.Access {
		name := c.(*tls.Conn).ConnectionState().PeerCertificates[0].DNSNames[0]
		return replica.Access{Command: func([]byte) bool { return name == "gateway" }}
	})
	with := func(o client.Options, config *tls.Config) client.Options {
		o.TLS = config
		return o
	}
	trusted := &tls.Config{RootCAs: pool, Certificates: own}
	pump(ctx, t, connect(ctx, t, with(secure, trusted)), 1000, 5000, func(uint64) {})
	followPump(t, plain, 5000)
	for _, x := range []struct {
		o    client.Options
		kind error
		text string
	}{
		{secure, client.ErrInvalid, "needs TLS"},
		{with(plain, trusted), client.ErrInvalid, "does not speak TLS"},
		{with(secure, &tls.Config{RootCAs: x509.NewCertPool()}), client.ErrInvalid, "trusted authorities"},
		{with(secure, &tls.Config{RootCAs: pool}), client.ErrDenied, "client's certificate"},
		{client.Options{Addresses: []string{"127.0.0.1"}, Timeout: time.Minute}, client.ErrInvalid, "host:port"},
	} {
		_, err := client.Connect(ctx, x.o)
		wantError(t, err, x.kind, x.text)
	}
}

// BenchmarkCommands has one client goroutine, and one replica in memory, in one program.
func BenchmarkCommands(b *testing.B) {
	for _, window := range []uint64{1, 4096} {
		b.Run(fmt.Sprint("window=", window), func(b *testing.B) {
			c := connect(b.Context(), b, listen(b, openAlone(b), nil, replica.AllowAll))
			b.ReportAllocs()
			b.ResetTimer()
			pump(b.Context(), b, c, window, uint64(b.N), func(uint64) {})
		})
	}
}
