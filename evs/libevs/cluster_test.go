package libevs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
	"stampede/internal/verify"
)

// site has three hosts, each with a daemon and two programs that use the installed library and
// continue when the daemon is killed. Residents run as long as the test, and their traces are
// checked as with `stampede verify`. Visitors are killed, and records_test.go checks them. All
// of them send.
type site struct {
	*rig.Cluster
	t         *testing.T
	program   string
	dir       string
	residents []*witness
	visitors  [][]*witness // of each host, the last one lives
}

// perSecond is the number of messages that a program sends per second.
const perSecond = "150"

// visitorMessages is more than a visitor sends. Each visitor numbers its messages from a multiple of it.
const visitorMessages = 1_000_000

// Daemons and programs are killed and restarted, and the network is partitioned. All programs
// receive the same messages in the configurations that they share.
func TestClusterOnThreeHosts(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	each(t, func(t *testing.T, b *build) {
		t.Parallel()
		s := newSite(t, b, rig.Lab(t, 3, 1), 300*time.Millisecond)
		s.open()
		s.throughDaemonsDeath(0)
		talk := s.listen(b)
		s.throughDaemonsDeath(1)
		s.throughDaemonsDeath(2)
		s.each((*site).throughVisitorsDeath)
		s.each((*site).throughPartition)
		talk.end()
		s.close()
		talk.judge(s.residents[0])
	}, plain, clang, asan, tsan)
}

func TestClusterOnOneHost(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := newSite(t, plain, nil, time.Second)
	s.open()
	s.each((*site).throughDaemonsDeath)
	s.each((*site).throughVisitorsDeath)
	s.close()
}

// queues returns the settings of a daemon whose clients have queues of this size.
func queues(size int) string {
	return fmt.Sprintf("client-queue = %d\nmax-client-queue = %[1]d\n", size)
}

func newSite(t *testing.T, b *build, l *lab.Lab, detect time.Duration) *site {
	s := &site{t: t, program: b.installed(t, "examples/witness.c"), dir: t.TempDir(), visitors: make([][]*witness, 3)}
	settings := queues(64<<20) + `first-clients = ["witness", "witness"]`
	s.Cluster = rig.New(t, rig.Options{Lab: l, Hosts: 3, Detect: detect, Daemon: settings})
	return s
}

// each calls do for each host.
func (s *site) each(do func(*site, int)) {
	s.t.Helper()
	for i := range s.Hosts {
		do(s, i)
	}
}

// open starts the programs and then the daemons.
func (s *site) open() {
	for i, h := range s.Hosts {
		name := fmt.Sprint("resident", h.ID)
		c, said := commandOn(s.t, h, s.program, "--again", "--rate", perSecond, "--size", "300", "--guarantee", "agreed,safe,fifo,unordered")
		s.residents = append(s.residents, startWitness(s.t, name, s.dir, c, said))
		s.visit(i)
		h.StartDaemon()
	}
	s.all(1, 2, 3)
}

func (s *site) visit(i int) {
	n := len(s.visitors[i])
	name := fmt.Sprintf("visitor%d-%d", s.Hosts[i].ID, n+1)
	c, said := commandOn(s.t, s.Hosts[i], s.program, "--again", "--rate", perSecond, "--size", "1000", "--guarantee", "agreed,safe",
		"--group", "visitors", "--first", fmt.Sprint(1+n*visitorMessages))
	s.visitors[i] = append(s.visitors[i], startWitness(s.t, name, s.dir, c, said))
}

// all waits until the programs at these hosts are in one configuration and receive messages of
// each other.
func (s *site) all(ids ...uint32) {
	s.t.Helper()
	for _, id := range ids {
		s.residents[id-1].among(s.t, 20, ids...)
		s.visitor(int(id-1)).among(s.t, 20, ids...)
	}
}

func (s *site) visitor(i int) *witness { return s.visitors[i][len(s.visitors[i])-1] }

// others returns the ids of all hosts but one.
func (s *site) others(i int) []uint32 {
	return slices.DeleteFunc([]uint32{1, 2, 3}, func(id uint32) bool { return int(id) == s.Hosts[i].ID })
}

func (s *site) throughDaemonsDeath(i int) {
	s.t.Helper()
	testenv.Must(s.t, s.Hosts[i].Daemon.Kill())
	s.Hosts[i].Daemon.Wait(s.t)
	s.all(s.others(i)...)
	s.Hosts[i].StartDaemon()
	s.all(1, 2, 3)
}

func (s *site) throughVisitorsDeath(i int) {
	s.t.Helper()
	s.visitor(i).kill()
	for k := range s.Hosts {
		s.residents[k].more(s.t, 50)
	}
	s.visit(i)
	s.visitor(i).among(s.t, 20, 1, 2, 3)
}

func (s *site) throughPartition(i int) {
	s.t.Helper()
	id := s.Hosts[i].ID
	if err := s.Lab.Cut(s.t.Context(), lab.Between([]int{id}, ints(s.others(i)))...); err != nil {
		s.t.Fatal(err)
	}
	s.all(s.others(i)...)
	s.all(uint32(id))
	if err := s.Lab.Heal(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	s.all(1, 2, 3)
}

func ints(ids []uint32) (all []int) {
	for _, id := range ids {
		all = append(all, int(id))
	}
	return all
}

// close ends the programs and checks their traces.
func (s *site) close() {
	var paths []string
	for i := range s.Hosts {
		s.visitor(i).stop(s.t)
	}
	for i := range s.Hosts {
		s.residents[i].stop(s.t)
		paths = append(paths, s.residents[i].path)
		if lives := s.residents[i].at.lives; lives != 2 {
			s.t.Errorf("host %d: lives: %d; its daemon was killed once", s.Hosts[i].ID, lives)
		}
	}
	report, err := verify.Files(s.t.Context(), paths, verify.Options{})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, v := range report.Violations {
		s.t.Error(v.String())
	}
	s.t.Logf("residents: configurations: %d, messages: %d, deliveries: %d", report.Configurations, report.Messages, report.Deliveries)
	if found := judgeVisitors(slices.Concat(s.visitors...)); len(found) > 0 {
		s.t.Errorf("visitors:\n%s", strings.Join(found[:min(len(found), 20)], "\n"))
	}
}
