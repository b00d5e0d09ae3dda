package service

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"log"
	"os"
)

// ParseWithTLS defines the flags -tls-ca and -tls-cert, and parses all flags. It returns the TLS settings of a replica
// or a client that requires a certificate of the other side, or nil without these flags. An error ends the program.
func ParseWithTLS(arguments []string) *tls.Config {
	ca := flag.String("tls-ca", "", "the PEM `file` with the authority of all certificates; turns on TLS")
	own := flag.String("tls-cert", "", "the PEM `file` with the certificate of this program, and its key")
	if flag.CommandLine.Parse(arguments); *ca == "" && *own == "" {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(*own, *own)
	if err != nil {
		log.Fatal("-tls-cert: ", err)
	}
	pool := x509.NewCertPool()
	if text, err := os.ReadFile(*ca); err != nil {
		log.Fatal("-tls-ca: ", err)
	} else if !pool.AppendCertsFromPEM(text) {
		log.Fatalf("-tls-ca: %s has no certificate in PEM format", *ca)
	}
	return &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
}
