package evs

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"stampede/internal/backoff"
)

// Host names in Config are looked up again and again, because the addresses behind them change:
// hosts move, and the name of a service gets more addresses while its hosts start. Each name has a
// goroutine for that, because the answer of a name server can take seconds.

const (
	lookupLimit    = 5 * time.Second
	minLookupPause = time.Second      // interval between DNS lookups while this processor is alone, or after a new configuration
	maxLookupPause = 30 * time.Second // limit of the backoff between DNS lookups while the configuration is stable
	maxSeeds       = 1024             // greatest number of addresses that are used of one peer's host name
)

// followNames tells the protocol the addresses of the present PeerNames, until the processor ends or
// followNames is called again. w.mu is held.
func (w *watcher) followNames() {
	c := w.links.config.Load()
	ctx, cancel := context.WithCancel(w.running)
	w.stopLookups()
	w.stopLookups = cancel
	found := make([][]netip.AddrPort, len(c.PeerNames)) // only the loop uses it
	for i, name := range c.PeerNames {
		go w.followName(ctx, name, func(l *loop, now []netip.AddrPort) {
			if found[i] = now; ctx.Err() == nil {
				l.setPeers(slices.Concat(append(found, c.Peers)...))
			}
		})
	}
	if w.net.host != nil && c.namesChooseInterface() && !w.links.isWatched() {
		go w.watchInterface(ctx, c)
	}
}

// followName looks up one name again and again. After each success it lets the loop call found with
// the addresses. After a failure it calls nothing, so the addresses found before stay in use.
func (w *watcher) followName(ctx context.Context, name string, found func(*loop, []netip.AddrPort)) {
	defer w.stats.noteLookup(name, nil)
	failed, pause, last := false, minLookupPause, ConfigID{}
	for ctx.Err() == nil {
		addresses, err := lookUpPeer(ctx, name, w.net.facts.Local.Addr().Is6())
		if w.stats.noteLookup(name, err); ctx.Err() != nil {
			break
		}
		if err == nil {
			w.turn.call(ctx, func(l *loop) { found(l, addresses[:min(len(addresses), maxSeeds)]) })
		} else if _, is := errors.AsType[*ipVersionError](err); is && !failed {
			w.log.warn("cannot use a peer's name", "peer", name, "error", err)
		} else if !failed {
			w.log.warn("cannot find a peer by its name: check the name and the name server; trying again", "peer", name, "error", err)
		}
		failed = err != nil

		now := w.fanout.configuration()
		if pause = backoff.Grow(pause, 2, minLookupPause, maxLookupPause); len(now.Members) < 2 || now.ID != last {
			pause = minLookupPause
		}
		last = now.ID
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}
