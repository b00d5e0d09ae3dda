// Package networks tests two links on the networks that real clusters have, with Debian's Corosync as the control.
// It has only tests. They need root, and mostly wait:
//
//	LONG_TESTS=1 go test -v ./internal/proof/networks                                 a sample of the table
//	LONG_TESTS=1 go test -v ./internal/proof/networks -timeout 1h -parallel 3 -all    all of it
package networks
