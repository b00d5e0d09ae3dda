package service

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// selfSigned returns a certificate for the host "replica" with its key. It is its own authority.
func selfSigned(t *testing.T, name string) string {
	public, private, _ := ed25519.GenerateKey(nil)
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{"replica"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
	testenv.Must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	testenv.Must(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
}

// handshake returns the names in the certificates of both sides, or the server's error.
func handshake(serverConfig, clientConfig *tls.Config) string {
	clientConfig = clientConfig.Clone()
	clientConfig.ServerName = "replica"
	near, far := net.Pipe()
	defer near.Close()
	server, client := tls.Server(near, serverConfig), tls.Client(far, clientConfig)
	go io.Copy(io.Discard, client)
	if err := server.Handshake(); err != nil {
		return err.Error()
	}
	return client.ConnectionState().PeerCertificates[0].Subject.CommonName + " and " + server.ConnectionState().PeerCertificates[0].Subject.CommonName
}

func TestNewConnectionsUseRenewedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	defer log.SetOutput(log.Writer())
	var logged strings.Builder
	log.SetOutput(&logged)
	write := func(file, text string) { testenv.Must(t, os.WriteFile(file, []byte(text), 0o600)) }
	first, second, third := selfSigned(t, "first"), selfSigned(t, "second"), selfSigned(t, "third")
	write("ca", first+second)
	write("server", first)
	write("client", first)
	server, err := renewingTLS("ca", "server")
	testenv.Must(t, err)
	client, err := renewingTLS("ca", "client")
	testenv.Must(t, err)
	for _, step := range []struct{ name, file, text, want string }{
		{"nothing is renewed", "server", first, "first and first"},
		{"the server's is renewed", "server", second, "second and first"},
		{"the client's is renewed", "client", second, "second and second"},
		{"the server's is half written", "server", first[:len(first)/2], "second and second"},
		{"the client's is empty", "client", "", "second and second"},
		{"the authorities are empty", "ca", "", "second and second"},
		{"the client's has an unknown authority", "client", third, "unknown authority"},
		{"that authority is added", "ca", third, "second and third"},
	} {
		write(step.file, step.text)
		if got := handshake(server, client); !strings.Contains(got, step.want) {
			t.Errorf("%s: %s, want %s", step.name, got, step.want)
		}
	}
	if n := strings.Count(logged.String(), "stays in use"); n != 3 {
		t.Errorf("three damaged files cause %d warnings:\n%s", n, &logged)
	}
	if _, err := renewingTLS("ca", "server"); err == nil {
		t.Error("a program starts with a damaged certificate")
	}
}
