package replica

import (
	"errors"
	"net"
	"sync"
	"time"

	"stampede/internal/replication/port"
)

// refuse counts and logs why the connection is refused, and returns that error.
func (c *connection) refuse(why error) error {
	c.r.server.refused.Add(1)
	key := refusal{host: c.host()}
	address := "unknown"
	if a := c.conn.RemoteAddr(); a != nil {
		address = a.String()
	}
	if e, ok := errors.AsType[*port.Error](why); ok {
		key.code = e.Code
	}
	if c.r.server.refusals.admit(key) {
		c.r.log.Warn("a client was refused; similar refusals are only counted for a minute",
			"client", address, "why", why)
	}
	return why
}

// refusalLog limits the log lines about refused clients, which try again many times a second.
type refusalLog struct {
	mu     sync.Mutex
	since  time.Time        // start of the present minute
	logged map[refusal]bool // refusals that were logged in it
}

// refusal is what similar refusals have in common.
type refusal struct {
	host string
	code port.Code // 0 for a failed handshake
}

const maxRefusalsPerMinute = 32

// admit reports whether to log a refusal.
func (l *refusalLog) admit(r refusal) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) >= time.Minute {
		l.since, l.logged = time.Now(), map[refusal]bool{}
	}
	if l.logged[r] || len(l.logged) == maxRefusalsPerMinute {
		return false
	}
	l.logged[r] = true
	return true
}

// host returns the client's IP address, or "" if the connection has none.
func (c *connection) host() (host string) {
	if a := c.conn.RemoteAddr(); a != nil {
		host, _, _ = net.SplitHostPort(a.String())
	}
	return host
}
