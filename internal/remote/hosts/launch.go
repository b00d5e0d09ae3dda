package hosts

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// Ways to reach other machines, for Launch.
const (
	// ssh asks for no password: many hosts would ask at once.
	ssh = "ssh -T -o BatchMode=yes -o ConnectTimeout=10 {host}"
	// srun starts one process on a node of the present allocation, which may use all of it.
	srun = "srun --nodes=1 --ntasks=1 --nodelist={host} --overlap --cpu-bind=none --quiet"
)

// Launch returns the launcher for a host. The way is "ssh", "srun", or words in which {host}
// stands for the name of the host: "kubectl exec -i {host} --". With "auto" it is srun in an
// allocation of Slurm, else ssh.
func Launch(way, host string) (Launcher, error) {
	_, noSrun := exec.LookPath("srun")
	switch {
	case way == "srun", way == "auto" && os.Getenv("SLURM_JOB_ID") != "" && noSrun == nil:
		way = srun
	case way == "ssh", way == "auto":
		way = ssh
	case !strings.Contains(way, "{host}"):
		return nil, fmt.Errorf("%q is neither auto, ssh nor srun, and has no {host} for the name of the host", way)
	}
	words := Launcher(strings.Fields(way))
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], "{host}", host)
	}
	return words, nil
}

// ShareCores gives a command its share of this machine's cores. By default Go would
// run goroutines of every host on all cores. With more hosts than cores, their
// threads then spin and wake each other while the next host needs the core (3 hosts
// on 2 cores: 64 B 6.1 instead of 6.9 M/s).
//
// The share is an environment variable: a call of runtime.GOMAXPROCS in the worker would stop
// the world, which can wait for a read of standard input.
func ShareCores(cmd *exec.Cmd, hosts int) {
	if os.Getenv("GOMAXPROCS") == "" {
		cmd.Env = append(cmd.Environ(), fmt.Sprint("GOMAXPROCS=", max(1, runtime.NumCPU()/hosts)))
	}
}
