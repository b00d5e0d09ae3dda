package service

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
)

// ParseWithTLS defines the flags -tls-ca and -tls-cert, and parses all flags. It returns the TLS settings of a replica
// or a client that requires a certificate of the other side, or nil without these flags. An error ends the program.
func ParseWithTLS(arguments []string) *tls.Config {
	ca := flag.String("tls-ca", "", "the PEM `file` with the authority of all certificates; turns on TLS")
	own := flag.String("tls-cert", "", "the PEM `file` with the certificate of this program, and its key; new connections use a renewed one")
	flag.CommandLine.Parse(arguments)
	if *ca == "" && *own == "" {
		return nil
	}
	config, err := renewingTLS(*ca, *own)
	if err != nil {
		log.Fatal(err)
	}
	return config
}

// renewingTLS returns settings for both sides that read the files again for each handshake. With tls.Config.Certificates,
// a program would present its first certificate until that expires, and then lock out all new connections.
// Package tls has no callback for the authorities of a client, so a client keeps those that it has read first.
func renewingTLS(caFile, ownFile string) (*tls.Config, error) {
	own := &pemFile[tls.Certificate]{flag: "-tls-cert", path: ownFile, parse: parseKeyPair}
	ca := &pemFile[x509.CertPool]{flag: "-tls-ca", path: caFile, parse: parseAuthorities}
	if err := errors.Join(own.load(), ca.load()); err != nil {
		return nil, err
	}
	return &tls.Config{
		RootCAs:              ca.current(),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own.current(), nil },
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return &tls.Config{
				Certificates: []tls.Certificate{*own.current()}, ClientCAs: ca.current(), ClientAuth: tls.RequireAndVerifyClientCert,
			}, nil
		},
	}, nil
}

func parseKeyPair(text []byte) (*tls.Certificate, error) {
	pair, err := tls.X509KeyPair(text, text)
	return &pair, err
}

func parseAuthorities(text []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, errors.New("it has no certificate in PEM format")
	}
	return pool, nil
}

// pemFile is a file that is renewed while the program runs.
type pemFile[T any] struct {
	flag, path string
	parse      func([]byte) (*T, error)

	mu      sync.Mutex
	text    []byte // last content that could be parsed
	value   *T     // result of parsing text
	failing bool   // whether the last load has failed
}

// current returns what the file has now. If it is half written, or belongs to root since its renewal, the last good value
// stays in use.
func (f *pemFile[T]) current() *T {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.load()
	if err != nil && !f.failing {
		log.Printf("%v; its last good content stays in use", err)
	}
	f.failing = err != nil
	return f.value
}

// load reads the file. It parses only new content, because handshakes wait for each other here.
func (f *pemFile[T]) load() error {
	text, err := os.ReadFile(f.path)
	if err != nil {
		return fmt.Errorf("%s: %w", f.flag, err)
	}
	if f.value != nil && bytes.Equal(text, f.text) {
		return nil
	}
	value, err := f.parse(text)
	if err != nil {
		return fmt.Errorf("%s: %s: %w", f.flag, f.path, err)
	}
	f.text = text
	f.value = value
	return nil
}
