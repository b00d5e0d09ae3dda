package sock

import (
	"fmt"
	"math"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

// Whoever reads a table of the kernel allocates memory for it, which is easier to compare than time.
func TestCheckOfLinksDoesNotGrowWithTheHost(t *testing.T) {
	h := &newLab(t, 1).Hosts[0]
	mustIP(t, h, "address add 10.7.0.1/24 dev eth0\naddress add fd07::1/64 dev eth0 nodad")
	cost := func(present, missing string) (least uint64) {
		least = math.MaxUint64
		must(t, h.Enter(func() {
			s, err := Open(Config{Bind: netip.MustParseAddrPort(present), Links: []Link{{Bind: netip.MustParseAddrPort(missing)}}})
			if err != nil {
				t.Error(err)
				return
			}
			defer s.Close()
			for range 5 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				s.CheckLinks()
				runtime.ReadMemStats(&after)
				least = min(least, after.TotalAlloc-before.TotalAlloc)
			}
		}))
		return least
	}
	both := func() uint64 { return cost("10.7.0.1:0", "10.8.0.1:0") + cost("[fd07::1]:0", "[fd08::1]:0") }
	awaitCarrier(t, h, "eth0")
	few := both()
	var commands strings.Builder
	for i := range 50 {
		fmt.Fprintf(&commands, "link add a%d type veth peer name b%[1]d\n"+
			"address add 10.9.%[1]d.1/24 dev a%[1]d\naddress add fd09:%[1]d::1/64 dev a%[1]d\n", i)
	}
	add := exec.Command("ip", "-n", h.Namespace, "-batch", "-")
	add.Stdin = strings.NewReader(commands.String())
	must(t, add.Run())
	if many := both(); many > few+4096 {
		t.Errorf("the checks allocate %d bytes, and %d with 100 more interfaces", few, many)
	}
}
