package machines

import (
	"flag"
	"strings"
	"testing"
)

var (
	layer       = flag.String("layer", "stampede", "what GFS2 and sbd run on: stampede, or corosync as a control")
	dlmProtocol = flag.String("dlm-protocol", "sctp", "the protocol of dlm's own connections: sctp, or tcp or detect, which use only the first link")
)

// useCluster returns three machines that are members of one cluster. They are switched off afterwards, because a
// mounted GFS2 and an armed watchdog outlast the processes that a test ends.
func (s *site) useCluster(t *testing.T) []*machine {
	all := s.use(t, 3)
	t.Cleanup(func() {
		for _, m := range all {
			if !t.Failed() {
				m.cutPower()
			}
		}
	})
	run(t, all, "cluster "+*layer)
	return all
}

// useGFS2 returns three machines that have mounted a new GFS2 at /mnt.
func (s *site) useGFS2(t *testing.T) []*machine {
	all := s.useCluster(t)
	run(t, all, "dlm --protocol "+*dlmProtocol)
	all[0].run(t, "mkfs.gfs2 -O -q -j 3 -J 8 -t test:fs /dev/vdd")
	for _, m := range all {
		m.run(t, "mount -t gfs2 /dev/vdd /mnt")
	}
	return all
}

// appendLines makes each machine append a line to one file, and checks that they all read the expected lines.
func appendLines(t *testing.T, all []*machine, want int) {
	t.Helper()
	run(t, all, "spawn flock /mnt/lock sh -c 'hostname >>/mnt/file && sync /mnt/file && touch /run/written'; await rm /run/written")
	files := run(t, all, "cat /mnt/file")
	for _, file := range files {
		if file != files[0] || len(strings.Fields(file)) != want {
			t.Fatalf("the machines read %q, but %d lines were written", files, want)
		}
	}
}

func (s *site) gfs2SurvivesALockHolder(t *testing.T) {
	all := s.useGFS2(t)
	appendLines(t, all, 3)
	all[0].run(t, `spawn flock /mnt/lock sh -c 'hostname >>/mnt/file && sync /mnt/file && touch /run/locked && sleep 1d'
		await test -e /run/locked`)
	run(t, all[1:], "if flock --nonblock /mnt/lock true; then echo two hosts hold the lock; false; fi")
	all[0].cutPower()
	appendLines(t, all[1:], 6)
}

func (s *site) gfs2SurvivesACable(t *testing.T) {
	all := s.useGFS2(t)
	appendLines(t, all, 3)
	const ring = "corosync-quorumtool -s | grep -E '^(Ring ID|Nodes)'"
	before := all[0].run(t, ring)
	all[0].plug(t, "eth0", false)
	appendLines(t, all, 6)
	if after := all[0].run(t, ring); after != before {
		t.Errorf("the members have changed: %s, then %s", before, after)
	}
}

func (s *site) sbdResetsOnlyAHungHost(t *testing.T) {
	all := s.useCluster(t)
	// Without a disk and without Pacemaker, sbd feeds the watchdog only while the cluster's daemon answers.
	const outlastWatchdog = "sleep 45; grep -x active /sys/class/watchdog/watchdog0/state"
	run(t, all, `modprobe softdog
		export SBD_PACEMAKER=no SBD_SYNC_RESOURCE_STARTUP=no SBD_WATCHDOG_TIMEOUT=20 SBD_MOVE_TO_ROOT_CGROUP=no
		sbd -c -w /dev/watchdog watch &>/run/log/sbd
		`+outlastWatchdog)
	all[0].run(t, "kill -STOP $(</run/"+*layer+".id)")
	if out, _ := all[0].try("sleep 240"); all[0].qemu != nil {
		t.Fatal("sbd has not reset the host whose daemon hangs", out)
	}
	run(t, all[1:], "await prints '^Nodes: +2' corosync-quorumtool -s; "+outlastWatchdog)
}
