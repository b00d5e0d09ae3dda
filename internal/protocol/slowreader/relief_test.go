package slowreader

import "testing"

func TestFurtherReliefMustBeEarned(t *testing.T) {
	for _, c := range []struct {
		name  string
		facts reliefFacts
		want  bool
	}{
		{"the first", reliefFacts{mayGrow: true, isFirst: true}, true},
		{"a backlog at its limit", reliefFacts{isFirst: true, hasReceived: true, hasSent: true}, false},
		{"the program has received", reliefFacts{mayGrow: true, hasReceived: true}, true},
		{"it has only sent", reliefFacts{mayGrow: true, hasSent: true}, false},
		{"a daemon's client has only sent", reliefFacts{mayGrow: true, isRouted: true, hasSent: true}, true},
		{"it has not even sent", reliefFacts{mayGrow: true, isRouted: true}, false},
		{"it delays only its debtors", reliefFacts{mayGrow: true, isRouted: true, viaDebts: true, hasSent: true}, false},
		{"the first in a remote cycle", reliefFacts{mayGrow: true, isRemote: true}, true},
		{"the other member has read", reliefFacts{mayGrow: true, isRemote: true, wasRemote: true, hasReceived: true, hasSent: true}, true},
		{"the other member has not read", reliefFacts{mayGrow: true, isRemote: true, wasRemote: true, hasReceived: true}, false},
		{"only the other member has read", reliefFacts{mayGrow: true, isRemote: true, wasRemote: true, hasSent: true}, false},
		{"the cycle is now local", reliefFacts{mayGrow: true, wasRemote: true, hasReceived: true}, true},
	} {
		if got := c.facts.earnRelief(); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestReliefLastsWhileACallNeedsIt(t *testing.T) {
	const share = 100
	granted := Progress{At: 1, Received: 10, Accepted: 20}
	for _, c := range []struct {
		name   string
		now    Progress
		number uint64
		want   bool
	}{
		{"the stuck call", Progress{At: 2, Received: 10, Sent: share}, 20, true},
		{"a later call", Progress{At: 2, Received: 10, Sent: share / 2}, 21, true},
		{"a share was sent", Progress{At: 2, Received: 10, Sent: share}, 21, false},
		{"the program receives", Progress{At: 2, Received: 11}, 20, false},
		{"the time is over", Progress{At: 1 + ReliefTime, Received: 10}, 20, false},
	} {
		r := relief{granted: granted}
		r.noteCall(c.now, c.number, share)
		if got := r.applies(c.now.At); got != c.want {
			t.Errorf("%s: the relief applies: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestPendingReliefWaitsOnlyForOtherMembers(t *testing.T) {
	r := relief{granted: Progress{At: 1}, isPending: true}
	if !r.applies(1) || !r.applies(1+10*ReliefTime) {
		t.Error("a relief that no call needs any more is never applied")
	}
	r.cycle.IsRemote = true
	if r.applies(cycleSkew) || !r.applies(1+cycleSkew) {
		t.Error("other members must be forgiven after cycleSkew, and no sooner")
	}
}
