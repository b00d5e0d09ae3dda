package spin

import (
	"testing"
	"testing/fstest"
)

func TestOnlyAQuotaThatSpinningCanExhaustGetsAWarning(t *testing.T) {
	for _, c := range []struct {
		file, text string
		cpus       int
		warns      bool
	}{
		{"pod/box/cpu.max", "50000 100000\n", 1, true},
		{"pod/cpu.max", "100000 100000\n", 8, true},
		{"pod/cpu.max", "100000 100000\n", 1, false},
		{"pod/cpu.max", "200000 100000\n", 8, false},
		{"pod/cpu.max", "max 100000\n", 8, false},
		{"other/cpu.max", "50000 100000\n", 8, false},
		{"cpu/pod/cpu.cfs_quota_us", "50000\n", 8, true},
		{"cpu/pod/cpu.cfs_quota_us", "-1\n", 8, false},
	} {
		warned := false
		checkQuota(fstest.MapFS{
			"proc/self/cgroup":                        {Data: []byte("1:cpu:/pod/box\n0::/pod/box\n")},
			"sys/fs/cgroup/cpu/pod/cpu.cfs_period_us": {Data: []byte("100000\n")},
			"sys/fs/cgroup/" + c.file:                 {Data: []byte(c.text)},
		}, c.cpus, func(string, ...any) { warned = true })
		if warned != c.warns {
			t.Errorf("%+v: warned: %v", c, warned)
		}
	}
}
