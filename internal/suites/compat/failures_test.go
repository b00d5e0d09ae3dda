package compat

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// testFailures gives both versions commands that cannot succeed. The exit status must be the same. Where the released
// version printed JSON, the present one must print JSON, too.
func (r *release) testFailures(t *testing.T) {
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "nonsense"), []byte("nonsense\n"), 0o600))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "wrong.toml"), []byte("id = 1\nkey = \"none\"\n"), 0o600))
	busy, err := net.ListenPacket("udp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer busy.Close()
	own := busy.LocalAddr().String()
	for _, args := range []string{
		"no-such-verb", "status --no-such-flag", "status --socket none", "wait --socket none --timeout 10ms", "verify none",
		"status --json --socket none", "verify --json none", "verify --json nonsense", "dump --json nonsense",
		"config check --json --config none", "config check --json --config nonsense", "config check --json --config wrong.toml",
		"config show --json --config nonsense", "config show --json --config wrong.toml",
		"check --json --config wrong.toml", "check --json --config= --interface none",
		"check --json --config= --insecure --reach --for 100ms --expect 2 --peers " + own + " --bind " + own,
		"bench --json - --hosts 0",
	} {
		var statuses [2]int
		var printed [2]bool
		for i, program := range []string{r.older, r.newer} {
			cmd := exec.Command(program, strings.Fields(args)...)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "STAMPEDE_DAEMON_SOCKET="+filepath.Join(dir, "none"))
			out, _ := cmd.Output()
			statuses[i], printed[i] = cmd.ProcessState.ExitCode(), len(fields(t, string(out))) > 0
		}
		if statuses[0] != statuses[1] || statuses[1] == 0 {
			t.Errorf("stampede %s: the exit status was %d, and is %d", args, statuses[0], statuses[1])
		}
		if printed[0] && !printed[1] {
			t.Errorf("stampede %s prints no JSON any more", args)
		}
	}
}
