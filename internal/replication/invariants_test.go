package replication

import (
	"fmt"
	"strings"
	"testing"
)

// soleVoter returns a replica that has founded a service, and has committed and applied a command.
func soleVoter() *Core {
	c := New(1, Config{Self: 1, Life: 1, Founders: []uint32{1}, Memory: true})
	c.Regular(1, ConfigID{Epoch: 1}, []uint32{1})
	c.Submit(1, Batch{}.Append([]byte("a")))
	var o Output
	for c.Take(&o); len(o.Messages) > 0; c.Take(&o) {
		for _, m := range o.Messages {
			c.Deliver(1, 1, m.Guarantee == Agreed, append(m.Head, m.Body...))
		}
	}
	c.Applied(1, c.ledger.Committed, Digest{})
	return c
}

// fallBehind gives a sole voter an uncommitted entry of a later epoch, and lets it catch up from so many entries after
// the committed ones.
func fallBehind(c *Core, verified int) {
	c.ledger.log.append(Entry{Epoch: c.exchange.number + 1, Kind: Open})
	c.epoch.follows = false
	c.epoch.verified = c.ledger.Committed + uint64(verified)
}

func TestBrokenInvariantsAreNamed(t *testing.T) {
	for rule, damage := range map[string]func(*Core){
		"a committed entry is never replaced": func(c *Core) {
			c.ledger.log.cut(1)
			c.ledger.log.append(Entry{Epoch: c.exchange.number + 1, Kind: Open})
		},
		"what is committed stays committed":         func(c *Core) { c.ledger.Committed-- },
		"nothing is applied before it is committed": func(c *Core) { c.Applied(1, c.ledger.Committed+1, Digest{}) },
		"a promise is never taken back":             func(c *Core) { c.ledger.Promised-- },
		"Durable names only what is on disk":        func(c *Core) { c.epoch.reported++ },
		"has all entries that were delivered":       func(c *Core) { c.epoch.next++ },
		"every committed entry is verified":         func(c *Core) { fallBehind(c, -1) },
		"has verified its whole log":                func(c *Core) { fallBehind(c, 0) },
		"after the base is of the open epoch":       func(c *Core) { fallBehind(c, 1) },
		"the log has every verified entry":          func(c *Core) { fallBehind(c, 2) },
		"is that of the base": func(c *Core) {
			fallBehind(c, 1)
			c.exchange.base.last.index = c.epoch.verified
		},
		"is newer than the base": func(c *Core) {
			fallBehind(c, 1)
			c.exchange.base.last.index = c.epoch.verified + 1
		},
	} {
		t.Run(rule, func(t *testing.T) {
			c := soleVoter()
			c.assertInvariants()
			damage(c)
			defer func() {
				if text := fmt.Sprint(recover()); !strings.Contains(text, rule) {
					t.Errorf("the check says: %s", text)
				}
			}()
			c.assertInvariants()
		})
	}
}
