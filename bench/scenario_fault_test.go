package bench

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"stampede/evs"
)

func TestDetectHasTheLimitsOfAProcessor(t *testing.T) {
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	peer := netip.MustParseAddrPort("127.0.0.1:7400") // nothing is sent before Start
	for _, timeout := range []time.Duration{minDetect - 1, minDetect, maxDetect, maxDetect + 1} {
		s := Default()
		s.Detect = timeout
		p, err := evs.New(evs.Config{Cluster: "test", ID: 1, Insecure: true, FailureTimeout: timeout, Bind: loopback, Peers: []netip.AddrPort{peer}})
		if err == nil {
			p.Close()
		}
		if (err != nil) != (s.validate() != nil) {
			t.Errorf("%v: bench says %v, and evs %v", timeout, s.validate(), err)
		}
	}
}

func TestSuiteLeaderNamesTheTimeoutsThatItsWorkersGet(t *testing.T) {
	runs := planOf(t, func(q *Request) { q.Suites, q.Base.Lab = []string{"leader"}, true }).Runs
	for i, want := range []string{"timeout 300ms, without the", "timeout 300ms, with the", "election timeouts 1s"} {
		wantShown(t, resultOf(runs[i], 1, 1), want, true)
		if got := runs[i].compile().FailureTimeout; !strings.Contains(want, got.String()) {
			t.Errorf("%s: the workers get %v", want, got)
		}
	}
}
