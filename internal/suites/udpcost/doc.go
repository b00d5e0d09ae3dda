// Package udpcost compares the CPU time that package sock needs for a datagram with that
// of other ways to use UDP in Go. It runs on Linux, over the loopback interface:
//
//	go test ./internal/suites/udpcost -run - -bench .
//
// One process sends datagrams whose header and payload lie apart in its memory. Another one
// receives and checks them. The sender waits for the receiver, so nothing is lost, and all
// ways do the same work. The module bench/wireguard adds wireguard-go.
package udpcost
