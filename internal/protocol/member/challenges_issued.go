package member

import (
	"net/netip"
	"slices"
)

// issuedTokens remembers the latest Challenges, to recognize those that the network returns from another address. NAT does
// that when a container sends to its own published port. Neither the incarnation nor the secret can tell such a datagram
// from that of a cloned virtual machine, which has the same ones.
type issuedTokens struct {
	ring [fullBudget]issuedToken
	next int
}

type issuedToken struct {
	token    uint64
	to       netip.AddrPort
	returned bool // whether this processor has received the Challenge itself
}

func (t *issuedTokens) add(token uint64, to netip.AddrPort) {
	t.ring[t.next] = issuedToken{token: token, to: to}
	t.next = (t.next + 1) % len(t.ring)
}

// noteReceived notes the token of a Challenge that has arrived, and reports whether this processor has issued it.
func (t *issuedTokens) noteReceived(token uint64) (own bool) {
	i := slices.IndexFunc(t.ring[:], func(x issuedToken) bool { return x.token == token })
	if i >= 0 {
		t.ring[i].returned = true
	}
	return i >= 0
}

// leadsBack reports whether one of the Challenges to an address has reached this processor itself.
func (t *issuedTokens) leadsBack(to netip.AddrPort) bool {
	return slices.ContainsFunc(t.ring[:], func(x issuedToken) bool { return x.returned && x.to == to })
}
