package evs

import (
	"os"
	"strings"
	"testing"
)

func TestCPUsThatCannotBe(t *testing.T) {
	allowed, err := allowedCPUs()
	if err != nil {
		t.Fatal(err)
	}
	first := 0
	for !allowed.IsSet(first) {
		first++
	}
	for _, c := range []struct {
		cpu  int
		want string
	}{{-1, "there is no CPU -1"}, {100_000, "there is no CPU 100000"}} {
		p, err := New(Config{ID: 1, Socket: Socket{CPUs: []int{first, c.cpu}}})
		if err == nil {
			p.Close()
		}
		if err == nil || !strings.HasPrefix(err.Error(), "evs: Config.Socket.CPUs: "+c.want) {
			t.Errorf("CPU %d: %v", c.cpu, err)
		}
	}
	if _, err := os.Stat("/sys/devices/system/cpu/cpu1"); err != nil || !allowed.IsSet(0) || !allowed.IsSet(1) {
		t.Skip("takes two CPUs")
	}
	narrow := *allowed
	narrow.Clear(1)
	was := *allowed
	*allowed = narrow
	defer func() { *allowed = was }()
	if err := checkCPUs([]int{0, 1}); err == nil || !strings.HasPrefix(err.Error(), "this process may not use CPU 1") {
		t.Error(err)
	}
}
