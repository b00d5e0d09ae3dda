package compat

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// tallyService is three voters of testdata/tally, a replica that does not vote, and released clients in Go and Python,
// which end at the first result or event that is lost, repeated or wrong.
type tallyService struct {
	t       *testing.T
	older   string
	voters  []*serviceHost
	other   *serviceHost
	clients []*rig.Process
}

func (r *release) startTally(t *testing.T, older string) *tallyService {
	testenv.NeedCommand(t, "python3")
	// The timeout is long, because a replica that is excluded during StopAll would never end.
	all := newServiceHosts(t, 4, "replica", "-voters", "1,2,3", "-detect", "20s")
	s := &tallyService{t: t, older: older, voters: all[:3], other: all[3]}
	for _, h := range all {
		h.start(t, older)
	}
	ports := strings.Join([]string{all[0].address, all[1].address, all[2].address}, ",")
	s.clients = []*rig.Process{
		start(t, older, "count", ports, "go"),
		start(t, python(r.dir, "testdata/tally/count.py", ports, "py")...),
	}
	awaitCounts(t, s.clients...)
	return s
}

// replace restarts a replica with another program, and waits until it answers and the clients have gone on.
func (s *tallyService) replace(h *serviceHost, program string, flags ...string) {
	s.t.Helper()
	h.stop(s.t)
	h.start(s.t, program, flags...)
	s.awaitVersion(h, "")
}

// awaitVersion waits until a replica answers at a version, or at any.
func (s *tallyService) awaitVersion(h *serviceHost, version string) {
	s.t.Helper()
	for ctx := testenv.Context(s.t); ; {
		testenv.Must(s.t, ctx.Err())
		report := start(s.t, s.older, "report", h.address)
		select {
		case <-report.Ended:
		case <-h.process.Ended:
			s.t.Fatalf("the replica at %s has ended", h.address)
		}
		if strings.HasPrefix(report.Await(s.t, `events, version (\d+)`), version) {
			break
		}
	}
	awaitCounts(s.t, s.clients...)
}

// testRevision upgrades a released service host by host under load, and then to its next version, which brings the
// latest revision. Until that Switch there is a way back. After it, the released program ends wherever it meets the
// revision.
func (r *release) testRevision(t *testing.T) {
	refusal := map[string]string{"0.3.0": "needs version 2147483647", "0.4.0": "needs revision 2"}[r.version]
	if refusal == "" {
		t.Skip("the release has no versions, or the latest revision")
	}
	older, newer := r.buildTally(t)
	next := []string{"-max-version", "2"}

	t.Run("a released replica runs during the Switch", func(t *testing.T) {
		s := r.startTally(t, older)
		s.other.stop(t)
		s.replace(s.voters[2], older, next...)
		s.replace(s.voters[1], newer, next...)
		s.replace(s.voters[0], newer, next...)
		s.awaitVersion(s.voters[2], "2")
		testenv.Must(t, os.RemoveAll(s.other.dir))
		s.replace(s.other, older, next...)
	})

	s := r.startTally(t, older)
	for _, h := range s.voters {
		s.replace(h, newer)
	}
	s.replace(s.voters[0], older)
	s.replace(s.voters[0], newer)
	s.other.stop(t)
	for _, h := range s.voters {
		s.replace(h, newer, next...)
	}
	s.awaitVersion(s.voters[0], "2")

	wantRefusal := func(what string) {
		t.Helper()
		s.other.start(t, older, next...)
		s.other.process.Await(t, what+` \d+ (`+refusal+`)`)
		<-s.other.process.Ended
	}
	wantRefusal("(?:the switch at|the snapshot of) entry") // the voters take a snapshot at a random time after a Switch
	s.replace(s.other, newer, next...)

	testenv.Must(t, s.voters[0].process.Signal(syscall.SIGUSR1)) // each replica ends with a snapshot
	for _, h := range append(s.voters[:3:3], s.other) {
		<-h.process.Ended
	}
	for _, h := range s.voters {
		h.start(t, newer, next...)
	}
	testenv.Must(t, os.RemoveAll(s.other.dir))
	wantRefusal("the snapshot of entry")
	s.replace(s.other, newer, next...)

	backup := filepath.Join(t.TempDir(), "backup")
	output(t, "", r.older, "replica", "backup", s.other.address, backup)
	s.other = newServiceHosts(t, 1, "replica", "-voters", "1")[0]
	output(t, "", r.older, "replica", "restore", backup, s.other.dir, "--id", "1", "--yes")
	wantRefusal("the snapshot of entry")
	s.replace(s.other, newer, next...)
}
