package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// slurmConf is for a cluster on one machine: %[1]s is a directory for its files, %[2]s the name of this machine, which runs the
// controller on the third host.
const slurmConf = `ClusterName=lab
SlurmctldHost=%[2]s(10.77.0.3)
SlurmUser=root
SlurmdUser=root
AuthInfo=socket=%[1]s/munge
StateSaveLocation=%[1]s/state
SlurmdSpoolDir=%[1]s/%%n
SlurmctldPidFile=%[1]s/controller.pid
SlurmdPidFile=%[1]s/%%n.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
NodeName=n1 NodeAddr=10.77.0.1 NodeHostname=n1
NodeName=n2 NodeAddr=10.77.0.2 NodeHostname=n2
PartitionName=all Nodes=ALL Default=YES
`

// In an allocation of a real Slurm, with two nodes, the list of nodes is all that bench needs.
func TestBenchInSlurm(t *testing.T) {
	testenv.Long(t)
	needLab(t)
	testenv.NeedCommand(t, "slurmctld", "slurmd", "salloc", "munged")
	dir := t.TempDir() // before the lab, so that it is removed after the daemons have ended
	l := rig.Lab(t, 3, 1)
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	name, _ := os.Hostname()
	write("slurm.conf", fmt.Sprintf(slurmConf, dir, name))
	write("key", strings.Repeat("not a secret", 100))
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		write("cgroup.conf", "IgnoreSystemd=yes\n")
	} else {
		write("cgroup.conf", "CgroupPlugin=cgroup/v1\n")
	}
	for _, d := range []string{"state", "n1", "n2"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("SLURM_CONF", filepath.Join(dir, "slurm.conf"))
	// A daemon that ends, ends the test: salloc would wait for it.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	start := func(host int, command ...string) {
		p := rig.Spawn(t, l.Hosts[host-1].Command(t.Context(), command[0], command[1:]...))
		go func() {
			<-p.Ended
			cancel()
		}()
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	start(3, "munged", "--foreground", "--force", "--key-file="+at("key"), "--socket="+at("munge"), "--pid-file="+at("munge.pid"), "--seed-file="+at("munge.seed"), "--log-file="+at("munge.log"))
	rig.Until(t, "munged listens", func() bool {
		_, err := os.Stat(at("munge"))
		return err == nil || ctx.Err() != nil
	})
	start(3, "slurmctld", "-D")
	start(1, "slurmd", "-D", "-N", "n1")
	start(2, "slurmd", "-D", "-N", "n2")
	bench := l.Hosts[2].Command(ctx, "salloc", "--quiet", "--nodes=2", "sh", "-c", `exec "$0" "$@" --on "$SLURM_JOB_NODELIST"`, program(t).Path)
	bench.Args = append(bench.Args, brief("--size", "1350")...)
	bench.Env = append(os.Environ(), asProgram+"=1")
	r := resultsOf(t, runWith(t, bench))
	if len(r) != 1 || r[0].Wrong() != nil || len(r[0].PerHost) != 2 || r[0].PerHost[1].Name != "n2" {
		t.Errorf("%+v", r)
	}
}
