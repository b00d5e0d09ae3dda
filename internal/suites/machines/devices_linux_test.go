package machines

import (
	"encoding/json"
	"strings"
	"testing"

	"stampede/internal/diagnose/doctor"
	"stampede/internal/testkit/testenv"
)

// batchesSurviveDeviceStacks runs the tests of package sock that need bonds, VLANs and IPsec. Here they must not be skipped.
func (s *site) batchesSurviveDeviceStacks(t *testing.T) {
	tests := []string{
		"TestBatchesSurviveDeviceStacks", "TestContainerNeedsGROForwardingAtItsHost",
		"TestGroupKeepsBatchesBesideIPsec", "TestSizeThatFitsIPsecIsReported",
	}
	output := s.use(t, 1)[0].run(t, "sock.test -test.v -test.parallel 1 -test.run '"+strings.Join(tests, "|")+"'")
	for _, name := range tests {
		if !strings.Contains(output, "--- PASS: "+name) {
			t.Errorf("%s has not run", name)
		}
	}
	if strings.Contains(output, "--- SKIP") {
		t.Errorf("a test was skipped:\n%s", output)
	}
}

// driversAcceptTheAdviceOfCheck puts cards with three drivers into one bond, and runs the ethtool commands that
// stampede check advises. Afterwards, it must advise no more.
func (s *site) driversAcceptTheAdviceOfCheck(t *testing.T) {
	m := s.use(t, 1)[0]
	t.Cleanup(m.cutPower) // The next test needs the drivers' defaults.
	m.run(t, `ip link add bond type bond mode active-backup miimon 100
		for card in eth0 eth2 eth3; do ip link set $card master bond; done
		address bond; ethtool -K eth3 gro off`)
	commands := ethtoolAdvice(t, m)
	for _, want := range []string{"ethtool -C eth2 rx-usecs", "ethtool -G eth2", "ethtool -K eth3 gro on"} {
		if !strings.Contains(commands, want) {
			t.Errorf("the advice lacks %q", want)
		}
	}
	m.run(t, commands+"await prints LOWER_UP ip link show bond")
	if commands := ethtoolAdvice(t, m); commands != "" {
		t.Errorf("the advice is still:\n%s", commands)
	}
}

// ethtoolAdvice returns the ethtool commands that stampede check advises, one on each line.
func ethtoolAdvice(t *testing.T, m *machine) (commands string) {
	var report struct{ Findings []doctor.Finding }
	output := m.run(t, "stampede check --json --id 1 --insecure --bind 10.0.0.1:5501 --multicast 239.192.7.1:5500 2>/dev/null")
	testenv.Must(t, json.Unmarshal([]byte(output), &report))
	for _, f := range report.Findings {
		for _, change := range f.Change {
			if strings.HasPrefix(change, "ethtool ") {
				t.Logf("%s: %s", f.Found, change)
				commands += change + "\n"
			}
		}
	}
	return commands
}
