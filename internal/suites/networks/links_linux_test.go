package networks

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"stampede/evs"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// checkLinks compares what stampede links says on each host with the paths that work. links are those in the settings.
// If the hosts are not together, a working path may be missing, because only members are shown.
func (c *cluster) checkLinks(links []int, works map[path]bool, together bool) error {
	for host := 1; host <= hosts; host++ {
		text, err := c.ask(host, rig.Program(c.t), "links", "--json")
		if err != nil {
			return err
		}
		var shown struct{ Links []evs.LinkState }
		if err := json.Unmarshal([]byte(text), &shown); err != nil {
			return err
		}
		if len(shown.Links) != len(links) {
			return fmt.Errorf("host %d shows %d links, not %d: %s", host, len(shown.Links), len(links), text)
		}
		for i, link := range links {
			k := &shown.Links[i]
			if k.Address.IsValid() && k.Address.Addr() != c.address(host, link) {
				err = errors.Join(err, fmt.Errorf("link %d of host %d has the address %v", link, host, k.Address))
			}
			if len(links) > 1 { // a single link lists no members
				err = errors.Join(err, c.checkMembers(k, host, link, works, together))
			}
		}
		if err != nil {
			return fmt.Errorf("%w\n%s", err, strings.Join(strings.Fields(text), " "))
		}
	}
	return nil
}

func (c *cluster) checkMembers(k *evs.LinkState, host, link int, works map[path]bool, together bool) (err error) {
	broken := false
	for _, p := range paths(link) {
		if p.from != host {
			continue
		}
		var m evs.LinkMember
		if i := slices.IndexFunc(k.Members, func(m evs.LinkMember) bool { return int(m.ID) == p.to }); i >= 0 {
			m = k.Members[i]
		}
		switch shown := m.Arrives && m.Reaches; {
		case m.Address.IsValid() && m.Address.Addr() != c.address(p.to, link):
			err = errors.Join(err, fmt.Errorf("%v leads to %v", p, m.Address))
		case shown && !works[p]:
			err = errors.Join(err, fmt.Errorf("%v is cut, but shown as working", p))
		case !shown && works[p] && together:
			err = errors.Join(err, fmt.Errorf("%v works, but is shown as failed", p))
		}
		broken = broken || !works[p]
	}
	// A card that is down or unplugged is rightly reported, also if the kernel routes its address by the other card.
	if together && broken != (k.Trouble != "") && (broken || !c.isDown(host, k.Interface)) {
		err = errors.Join(err, fmt.Errorf("link %d of host %d is broken: %v, but its trouble is %q", link, host, broken, k.Trouble))
	}
	return err
}

func (c *cluster) isDown(host int, card string) (down bool) {
	testenv.Must(c.t, c.lab.Hosts[host-1].Enter(func() {
		ifi, err := net.InterfaceByName(card)
		down = err == nil && ifi.Flags&net.FlagRunning == 0
	}))
	return down
}

// checkSharing checks that the log, stampede links, check and config check say that the links fail together, if and
// only if they leave by the same card or gateway.
func (c *cluster) checkSharing() error {
	for host := 1; host <= hosts; host++ {
		texts, file := []string{c.log(host)}, c.Hosts[host-1].Settings
		for _, verb := range [][]string{{"links", "--json"}, {"check", c.flags[0], file}, {"config", "check", c.flags[0], file}} {
			text, err := c.ask(host, append([]string{"sh", "-c", `"$0" "$@" 2>&1`, rig.Program(c.t)}, verb...)...)
			if err != nil {
				return err
			}
			texts = append(texts, text)
		}
		for _, text := range texts {
			if said := strings.Contains(text, "fail together"); said != c.shared {
				return fmt.Errorf("the links of host %d fail together: %v, but it says: %s", host, c.shared, text)
			}
		}
	}
	return nil
}
