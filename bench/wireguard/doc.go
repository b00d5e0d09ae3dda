// Package wireguard compares the CPU time that package sock needs for a datagram with that of
// the UDP layer of wireguard-go. It is a module of its own because of that dependency. On Linux:
//
//	go -C bench/wireguard test -bench .
package wireguard
