package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/daemon/conf"
)

// liveKeys take effect with a reload. All other keys need a restart.
var liveKeys = []string{"expect", "detect", "fixed-window", "daemon.allow-users", "daemon.allow-groups", "daemon.replica-users", "daemon.replica-groups",
	"daemon.hold-users", "daemon.hold-groups", "daemon.admin-users", "daemon.admin-groups", "daemon.max-clients", "daemon.max-user-clients",
	"daemon.client-memory", "daemon.client-queue", "daemon.max-client-queue", "daemon.raise-guarantees", "daemon.log-level"}

// linkKeys take effect with a reload, too, unless a key in linksDependOn waits for a restart.
var (
	linkKeys      = []string{"bind", "interface", "multicast", "peers"}
	linksDependOn = []string{"transport", "IP version", "id", "cluster", "key", "insecure", "socket"}
)

// vitalKeys bear on quorum or security. A reload of corosync.conf that changes one fails, instead of applying the rest.
var vitalKeys = []string{"cluster", "id", "insecure", "IP version", "totem.block_unlisted_ips", "quorum.provider"}

// startValues returns the settings that only the start of a daemon applies, by key.
func startValues(e *conf.Settings) map[string]string {
	values := map[string]string{}
	for _, key := range conf.Keys() {
		if !slices.Contains(liveKeys, key) {
			values[key] = e.Text(key)
		}
	}
	c, _ := e.Config() // Check has reported its errors
	c, _ = c.Resolve()
	values["transport"] = fmt.Sprint("multicast ", c.Multicast.IsValid())
	values["IP version"] = fmt.Sprint("IPv6 ", c.Bind.Addr().Unmap().Is6())
	if f := e.Corosync; f != nil {
		maps.Copy(values, f.StartValues())
	}
	return values
}

// awaitingRestart returns the keys in which e differs from the startValues of a running daemon, sorted.
func awaitingRestart(e *conf.Settings, running map[string]string) (keys []string) {
	for key, value := range startValues(e) {
		if before, known := running[key]; known && before != value {
			keys = append(keys, key)
		}
	}
	if canChangeLinks(e, keys) {
		keys = slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(linkKeys, key) })
	}
	slices.Sort(keys)
	return keys
}

// canChangeLinks reports whether a reload applies the linkKeys of e, while the keys in restart wait for a restart.
func canChangeLinks(e *conf.Settings, restart []string) bool {
	return runtime.GOOS == "linux" && e.Processor.Socket.Kind != evs.SocketPortable &&
		!slices.ContainsFunc(restart, func(key string) bool { return slices.Contains(linksDependOn, key) })
}

// askForRestart is awaitingRestart for the daemon at the socket of e. It returns nothing if none answers.
func askForRestart(ctx context.Context, e *conf.Settings) []string {
	// A connection to stampede.socket would start a daemon. One that runs has an abstract socket as its lock.
	if sockets, err := os.ReadFile("/proc/net/unix"); err == nil && !bytes.Contains(sockets, []byte(" @stampede/")) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	var running map[string]string
	if (&remote{socket: e.Daemon.Socket}).query(ctx, "start-values", &running) != nil {
		return nil
	}
	return awaitingRestart(e, running)
}

// reload reads the settings again. It returns the keys that have changed since the start
// and need a restart. If the settings are wrong, nothing changes.
func (s *service) reload() (p daemon.Policy, restart []string, err error) {
	defer func() { s.notifySystemd(s.serving(restart, err)) }()
	e, err := s.load()
	if err != nil {
		return p, nil, fmt.Errorf("settings: %w", err)
	}
	restart = awaitingRestart(e, startValues(s.start))
	vital := slices.DeleteFunc(slices.Clone(restart), func(key string) bool { return !slices.Contains(vitalKeys, key) })
	if e.Corosync != nil && len(vital) > 0 {
		return p, restart, fmt.Errorf("%s: a reload cannot change %s: undo that, or restart the daemon", e.Corosync.Path, strings.Join(vital, ", "))
	}
	p = policyOf(&e.Daemon)
	p.FixedWindow = &e.FixedWindow
	p.LogLevel = &e.Daemon.LogLevel
	p.FailureTimeout, p.Secret = cmp.Or(e.Processor.FailureTimeout, evs.DefaultFailureTimeout), e.Processor.Secret
	if e.Processor.ID == s.start.Processor.ID { // otherwise the list is that for the next start
		p.Expect = &e.Processor.Expect
	}
	if c, err := e.Config(); err == nil && canChangeLinks(e, restart) {
		p.Links = &c
	}
	if f := e.Corosync; f != nil {
		for _, w := range f.Warnings {
			if !slices.Contains(s.start.Corosync.Warnings, w) {
				s.logger.Warn(w)
			}
		}
		p.Corosync, p.UnusedLinks = corosyncSettings(f), f.UnusedLinks
		if len(restart) > 0 {
			s.logger.Warn("some changes take effect only when the daemon is restarted", "keys", restart)
		}
	}
	return p, restart, nil
}
