package member

import (
	"net/netip"
	"testing"

	"stampede/wire"
)

// TestTokensAreForOneAnswer: a Challenge is answered only from the address that was asked, soon,
// and once.
func TestTokensAreForOneAnswer(t *testing.T) {
	c := newProcessor().challenges
	now, p := int64(5000*ms), &peer{id: 2, challenge: 7}
	c.ask(now, p, there, 0)
	answer := &wire.Join{Echo: c.outbox.replies[0].token}
	for name, x := range map[string]struct {
		at        int64
		from      netip.AddrPort
		challenge uint32
		want      bool
	}{
		"in time":                 {now + 100*ms, there, 7, true},
		"from another address":    {now + 100*ms, here, 7, false},
		"a second time":           {now + 100*ms, there, 8, false},
		"after the token expired": {now + tokenTime*ms, there, 7, false},
	} {
		p.challenge = x.challenge
		if got := c.confirms(x.at, p, answer, x.from); got != x.want {
			t.Errorf("an answer %s: counts: %v", name, got)
		}
	}
}
