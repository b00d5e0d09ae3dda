package bench

import (
	"fmt"
	"strings"
	"testing"

	"stampede/bench/cclient"
	"stampede/internal/testkit/testenv"
)

func TestCorosyncGetsOnlyTheSettingsOfItsSetup(t *testing.T) {
	testenv.NeedCommand(t, "corosync")
	settings := map[string]string{"corosync-active": "\tlink_mode: active\n", "corosync-tuned": "\tcrypto_model: openssl\n"}
	for _, name := range []string{"corosync-knet", "corosync-active", "corosync-tuned"} {
		command, err := engines.of(name).withDaemon(nil, nil, nil, cclient.Config{}, nil)
		testenv.Must(t, err)
		for owner, line := range settings {
			if has := strings.Contains(fmt.Sprint(command), line); has != (owner == name) {
				t.Errorf("%s has %q: %t", name, line, has)
			}
		}
	}
}
