package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/lab/chaos"
	"stampede/internal/testkit/testenv"
)

// wantCleanDrill checks that all came together again and kept their promises,
// and that nothing is left.
func wantCleanDrill(t *testing.T, o outcome, dir string) {
	t.Helper()
	if o.status != 0 || !strings.Contains(o.stdout, "every promise is kept") {
		t.Errorf("status %d\n%s%s", o.status, o.stdout, o.stderr)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 && o.status == 0 {
		t.Errorf("left %s", left)
	}
}

func TestClusterSurvives(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, k := range chaos.Default(true) {
		transports := []string{"multicast", "unicast"}
		if k.NeedsService() { // a fault of a disk does not depend on the transport, so they take turns
			transports = transports[k%2:][:1]
		}
		for _, transport := range transports {
			t.Run(k.String()+"/"+transport, func(t *testing.T) {
				t.Parallel()
				args := []string{"--faults", k.String(), "--transport", transport, "--seed", "2"}
				if slices.Contains([]chaos.Kind{chaos.Full, chaos.Multicast, chaos.Link, chaos.Clock, chaos.Hang, chaos.Slow}, k) { // these last longer
					args = append(args, "--duration", "9s")
				}
				if k.NeedsService() {
					args = append(args, "--service")
				}
				o, dir := drillHosts(t, args...)
				wantCleanDrill(t, o, dir)
				if !strings.Contains(o.stdout, "\n"+k.String()+" ") {
					t.Errorf("no %v happened: %s", k, o.stdout)
				}
			})
		}
	}
}

func TestClusterSurvivesOverlappingFaults(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	o, dir := drillHosts(t, "--overlap", "--seed", "1", "--detect", "100ms")
	wantCleanDrill(t, o, dir)
}

func TestServiceSurvivesKillsWithCrashNotices(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir := t.TempDir()
	o, temporary := drillHosts(t, "--crash-notice", "--daemon", "--service", "--socket", "raw", "--faults", "sequencer", "--seed", "2", "--dir", dir)
	wantCleanDrill(t, o, temporary)
	logs, _ := filepath.Glob(filepath.Join(dir, "*-daemon.log"))
	hasNotice := func(name string) bool {
		text, _ := os.ReadFile(name)
		return strings.Contains(string(text), "has sent a crash notice")
	}
	if !slices.ContainsFunc(logs, hasNotice) {
		t.Errorf("no notice has arrived: %s", o.stdout)
	}
}

// Replicas that start while their clocks are a day ahead cannot know that, so the agreed time follows them.
func TestTimersGoOnAfterClocksWereADayAhead(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	o, dir := drillHosts(t, strings.Fields("--service --change-voters 0 --faults clock,power --overlap --seed 2113 --rest 1s --duration 8s")...)
	wantCleanDrill(t, o, dir)
	if !strings.Contains(o.stdout, "clock of host 1,2 +86400 s") {
		t.Errorf("the clocks were not ahead: %s", o.stdout)
	}
}

func TestFaultsOfOneLinkChangeNothing(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, arg := range []string{"--seed 1", "--seed 2 --daemon --transport unicast", "--seed 3 --faults switch,sequencer,leave"} {
		t.Run(arg, func(t *testing.T) {
			t.Parallel()
			o, dir := drillHosts(t, append([]string{"--links", "2", "--overlap", "--duration", "8s"}, strings.Fields(arg)...)...)
			wantCleanDrill(t, o, dir)
			if !strings.Contains(o.stdout, "link ") {
				t.Errorf("no link had a fault: %s", o.stdout)
			}
		})
	}
}

func TestClusterSurvivesOverIPv6(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	if _, err := os.Stat("/proc/net/if_inet6"); err != nil {
		testenv.Skip(t, "needs IPv6")
	}
	o, dir := drillHosts(t, "--overlap", "--seed", "3", "--ip", "6", "--transport", "unicast")
	wantCleanDrill(t, o, dir)
}

// The same with daemons, whose programs find out by themselves that they are
// gone.
func TestDaemonsSurvive(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, arg := range [][]string{{"--seed", "1", "--overlap"}, {"--seed", "4", "--transport", "unicast"}} {
		t.Run(strings.Join(arg, " "), func(t *testing.T) {
			t.Parallel()
			o, dir := drillHosts(t, append([]string{"--daemon", "--duration", "8s"}, arg...)...)
			wantCleanDrill(t, o, dir)
		})
	}
}

// Another program may take the place of the lab's own. How it ends is looked at,
// even when its daemon was killed.
func TestClientOfItsOwn(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir := t.TempDir()
	client := filepath.Join(dir, "node") // as the program in it calls itself to the daemon
	for end, says := range map[string]string{"exit $?": "", "exit 7": "exit status 7", "kill -ABRT $$": "signal: aborted"} {
		t.Run(end, func(t *testing.T) {
			script := "#!/bin/sh\n\"" + program(t).Path + "\" node \"$@\"\n" + end + "\n"
			if err := os.WriteFile(client, []byte(script), 0o755); err != nil {
				t.Fatal(err)
			}
			o, left := drillHosts(t, "--daemon", "--client", client, "--faults", "kill", "--seed", "1")
			if says == "" {
				wantCleanDrill(t, o, left)
			} else if o.status != 1 || !strings.Contains(o.stderr, ", client died: "+says) {
				t.Errorf("%+v", o)
			}
		})
	}
}
