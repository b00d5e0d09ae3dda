package libevs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// A program that uses the installed library keeps every promise under the lab's faults.
func TestLab(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	ring := map[*build]string{clang: "0", asan: "1", tsan: "1"}
	for seed, b := range map[string]*build{"2": clang, "3": asan, "4": tsan} {
		t.Run(b.String(), func(t *testing.T) {
			t.Parallel()
			testenv.NeedLab(t, "nft")
			out := run(t, "", "env", "LIBEVS_RING="+ring[b], rig.Program(t), "lab", "--daemon", "--client", b.installed(t, "examples/witness.c"), "--hosts", "3",
				"--duration", "8s", "--rest", "200ms", "--settle", "3m", "--seed", seed, "--size", "700", "--guarantee", "agreed,safe,fifo,unordered",
				"--faults", "kill,sequencer,restarts,leave,pause,partition,down,loss", "--overlap")
			wantKept(t, out)
		})
	}
}

func wantKept(t *testing.T, out string) {
	t.Helper()
	if !strings.Contains(out, "every promise is kept") {
		t.Error(out)
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	t.Log(lines[len(lines)-1])
}

// The commands in docs/libevs.md work. They run for a shorter time here.
func TestRecipe(t *testing.T) {
	// The commands are looked up before the test may skip, so that a quick run notices if they have moved.
	script := commandsAfter(t, "Test with faults")
	const lasts = "--duration 30s"
	if !strings.Contains(script, lasts) {
		t.Fatalf("the recipe does not say %s", lasts)
	}
	testenv.Long(t)
	t.Parallel()
	testenv.NeedLab(t, "nft", "pkg-config")
	home := t.TempDir()
	c := exec.CommandContext(t.Context(), "sh", "-e")
	c.Stdin = strings.NewReader(strings.Replace(script, lasts, "--duration 6s --rest 200ms --settle 3m --seed 1", 1))
	c.Dir = filepath.Join("..", "..")
	c.Env = append(os.Environ(), "HOME="+home, "LDCONFIG=true")
	for _, v := range []string{"GOCACHE", "GOPATH", "GOMODCACHE"} { // which may be below the other HOME
		c.Env = append(c.Env, v+"="+strings.TrimSpace(testenv.Output(t, exec.Command("go", "env", v))))
	}
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	wantKept(t, string(out))
	if !strings.Contains(string(out), "kill host") {
		t.Errorf("no daemon was killed:\n%s", out)
	}
}

// commandsAfter returns the first block of shell commands after a heading of docs/libevs.md.
func commandsAfter(t *testing.T, heading string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/libevs.md")
	testenv.Must(t, err)
	_, rest, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	_, rest, _ = strings.Cut(rest, "```sh\n")
	commands, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatalf("docs/libevs.md has no commands after the heading %q", heading)
	}
	return commands
}
