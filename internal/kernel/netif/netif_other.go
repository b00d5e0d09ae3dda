//go:build !linux

package netif

import "net/netip"

// ReadQueue returns no counters: they are known on Linux only.
func ReadQueue(device string) (q Queue, err error) { return q, nil }

// Route returns no route: routes are known on Linux only.
func Route(from, to netip.Addr) Hop { return Hop{} }

// ARPGuard is needed on Linux only.
type ARPGuard struct{}

// SharesARP returns false.
func SharesARP([]Link) bool { return false }

// GuardARP returns no guard.
func GuardARP([]Link) (*ARPGuard, error) { return nil, nil }

// Seen returns "".
func (*ARPGuard) Seen() string { return "" }

// Close does nothing.
func (*ARPGuard) Close() {}
