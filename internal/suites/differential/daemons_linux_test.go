package differential

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// daemons is a cluster of real daemons on the hosts of a lab.
type daemons struct {
	*rig.Cluster
	t      *testing.T
	token  time.Duration
	probe  string // path of the program of testdata/probe.c
	serial int    // number of files that were written
	hosts  map[int]*daemon
	part   [maxHosts + 1]int
}

type daemon struct {
	probe   *exec.Cmd
	in      io.Writer
	out     *bufio.Reader
	serial  int   // serial number of the file that the daemon must have read
	muted   bool  // whether its device has stopped polling
	rings   int   // number of rings that it had entered when it last settled
	members []int // members when it last settled; nil before the first time
}

// disturbance is the panic of a play that did not go as its story says.
type disturbance string

// catchDisturbance ends the panic of a disturbance, and stores it. It must be deferred.
func catchDisturbance(why *disturbance) {
	switch cause := recover().(type) {
	case nil:
	case disturbance:
		*why = cause
	default:
		panic(cause)
	}
}

// playOnStampede plays a story once: a hang, a failed call or a ring without a cause is a fault. The failure timeout
// outlasts the pauses of a busy machine.
func playOnStampede(t *testing.T, probe string, layer rig.Layer, s story) story {
	played, problem := tryOnDaemons(t, probe, layer, 3*time.Second, s)
	if problem != "" {
		t.Fatalf("on Stampede, %s:\n%v", problem, s)
	}
	return played
}

// playOnCorosync plays a story until no disturbance interferes, each time with a longer failure timeout. Corosync
// only supplies the expected answers.
func playOnCorosync(t *testing.T, probe string, layer rig.Layer, s story) story {
	const tries = 7
	for try, token := 1, 1500*time.Millisecond; try <= tries; try, token = try+1, token*3/2 {
		played, problem := tryOnDaemons(t, probe, layer, token, s)
		if problem == "" {
			return played
		}
		testenv.LogFailedTry(t, try, tries, "on Corosync, "+problem)
	}
	t.Fatalf("no play went as the story says:\n%v", s)
	return s
}

func tryOnDaemons(t *testing.T, probe string, layer rig.Layer, token time.Duration, s story) (_ story, why disturbance) {
	hosts := 1
	for _, step := range s.steps {
		if h, ok := strings.CutPrefix(step.text, "start "); ok {
			hosts = max(hosts, int(h[0]-'0'))
		}
	}
	c := rig.New(t, rig.Options{Lab: rig.Lab(t, hosts, 1), Layer: layer})
	avoidARP(t, c.Lab)
	d := &daemons{Cluster: c, t: t, probe: probe, token: token, hosts: map[int]*daemon{}}
	defer func() {
		for h := range d.hosts {
			d.stop(h, true)
		}
	}()
	defer catchDisturbance(&why)
	return play(d, s), ""
}

// avoidARP gives each host permanent entries for its neighbours. Otherwise the kernel keeps datagrams during a
// partition, and sends them up to a second after its end. Corosync answers such old datagrams with another ring.
func avoidARP(t *testing.T, l *lab.Lab) {
	var script string
	for _, h := range l.Hosts {
		var card *net.Interface
		var err error
		testenv.Must(t, h.Enter(func() { card, err = net.InterfaceByName(lab.Interface) }))
		testenv.Must(t, err)
		script += fmt.Sprintf("neighbour replace %v lladdr %v dev %s\n", h.IPv4, card.HardwareAddr, card.Name)
	}
	for _, h := range l.Hosts {
		ip := h.Command(t.Context(), "ip", "-batch", "-")
		ip.Stdin = strings.NewReader(script)
		testenv.Must(t, ip.Run())
	}
}

func (d *daemons) write(words []string) {
	d.serial++
	d.Configure(conf(words, d.serial, d.token))
}

// start lets a daemon meet the others when it has settled alone. Otherwise chance would decide whether they get
// Corosync's first report of votes before or after they send their own.
func (d *daemons) start(host int) {
	alone := d.part
	alone[host] = maxHosts - 1
	defer d.divide(d.part)
	d.divide(alone)
	d.Hosts[host-1].StartDaemon()
	h := &daemon{serial: d.serial, probe: d.Hosts[host-1].Command(d.probe)}
	h.in, h.out = testenv.Pipes(d.t, h.probe)
	d.hosts[host] = h
	d.settle([][]int{{host}})
}

func (d *daemons) stop(host int, kill bool) {
	h := d.hosts[host]
	delete(d.hosts, host)
	h.probe.Process.Kill()
	h.probe.Wait()
	machine := d.Hosts[host-1]
	if !kill {
		machine.Daemon.Stop(d.t, syscall.SIGTERM)
	}
	machine.PowerOff() // the next daemon finds no state of this one
	machine.Boot()
}

// ask sends a line to the probe of a host, and returns the answer.
func (d *daemons) ask(host int, line string) string {
	fmt.Fprintln(d.hosts[host].in, line)
	answer, err := d.hosts[host].out.ReadString('\n')
	if err != nil || strings.Contains(answer, "error") {
		panic(disturbance(fmt.Sprintf("the probe of host %d has ended at %q: %s", host, line, answer)))
	}
	return answer
}

func (d *daemons) command(verb string, host int, numbers ...int) bool {
	var line string
	switch h := d.hosts[host]; verb {
	case "expect":
		line = fmt.Sprint("corosync-quorumtool -e ", numbers[0])
	case "votes":
		line = fmt.Sprintf("corosync-quorumtool -n %d -v %d", numbers[0], numbers[1])
	case "cancel":
		line = "corosync-cmapctl -s quorum.cancel_wait_for_all u8 1"
	case "reload":
		line = "corosync-cfgtool -R"
		for _, other := range h.members {
			d.hosts[other].serial = d.serial
		}
	case "arbiter":
		d.ask(host, fmt.Sprint("arbiter ", numbers[0]))
		return true
	default:
		h.muted = verb == "mute" || verb == "master" && h.muted
		d.ask(host, verb)
		return true
	}
	return d.Hosts[host-1].Command(strings.Fields(line)...).Run() == nil
}

func (d *daemons) divide(part [maxHosts + 1]int) {
	d.part = part
	groups := make([][]int, maxHosts)
	for i := range d.Hosts {
		groups[part[i+1]] = append(groups[part[i+1]], i+1)
	}
	testenv.Must(d.t, d.Lab.Cut(d.t.Context(), lab.Between(groups...)...))
}

// status returns what a host shows, and how many rings it has entered. It returns false until the host has the given
// members, and the last step has had its effect there.
func (d *daemons) status(host int, members []int) (s status, rings int, ready bool) {
	var serial int
	in := strings.NewReader(d.ask(host, "status"))
	fmt.Fscan(in, &rings, &serial, &s.quorate, &s.expected, &s.highest, &s.total, &s.needed, &s.flags, &s.deviceVotes)
	for m := (member{}); ; s.members = append(s.members, m) {
		if _, err := fmt.Fscan(in, &m.id, &m.votes, &m.flags); err != nil {
			break
		}
	}
	slices.SortFunc(s.members, func(a, b member) int { return a.id - b.id })
	h := d.hosts[host]
	return s, rings, serial == h.serial && !(h.muted && s.flags&deviceAlive != 0) &&
		slices.EqualFunc(s.members, members, func(m member, id int) bool { return m.id == id })
}

func (d *daemons) settle(parts [][]int) map[int]status {
	answers := map[int]status{}
	for _, part := range parts {
		for last := ""; ; {
			for _, h := range part {
				answers[h] = d.await(h, part)
			}
			now := fmt.Sprint(answers)
			if now == last {
				break
			}
			last = now
			for _, h := range slices.Concat(part, part) { // the second round delivers the first one everywhere
				d.ask(h, "flush")
			}
		}
	}
	return answers
}

// await returns the status of a host as soon as it has the members, and checks that no other ring came between.
func (d *daemons) await(host int, members []int) (s status) {
	var rings int
	if err := rig.Poll(time.Minute, func() error {
		var ready bool
		if s, rings, ready = d.status(host, members); !ready {
			return fmt.Errorf("host %d does not settle with %v: %v", host, members, s)
		}
		return nil
	}); err != nil {
		panic(disturbance(err.Error()))
	}
	h := d.hosts[host]
	if !slices.Equal(h.members, members) {
		h.rings++
	}
	if h.members != nil && rings != h.rings {
		panic(disturbance(fmt.Sprintf("host %d has had other rings between %v and %v", host, h.members, members)))
	}
	h.rings, h.members = rings, members
	return s
}
