package evs

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"stampede/internal/kernel/netif"
)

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
	found, err := c.LookUpPeers(ctx)
	peers := c.routePeers(found, err == nil)
	if len(peers) == 0 || isLoopback(peers[0]) {
		return len(peers) == 0 && err == nil && isLoopback(w.net.facts.Local)
	}
	ifi, err := net.InterfaceByName(w.net.Info().Interface)
	if err != nil {
		return false // checkHost reports it
	}
	own, _ := ifi.Addrs()
	for _, a := range peers[:min(len(peers), maxSeeds)] {
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(a)) // sends nothing
		if err != nil {
			continue
		}
		from := conn.LocalAddr().(*net.UDPAddr).IP
		conn.Close()
		if hasIP(own, from) {
			return false
		}
		wrong = true
	}
	return wrong
}
