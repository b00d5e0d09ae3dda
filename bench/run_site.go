package bench

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"

	"stampede/bench/internal/worker"
	"stampede/internal/lab"
	"stampede/internal/remote/fleet"
	"stampede/internal/remote/hosts"
)

// site is where the hosts of a run are: in a lab, or on machines of their own. The zero site is the
// loopback interface.
type site struct {
	lab      *lab.Lab
	machines []*fleet.Machine
	ports    reservation // of the current try on the loopback interface
}

// The UDP ports of hosts that have addresses of their own.
const (
	networkPort   = 7400
	multicastPort = networkPort + 1
)

// addresses returns the address of each host, the port for multicast, and the hosts' interfaces, which
// are "" on the loopback interface.
func (x *site) addresses(s *Scenario) (own []netip.AddrPort, group uint16, devices []string, err error) {
	n := s.Hosts + s.strangers()
	devices = make([]string, n)
	switch {
	case x.lab != nil:
		own, err = x.lab.Addresses(s.IP)
		for i := range devices {
			devices[i] = lab.Interface
		}
	case x.machines != nil:
		for i, m := range x.machines[:n] {
			own, devices[i] = append(own, netip.AddrPortFrom(m.Address[s.IP], networkPort)), m.Interface
		}
	default:
		if own, err = x.ports.reserve(s.IP, n+1); err == nil {
			return own[:n], own[n].Port(), devices, nil
		}
	}
	if err != nil {
		return nil, 0, nil, err
	}
	return own[:n], own[0].Port() + 1, devices, nil
}

// name returns the name of a host, from 1, for errors.
func (x *site) name(host int) string {
	if x.machines != nil {
		return fmt.Sprintf("host %d (%s)", host, x.machines[host-1].Name)
	}
	return fmt.Sprint("host ", host)
}

// clocks returns by how many ns the clock of each machine is ahead of this one's. uncertainty, which is called after
// the run, returns the largest error of a time between two machines that use these offsets. It includes their drift.
func (x *site) clocks(hosts int) (offsets []int64, uncertainty func() int64) {
	offsets, limits := make([]int64, hosts), make([]int64, max(2, hosts))
	for i, m := range x.machines {
		offsets[i], limits[i] = m.ClockOffset()
	}
	return offsets, func() int64 {
		for i, m := range x.machines {
			offset, limit := m.ClockOffset()
			limits[i] = max(limits[i], limit+max(offset-offsets[i], offsets[i]-offset))
		}
		slices.Sort(limits)
		return limits[len(limits)-1] + limits[len(limits)-2]
	}
}

// file returns the path on a host of a file of this machine's.
func (x *site) file(host int, path string) (there string, err error) {
	if x.machines != nil {
		return x.machines[host-1].File(path)
	}
	return path, nil
}

// directories gives each host an empty directory for its data, below parent or else among its temporary files.
// remove removes them.
func (x *site) directories(parent string, all []worker.Assignment) (remove func(), err error) {
	remove = func() {
		for i := range all {
			switch {
			case all[i].Directory == "":
			case x.machines != nil:
				x.machines[i].Output("rm", "-r", all[i].Directory)
			default:
				os.RemoveAll(all[i].Directory)
			}
		}
	}
	const prefix = "stampede-bench-"
	for i := range all {
		if x.machines == nil {
			all[i].Directory, err = os.MkdirTemp(parent, prefix)
		} else {
			all[i].Directory, err = x.machines[i].Directory(parent, prefix)
		}
		if err != nil {
			return remove, fmt.Errorf("%s has no directory for its data: %w; choose one with --dir", x.name(i+1), err)
		}
	}
	return remove, nil
}

// launcher returns how a process gets to a host that is on this machine.
func (x *site) launcher(host int) hosts.Launcher {
	if x.lab != nil {
		return x.lab.Hosts[host-1].Launcher()
	}
	return nil
}

// readCPUs returns a reading of each machine.
func (x *site) readCPUs() []cpuReading {
	if x.machines == nil {
		return []cpuReading{readCPUs()}
	}
	readings := make([]cpuReading, len(x.machines))
	var each sync.WaitGroup
	for i, m := range x.machines {
		each.Go(func() { readings[i] = readRemoteCPUs(m) })
	}
	each.Wait()
	return readings
}

// lost returns an error if the connection to a machine has ended.
func (x *site) lost() error {
	var all []error
	for _, m := range x.machines {
		all = append(all, m.Err())
	}
	return errors.Join(all...)
}
