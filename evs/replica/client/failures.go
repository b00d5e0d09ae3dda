package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"stampede/internal/replication/port"
)

const (
	// refusalPatience is how long a client that has worked retries refusals. An address may be a load balancer, with
	// only one misconfigured replica behind it.
	refusalPatience = 10 * time.Second
	// helloPatience replaces it if the client has several addresses, and TLS is not the cause. Programs rely on
	// learning promptly that their access is revoked, and this still allows for a dozen rounds.
	helloPatience = 500 * time.Millisecond
	// lastResortDelay is how long a client searches on after a place was unavailable, before it settles for a replica there
	// that cannot send. One round is not enough: a load balancer may choose the same replica again, and a better one may be
	// slow to answer. This allows for about 30 quick rounds.
	lastResortDelay = time.Second
)

// tlsRefusal marks a *port.Error that comes from the TLS handshake, and not from an error frame.
type tlsRefusal struct{ error }

func (r tlsRefusal) Unwrap() error { return r.error }

// failure is the last outcome at a place.
type failure struct {
	place
	err error
	at  time.Time

	unavailableAt time.Time // time at which the place has first answered port.Unavailable; zero if it has not
}

// failures holds why a search has found no replica so far, and decides when to give up.
type failures struct {
	addresses    []string
	list         []failure
	refusedSince time.Time // time since which replicas have refused every round; zero if the last one was not
}

func (f *failures) index(p place) int {
	return slices.IndexFunc(f.list, func(x failure) bool { return x.place == p })
}

func (f *failures) note(p place, err error, now time.Time) {
	if f.index(p) < 0 {
		f.list = append(f.list, failure{place: p})
	}
	x := &f.list[f.index(p)]
	x.err = err
	x.at = now
	if x.unavailableAt.IsZero() && codeOf(err) == port.Unavailable {
		x.unavailableAt = now
	}
}

// isLastResort reports whether the client has searched in vain for a better replica than the one at a place.
func (f *failures) isLastResort(p place, now time.Time) bool {
	i := f.index(p)
	return i >= 0 && !f.list[i].unavailableAt.IsZero() && now.Sub(f.list[i].unavailableAt) >= lastResortDelay
}

// noteSilence is note for an overdue attempt. It keeps a recent answer, because the refusals of a slow replica all
// arrive when its next attempt has begun.
func (f *failures) noteSilence(p place, err error, now time.Time) {
	if i := f.index(p); i < 0 || codeOf(f.list[i].err) == 0 || now.Sub(f.list[i].at) > port.HelloTimeout {
		f.note(p, err, now)
	}
}

// keepOnly forgets the endpoints that a name no longer has.
func (f *failures) keepOnly(address int, endpoints []string) {
	f.list = slices.DeleteFunc(f.list, func(x failure) bool {
		return x.address == address && !slices.Contains(endpoints, x.endpoint)
	})
}

func (f *failures) hasUnavailableBeside(p place) bool {
	return slices.ContainsFunc(f.list, func(x failure) bool { return x.place != p && codeOf(x.err) == port.Unavailable })
}

func (f *failures) String() string {
	var reasons []string
	for _, x := range f.list {
		where := f.addresses[x.address]
		if x.endpoint != where {
			where += " at " + x.endpoint
		}
		reasons = append(reasons, where+": "+strings.Replace(x.err.Error(), "replica: not ready", "not ready", 1))
	}
	return strings.Join(reasons, "; ")
}

// endRound returns the error that ends the client, if any. welcomed says whether the client has worked before.
func (f *failures) endRound(welcomed bool, now time.Time) error {
	var worst port.Code
	unavailable := false
	patience := helloPatience
	for _, x := range f.list {
		worst = max(worst, codeOf(x.err))
		unavailable = unavailable || codeOf(x.err) == port.Unavailable
		if len(f.addresses) == 1 || errors.As(x.err, new(tlsRefusal)) {
			patience = refusalPatience
		}
	}
	atOnce := !welcomed || worst >= port.Conflict
	if unavailable || worst == 0 || !atOnce && !f.enoughRefuse(worst) {
		f.refusedSince = time.Time{}
		return nil
	}
	if f.refusedSince.IsZero() {
		f.refusedSince = now
	}
	if !atOnce && now.Sub(f.refusedSince) < patience {
		return nil
	}
	return fmt.Errorf("%w: %v", errorOfCode[worst], f)
}

// enoughRefuse reports whether so many addresses refuse that the fault is not that of one replica, while the others
// restart. A name refuses if enough of its endpoints of either IP version do, since the other may be unreachable.
func (f *failures) enoughRefuse(worst port.Code) bool {
	enough := func(refusals, all int) bool {
		// The cause of a denial is in the client, such as an expired certificate, so one of two is enough.
		return 2*refusals > all || worst == port.Denied && refusals > 0 && 2*refusals == all
	}
	refusing := 0
	for address := range f.addresses {
		if enough(f.count(address, false)) || enough(f.count(address, true)) {
			refusing++
		}
	}
	return enough(refusing, len(f.addresses))
}

// count counts the endpoints of an address that have one IP version.
func (f *failures) count(address int, ipv6 bool) (refusals, all int) {
	for _, x := range f.list {
		if x.address == address && isIPv6(x.endpoint) == ipv6 {
			all++
			if codeOf(x.err) > port.Unavailable {
				refusals++
			}
		}
	}
	return refusals, all
}
