package evs

import (
	"strings"
	"testing"
)

func TestCPUsThatCannotBe(t *testing.T) {
	allowed, err := allowedCPUs(nil)
	must(t, err)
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
}

// With isolcpus=1, each thread inherits a mask without CPU 1.
func TestCPUOutsideTheInheritedMaskIsAccepted(t *testing.T) {
	if allowed, _ := allowedCPUs(nil); !allowed.IsSet(0) || !allowed.IsSet(1) {
		t.Skip("takes two CPUs")
	}
	unpin, err := pin([]int{0})
	must(t, err)
	defer unpin()
	if err := checkCPUs([]int{1}); err != nil {
		t.Error(err)
	}
	if allowed, err := allowedCPUs([]int{1023}); err != nil || allowed.Count() != 1 {
		t.Errorf("the thread has kept CPU 1, or has got one that does not exist: %x, %v", allowed, err)
	}
}
