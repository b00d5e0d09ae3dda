package evs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"stampede/sock"
)

// The interfaces of a host can change while a processor runs: the network service starts again,
// DHCP gives another address, somebody pulls a cable. A goroutine of its own looks for that,
// because the list of interfaces can be long.

// hostInterval is the time between two checks of the host's interfaces. Tests change it.
var hostInterval = time.Second

// addressLimit is how long the processor waits for its old address to return when the interface has got another one.
const addressLimit = 5 * time.Second

// hostNetwork is a Network that can follow changes of the host.
type hostNetwork interface {
	CheckHost() error
	Rejoin() error
}

// watchNetwork follows changes of the host until the processor ends.
func (p *Processor) watchNetwork() {
	ticker := time.NewTicker(hostInterval)
	defer ticker.Stop()
	defer p.links.close()
	var problem hostProblem
	p.links.mu.Lock()
	p.checkLayout(&p.links.layout, p.Stats().Links) // at once, because the others are about to ask ARP
	p.links.mu.Unlock()
	for {
		select {
		case <-p.done:
			return
		case <-ticker.C:
		}
		p.links.mu.Lock()
		if p.links.isWatched() {
			p.checkLinks()
		} else {
			p.checkHost(p.net.(hostNetwork), &problem)
		}
		p.links.mu.Unlock()
	}
}

// hostProblem is what the last checks of the host have found. The zero value means that all is well.
type hostProblem struct {
	text  string
	since time.Time
}

// checkHost checks the interface of a processor's only link. If the address has changed, it ends the
// processor: a new one can bind to the new address.
func (p *Processor) checkHost(n hostNetwork, before *hostProblem) {
	err := n.CheckHost()
	if errors.Is(err, sock.ErrRejoin) {
		if p.callInLoop(context.Background(), func() { err = n.Rejoin() }) != nil {
			return
		}
		if err == nil {
			p.log("the network interface was made again: joined the group on the new one", "interface", p.net.Info().Interface)
		}
	}
	switch {
	case err == nil && before.text != "":
		p.log("the network interface works again")
		*before = hostProblem{}
		p.noteHost("")
	case err == nil:
	case err.Error() != before.text:
		*before = hostProblem{err.Error(), time.Now()}
		problem := "no other host can reach this processor: " + before.text
		p.noteHost(problem)
		p.warn(problem, "local", p.facts.Local)
	case errors.Is(err, sock.ErrReopen) && time.Since(before.since) >= addressLimit:
		err = fmt.Errorf("%w: start this processor again; if its setting bind has the old address, change that", err)
		p.callInLoop(context.Background(), func() { p.loop.fatal = err })
	}
}

func (p *Processor) noteHost(problem string) {
	p.stats.mu.Lock()
	p.stats.host = problem
	p.stats.mu.Unlock()
}
