package bench

import (
	"context"
	"fmt"
	"strings"
	"time"

	"stampede/bench/cclient"
	"stampede/bench/internal/worker"
	"stampede/evs"
)

// These engines are used through libcpg. All get the same client in C, and the same corosync.conf but for the
// settings in their setup.

func corosyncKnetEngine() *engine {
	return &engine{
		name: "corosync-knet", peer: true, timedUntil: untilDelivered, startPerHost: 4 * time.Second,
		lacks: lackedByExternal, normalize: ignoreVia, describe: describeExternal, client: cclient.CPG,
		hasServer: true, listensAt: &worker.ServerSockets{UDP: []uint16{5405}, Abstract: "@cpg"},
		minDetect: 126 * time.Millisecond, // Corosync retransmits the token after 1/4.2 of it, and refuses less than 30 ms for that
		timeouts: func(s *Scenario) string {
			if s.Detect == 0 {
				return "the default token timeout of corosync.conf"
			}
			return "token timeout " + s.Detect.String()
		},
		withDaemon: func(_ *bench, _ *site, _ *worker.Assignment, conf cclient.Config, client []string) ([]string, error) {
			return cclient.WithCorosync(conf.String(), client...)
		},
	}
}

// corosyncActiveEngine sends on all links at once. In the default mode, a failed link stops Corosync for seconds.
func corosyncActiveEngine() *engine { return corosyncWith("corosync-active", "link_mode: active") }

// corosyncTunedEngine has the settings for a low latency. They give a flood less throughput than the defaults.
func corosyncTunedEngine() *engine {
	return corosyncWith("corosync-tuned", "window_size: 300", "max_messages: 170", "crypto_model: openssl")
}

// corosyncWith returns the engine corosync-knet with further lines in the section totem.
func corosyncWith(name string, totem ...string) *engine {
	e := corosyncKnetEngine()
	e.name = name
	e.setup = strings.ReplaceAll(strings.Join(totem, "+"), " ", "")
	e.withDaemon = func(_ *bench, _ *site, _ *worker.Assignment, conf cclient.Config, client []string) ([]string, error) {
		conf.Totem = totem
		return cclient.WithCorosync(conf.String(), client...)
	}
	return e
}

func corosyncUDPEngine() *engine {
	e := corosyncKnetEngine()
	e.name, e.lacks = "corosync-udp", e.lacks.and("links", hasOneLink)
	e.unencrypted = true
	e.describe = func(s *Scenario) {
		describeExternal(s)
		s.Transport = "multicast"
	}
	e.withDaemon = func(_ *bench, _ *site, a *worker.Assignment, conf cclient.Config, client []string) ([]string, error) {
		conf.Group = a.Multicast.Addr()
		return cclient.WithCorosync(conf.String(), client...)
	}
	return e
}

func stampedeCPGEngine() *engine {
	e := corosyncKnetEngine()
	e.name, e.peer = "stampede-cpg", false
	e.minDetect = minDetect
	e.prepare = func(ctx context.Context, b *bench) (err error) {
		if b.libcpg == "" {
			b.libcpg, err = cclient.BuildLibcpg(ctx)
		}
		return err
	}
	e.withDaemon = func(b *bench, where *site, a *worker.Assignment, conf cclient.Config, client []string) ([]string, error) {
		program, err := where.file(a.Host, b.Worker[0])
		if err != nil {
			return nil, err
		}
		library, err := where.file(a.Host, b.libcpg)
		// Host 1 must remain the sequencer until the fault.
		fixed := fmt.Sprint("STAMPEDE_FIXED_SEQUENCER=", a.Plan.Protocol.MoveSequencer == evs.SwitchOff)
		return append([]string{"env", fixed}, cclient.WithStampede(program, library, conf.String(), client...)...), err
	}
	return e
}

// corosyncConf returns the configuration that all hosts share.
func corosyncConf(s *Scenario, all []worker.Assignment) cclient.Config {
	conf := cclient.Config{Cluster: all[0].Cluster, Links: furtherAddresses(all), Encrypt: s.sealed(), Token: s.Detect}
	for _, a := range all {
		conf.Hosts = append(conf.Hosts, a.Bind.Addr())
	}
	return conf
}
