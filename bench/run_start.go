package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"

	"stampede/bench/cclient"
	"stampede/bench/internal/worker"
	"stampede/evs"
	"stampede/internal/lab"
	"stampede/internal/remote/hosts"
)

// startWorker starts a worker on this machine.
func startWorker(name string, at hosts.Launcher, s *Scenario, command []string) (*hosts.Process, error) {
	cmd := at.Command(command[0], command[1:]...)
	if !s.engine().service || s.Rate > 0 { // floods of a service come from many goroutines
		hosts.ShareCores(cmd, s.Hosts)
	}
	return hosts.Start(name, cmd)
}

// checkSocketsAreFree returns an error if any host already runs a server at the engine's sockets. All hosts are checked
// before the first server starts, because that would send to the others at once.
func (b *bench) checkSocketsAreFree(ctx context.Context, s *Scenario, assignments []worker.Assignment, where *site) error {
	sockets := s.engine().listensAt
	if sockets == nil {
		return nil
	}
	c := newCluster(s, b.progress)
	defer c.stop()
	for _, a := range assignments[:s.Hosts] {
		p, err := b.startOn(where, a.Host, where.name(a.Host), s, b.worker(where))
		if err != nil {
			return err
		}
		c.add(a.Host, false, p)
		a.MustBeFree = sockets
		if err := p.Send(worker.Order{Assignment: &a}); err != nil {
			return err
		}
	}
	return c.ready(ctx)
}

// startAll starts the workers of all hosts and waits until they are ready: daemons
// first, if there are any.
func (b *bench) startAll(ctx context.Context, c *cluster, assignments []worker.Assignment, where *site) error {
	daemon := vias.of(c.scenario.Via).daemon()
	for _, isDaemon := range []bool{true, false} {
		if isDaemon && !daemon {
			continue
		}
		for _, a := range assignments {
			if isDaemon && a.IsStranger() {
				continue
			}
			if a.IsStranger() && a.Plan.Gateway { // Until the replicas are ready, another program may have their ports.
				if err := c.ready(ctx); err != nil {
					return err
				}
			}
			a.Daemon = isDaemon
			if c.scenario.sealed() && !a.IsStranger() {
				if err := b.giveKeys(c.scenario, &a, where); err != nil {
					return err
				}
			}
			for process := range c.scenario.processes(&a) {
				command, input, err := b.command(c.scenario, &a, process, assignments, where)
				if err != nil {
					return err
				}
				name := where.name(a.Host)
				if isDaemon {
					name += ", daemon"
				}
				p, err := b.startOn(where, a.Host, name, c.scenario, command)
				if err != nil {
					return err
				}
				c.add(a.Host, isDaemon, p)
				if _, err := p.Write(input); err != nil {
					return err
				}
			}
		}
		if err := c.ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startOn starts a worker on its host.
func (b *bench) startOn(where *site, host int, name string, s *Scenario, command []string) (*hosts.Process, error) {
	if where.machines != nil {
		return where.machines[host-1].Start(name, command...)
	}
	return b.start(name, where.launcher(host), s, command)
}

// giveKeys tells a worker where its host has the keys.
func (b *bench) giveKeys(s *Scenario, a *worker.Assignment, where *site) (err error) {
	a.KeyFile, err = where.file(a.Host, b.keys[0])
	if err == nil && s.changesKey() {
		a.NewKey, err = where.file(a.Host, b.keys[1])
	}
	return err
}

// worker returns the command of this program's workers. On other machines, their agent has the program.
func (b *bench) worker(where *site) []string {
	command := slices.Clone(b.Worker)
	if where.machines != nil {
		command[0] = hosts.Self
	}
	return command
}

// processes returns the number of workers that have an assignment. Only in C is each handle a process of its own.
func (s *Scenario) processes(a *worker.Assignment) int {
	if a.Daemon || a.IsStranger() || !s.isInC() {
		return 1
	}
	return s.clients() * s.handles()
}

// isInC reports whether the programs that send and receive are written in C.
func (s *Scenario) isInC() bool {
	library, _ := s.library()
	return library != "" && library != consensus
}

// command returns the command of one of the processes of a host, and what it reads first. Clients in C (client.c) have their assignment in
// the command, and read what messages are filled with.
func (b *bench) command(s *Scenario, a *worker.Assignment, process int, all []worker.Assignment, where *site) (command []string, input []byte, err error) {
	library, _ := s.library()
	isOwn := a.Daemon || a.IsStranger() || library == ""
	if isOwn {
		command = b.worker(where)
	} else {
		program, err := where.file(a.Host, b.programs[library])
		if err != nil {
			return nil, nil, err
		}
		command = []string{program}
	}
	if isOwn || library == consensus {
		input, err = json.Marshal(worker.Order{Assignment: a})
		return command, input, err
	}
	extended, ring := 1, ""
	switch vias.of(s.Via) {
	case viaLibevsEach:
		extended = 0
	case viaLibevsRing:
		extended, ring = 0, "1"
	}
	contents := worker.NewContents(s.largest(), a.Plan.Filler, a.Plan.Compress)
	guarantee := int(a.Plan.Guarantee - evs.Unordered)
	numbers := []int{
		a.Host, s.Hosts, s.Senders, s.clients(), s.Size, guarantee, extended, contents.Period(),
		s.groups(), s.handles(), process % s.handles(),
	}
	for _, m := range a.Plan.Mix {
		numbers = append(numbers, m.Bytes, m.Weight)
	}
	for _, n := range numbers {
		command = append(command, strconv.Itoa(n))
	}
	if library == cclient.EVS {
		command = append([]string{"env", "STAMPEDE_SOCKET=" + a.Socket, "LIBEVS_RING=" + ring}, command...)
	} else {
		command, err = s.engine().withDaemon(b, where, a, corosyncConf(s, all), command)
	}
	return command, contents.Bytes, err
}

// assign gives each host of a run its addresses. Strangers come last.
func assign(s *Scenario, where *site) ([]worker.Assignment, error) {
	// Two runs on one machine do not hear each other: their names differ, and as a
	// rule their multicast groups.
	chance, group := rand.Uint64(), lab.RandomGroup(s.IP)
	common := worker.Assignment{Plan: s.compile(), Cluster: fmt.Sprintf("bench-%016x", chance)}
	own, groupPort, devices, err := where.addresses(s)
	if err != nil {
		return nil, err
	}
	if s.multicast() {
		common.Multicast = netip.AddrPortFrom(group, groupPort)
	}
	if !s.multicast() || s.engine().peer {
		common.Peers = own
	}
	if s.hasGateway() {
		common.Replicas = own[:s.Hosts]
	}
	all := make([]worker.Assignment, len(own))
	for i := range all {
		all[i] = common
		all[i].Host, all[i].Bind = i+1, own[i]
		if s.multicast() {
			all[i].Interface = devices[i]
		}
		if vias.of(s.Via).daemon() { // an abstract socket leaves no file behind
			all[i].Socket = fmt.Sprintf("@%s-%d", common.Cluster, i+1)
		}
	}
	where.addLinks(s, all)
	switch forgeries.of(s.Forged) {
	case toMember:
		all[s.Hosts].Target = own[0]
	case toStranger:
		all[s.Hosts].Target = own[s.Hosts+1]
	}
	return all, nil
}
