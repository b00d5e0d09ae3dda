package evs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"stampede/internal/backoff"
	"stampede/internal/kernel/netif"
)

// Host names in Config are looked up again and again, because the addresses behind them change:
// hosts move, and the name of a service gets more addresses while its hosts start. Each name has a
// goroutine for that, because the answer of a name server can take seconds.

const (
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
				w.stats.noteNamed(slices.Concat(found...))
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
			w.log.warn("cannot find a peer by its name: unless it is a stopped container, check the name and the name server; trying again", "peer", name, "error", err)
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

// interfaceInterval is the time between two checks of watchInterface.
const interfaceInterval = 2 * time.Second

// watchInterface ends the processor if it is alone, and Config.PeerNames now call for another interface. A new processor can
// bind to the right address. Two checks in a row must fail, because the others may reach this processor all the same.
func (w *watcher) watchInterface(ctx context.Context, c *Config) {
	ticker := time.NewTicker(interfaceInterval)
	defer ticker.Stop()
	for wrong := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if len(w.fanout.configuration().Members) > 1 || !w.hasWrongInterface(ctx, c) {
			wrong = 0
		} else if wrong++; wrong >= 2 {
			w.failIfAlone(ctx, fmt.Errorf("%w: the peers %s are not reached through %s, whose address was taken before their names had these addresses: "+
				"start this processor again, or set interface", netif.ErrWrongInterface, strings.Join(c.PeerNames, ", "), w.net.facts.Interface))
		}
	}
}

// failIfAlone ends the processor with err, unless its configuration has other members. A lookup can take
// seconds, in which they may have joined.
func (w *watcher) failIfAlone(ctx context.Context, err error) {
	w.turn.call(ctx, func(l *loop) {
		if len(l.members()) == 1 {
			l.fail(err)
		}
	})
}

// hasWrongInterface reports whether there are routes to the peers, and the socket's interface is on none of them.
func (w *watcher) hasWrongInterface(ctx context.Context, c *Config) (wrong bool) {
	found, err := c.lookUpForRoute(ctx)
	peers := c.routePeers(found, err == nil)
	if len(peers) == 0 || isLoopback(peers[0]) {
		return len(peers) == 0 && err == nil && isLoopback(w.net.facts.Local)
	}
	ifi, err := netif.ByName(w.net.Info().Interface)
	if err != nil {
		return false // checkHost reports it
	}
	own, err := netif.Addresses(ifi)
	if err != nil {
		return false
	}
	for _, a := range peers[:min(len(peers), maxSeeds)] {
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(a)) // sends nothing
		if err != nil {
			continue
		}
		from := conn.LocalAddr().(*net.UDPAddr).IP
		conn.Close()
		if slices.ContainsFunc(own, func(a netif.Address) bool { return from.Equal(a.Addr().AsSlice()) }) {
			return false
		}
		wrong = true
	}
	return wrong
}
