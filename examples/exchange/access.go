package main

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"net"
	"os"

	"stampede/evs/replica"
)

// identityOf returns the identity of the clients that may act for a gateway. The prefix keeps a certificate without a
// name from having the empty identity, which may act for all.
func identityOf(gateway uint64) string { return fmt.Sprint("CN=gateway-", gateway) }

// access returns what a connection may do. With TLS, that depends on the name in its verified certificate.
func (x *exchange) access(c net.Conn) replica.Access {
	a := replica.AllowAll(c)
	a.Query = x.query
	if t, ok := c.(*tls.Conn); ok {
		a.Identity = "CN=" + t.ConnectionState().PeerCertificates[0].Subject.CommonName
		a.Topic = func(topic uint64) bool { return topic == feedTopic || a.Identity == identityOf(topic) }
		a.Backup = a.Identity == "CN=operator"
	}
	return a
}

// parseFlags parses the flags, and returns the TLS settings of a replica or a client, or nil.
func parseFlags() (*tls.Config, error) {
	ca := flag.String("tls-ca", "", "the PEM `file` with the authority of all certificates; turns on TLS")
	own := flag.String("tls-cert", "", "the PEM `file` with the certificate of this program, and its key")
	if flag.CommandLine.Parse(os.Args[2:]); *ca == "" && *own == "" {
		return nil, nil
	}
	pair, err := tls.LoadX509KeyPair(*own, *own)
	if err != nil {
		return nil, fmt.Errorf("-tls-cert: %w", err)
	}
	pool := x509.NewCertPool()
	if text, err := os.ReadFile(*ca); err != nil {
		return nil, fmt.Errorf("-tls-ca: %w", err)
	} else if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("-tls-ca: %s has no certificate in PEM format", *ca)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}, nil
}
