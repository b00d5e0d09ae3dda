package daemon

import (
	"strings"
	"testing"
)

func TestRestartAdviceNamesOnlyWhatAllHostsShare(t *testing.T) {
	for keys, want := range map[string]string{
		"": "", "bind": "", "id mtu window": "",
		"cluster mtu": "agree on cluster:", "insecure key": "agree on insecure, key:", "bind peers": "agree on peers:",
	} {
		got := AdviseRestart(strings.Fields(keys), false)
		if !strings.Contains(got, want) || strings.Contains(got, StopAllHosts) != (want != "") {
			t.Errorf("%s: %q, want %q", keys, got, want)
		}
	}
}
