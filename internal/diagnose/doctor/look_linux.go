package doctor

import (
	"os"
	"runtime"
	"time"

	"github.com/safchain/ethtool"

	"stampede/internal/kernel/netif"
)

// Look reads what the kernel and a driver tell about this machine and one of its network
// interfaces. What cannot be read stays zero.
func Look(device string) (*Machine, error) {
	m := files{os.DirFS("/")}.read(device)
	m.Cores.Usable, m.Cores.GOMAXPROCS = runtime.NumCPU(), runtime.GOMAXPROCS(0)
	m.Card.Queue, _ = netif.ReadQueue(device)
	if e, err := ethtool.NewEthtool(); err == nil {
		defer e.Close()
		if port := m.Card.Port; port != "" {
			ring, _ := e.GetRing(port) // zero if the driver does not tell
			interrupts, _ := e.GetCoalesce(port)
			m.Card.NIC.RxRing, m.Card.NIC.RxRingMax = int(ring.RxPending), int(ring.RxMaxPending)
			m.Card.NIC.RxDelay = time.Duration(interrupts.RxCoalesceUsecs) * time.Microsecond
		}
		states, _ := e.FeaturesWithState(m.Card.port()) // empty if the driver does not tell
		for name, s := range states {
			if m.Card.Features == nil {
				m.Card.Features = map[string]Feature{}
			}
			m.Card.Features[name] = Feature{Active: s.Active, Fixed: !s.Available || s.NeverChanged}
		}
	}
	return m, nil
}
