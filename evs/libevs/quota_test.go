package libevs

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"stampede/internal/testkit/testenv"
)

func TestSpinningUnderALowCPUQuotaGetsOneWarning(t *testing.T) {
	testenv.NotShort(t)
	program := plain.program(t, "test/quota.c")
	for _, c := range []struct {
		spin, file, text string
		warnings         int
	}{
		{"1", "pod/box/cpu.max", "50000 100000\n", 1},
		{"0", "pod/box/cpu.max", "50000 100000\n", 0},
		{"1", "cpu.max", "50000 100000\n", 1},
		{"1", "pod/cpu.max", "200000 100000\n", 0},
		{"1", "pod/cpu.max", "max 100000\n", 0},
		{"1", "cpu,cpuacct/pod/cpu.cfs_quota_us", "50000\n", 1},
		{"1", "cpu,cpuacct/pod/cpu.cfs_quota_us", "-1\n", 0},
	} {
		cmd, out := command(t, t.TempDir()+"/none", program)
		cmd.Dir, cmd.Env = t.TempDir(), append(cmd.Env, "LIBEVS_SPIN="+c.spin)
		testenv.Must(t, os.CopyFS(cmd.Dir, fstest.MapFS{
			"proc/self/cgroup": {Data: []byte("damaged\n1:cpu,cpuacct:/pod/box\n0::/pod/box\n")},
			"sys/fs/cgroup/cpu,cpuacct/pod/cpu.cfs_period_us": {Data: []byte("100000\n")},
			"sys/fs/cgroup/" + c.file:                         {Data: []byte(c.text)},
		}))
		if err := cmd.Run(); err != nil || strings.Count(out.String(), "CPU quota") != c.warnings {
			t.Errorf("%+v: %v: %s", c, err, out)
		}
	}
}
