package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"stampede/internal/keyfile"
)

// keys changes the key of the daemons again and again, as stampede keys does it, and measures
// how long nothing is delivered in each step. For comparison it measures a while without a
// change, too.
func (m *measurement) keys(ctx context.Context) error {
	m.o.Daemon = true
	steps := []string{"add the new key", "use it", "drop the old one", "nothing"}
	windows := make([][]window, len(steps))
	all, err := m.on(ctx, m.o, func(c *cluster) error {
		if err := c.startAndSettle(ctx); err != nil {
			return err
		}
		keys, err := keyfile.Read(c.key)
		if err != nil {
			return err
		}
		old := keys[0].ID().String()
		for n := range m.o.Times {
			fmt.Fprintf(c.o.Out, "%d of %d: change the key\n", n+1, m.o.Times)
			path := filepath.Join(m.dir, fmt.Sprint("key", n))
			id, err := keyfile.Create(path)
			if err != nil {
				return err
			}
			for i, step := range []func() error{
				func() error { return c.addKey(path) },
				func() error { return c.command(c.hosts[1], "keys", "use", id.String()) },
				func() error { return c.dropKey(old, path) },
				func() error { return c.wait(ctx, time.Now().Add(200*time.Millisecond)) },
			} {
				w := window{from: wallClock()}
				if err := step(); err != nil {
					return err
				}
				w.to = wallClock()
				windows[i] = append(windows[i], w)
			}
			old = id.String()
		}
		return nil
	})
	if all == nil {
		return err
	}
	m.table.Row("step", "processors", "messages/s of each", "times", "longest silence")
	for i, step := range steps {
		var s durations
		for _, w := range windows[i] {
			s.add(silences(all, w))
		}
		m.table.Row(step, m.o.Hosts, m.o.Rate, len(s), s)
	}
	return errors.Join(err, sameConfiguration(all, slices.Concat(windows...)))
}

// addKey adds a key at all daemons.
func (c *cluster) addKey(path string) error {
	for _, h := range c.hosts[1:] {
		if err := c.command(h, "keys", "add", path); err != nil {
			return err
		}
	}
	return nil
}

// dropKey drops a key at all daemons. They refuse that while it is in their key file, so next replaces that file first.
func (c *cluster) dropKey(id, next string) error {
	if err := os.Rename(next, c.key); err != nil {
		return err
	}
	return c.command(c.hosts[1], "keys", "drop", id)
}

// command runs a verb on the daemon of a host.
func (c *cluster) command(h *host, arg ...string) error {
	cmd := h.labHost.Launcher().Command(c.o.Program, append(arg, "--socket", daemonSocket)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return failure{fmt.Errorf("host %d: %w: %s", h.id, err, out)}
	}
	return nil
}

// sameConfiguration returns an error if some host changed its configuration in one of the
// windows.
func sameConfiguration(all []history, windows []window) error {
	for i := range all {
		for _, l := range all[i].lives {
			for _, c := range l.changes {
				for _, w := range windows {
					if w.from <= c.at && c.at <= w.to {
						return failure{fmt.Errorf("host %d changed its configuration while the key changed", all[i].host)}
					}
				}
			}
		}
	}
	return nil
}
