package sock

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestOnlyANewInterfaceReplacesOneThatIsGone(t *testing.T) {
	group := netip.MustParseAddrPort("239.192.7.1:5500")
	for name, c := range map[string]Config{
		"multicast":    {Group: group},
		"peers":        {Peers: []netip.AddrPort{netip.MustParseAddrPort("10.5.0.2:5501")}},
		"no peers yet": {Bind: netip.MustParseAddrPort("0.0.0.0:5501")},
		"bound":        {Group: group, Bind: netip.MustParseAddrPort("10.5.0.1:5501")},
	} {
		t.Run(name, func(t *testing.T) {
			testenv.Namespace(t, "ip link set lo up")
			ip := func(format string, a ...any) {
				testenv.Output(t, exec.Command("ip", strings.Fields(fmt.Sprintf(format, a...))...))
			}
			plug := func(name, address string, metric int) {
				ip("link add %s up type veth peer name far-%[1]s", name)
				ip("link set far-%s up", name)
				ip("address add %s/24 dev %s", address, name)
				ip("route add default dev %s metric %d", name, metric)
			}
			plug("office", "10.9.0.1", 2)
			plug("eth0", "10.5.0.1", 1)
			s, err := Open(c)
			testenv.Must(t, err)
			defer s.Close()
			wantWait := func(when string) {
				if err := s.CheckHost(); fmt.Sprint(err) != "the interface eth0 is gone" {
					t.Errorf("%s: %v", when, err)
				}
			}
			needsReopen := func() bool { return errors.Is(s.CheckHost(), ErrReopen) }

			ip("link del eth0")
			wantWait("while all routes lead to another network")
			ip("address add 10.8.0.1/24 dev office")
			ip("address del 10.9.0.1/24 dev office")
			wantWait("with a new address in that network")
			ip("link del office")
			plug("office", "10.9.0.1", 2)
			wantWait("with a new interface in that network")

			plug("eth1", "10.5.0.9", 3)
			rig.Until(t, "an interface in the old network counts", needsReopen)
			ip("link del eth1")
			plug("eth2", "10.6.0.9", 1)
			rig.Until(t, "an interface with the default route counts", needsReopen)
		})
	}
}
