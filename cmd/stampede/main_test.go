package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// asProgram names the variable that makes this test binary behave as the program. bench
// starts it for its hosts, and tests start it to kill it. Its default timeouts are so long
// that no busy machine exceeds them.
const asProgram = "TEST_AS_STAMPEDE"

// withoutGrace names the variable that sets the program's backlogGrace to 0.
const withoutGrace = "TEST_WITHOUT_GRACE"

// withSystemSocket names the variable that sets the program's systemSocket. By default it has none, so that a daemon of
// this machine does not disturb the tests.
const withSystemSocket = "TEST_SYSTEM_SOCKET"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) == "1" {
		for _, limit := range []*time.Duration{
			&connectTimeout, &waitTimeout, &completionTimeout, &restartTimeout, &heardTimeout, &logTimeout, &backlogGrace,
		} {
			*limit = 4 * time.Minute
		}
		if os.Getenv(withoutGrace) == "1" {
			backlogGrace = 0
		}
		systemSocket = os.Getenv(withSystemSocket)
		main()
		return
	}
	testenv.RealPackage()
	// Most parallel tests wait for timeouts, some for 20 s, so twice as many run at a time as with testenv.Run.
	testenv.RunParallel(m, 12)
}

// program returns a command that runs the program.
func program(t *testing.T, arg ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, arg...)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	return cmd
}

// programOn returns a command that runs the program on a host of a lab.
func programOn(t *testing.T, h *lab.Host, arg ...string) *exec.Cmd {
	local := program(t)
	cmd := h.Command(t.Context(), local.Path, arg...)
	cmd.Env = local.Env
	return cmd
}

// outcome is the result of a command.
type outcome struct {
	stdout, stderr string
	status         int
}

func run(t *testing.T, arg ...string) outcome {
	t.Helper()
	return runWith(t, program(t, arg...))
}

// succeeds runs the program, and ends the test unless its exit status is 0.
func succeeds(t *testing.T, arg ...string) {
	t.Helper()
	if o := run(t, arg...); o.status != 0 {
		t.Fatalf("%q: %+v", arg, o)
	}
}

// runWith runs a command with more environment variables.
func runWith(t *testing.T, cmd *exec.Cmd, env ...string) outcome {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Env = append(cmd.Env, env...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		t.Fatal(err)
	}
	wantNoLabs(t, cmd.ProcessState.Pid())
	return outcome{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// wantNoLabs checks that no namespace of a lab that pid made is left.
func wantNoLabs(t *testing.T, pid int) {
	t.Helper()
	if left, _ := filepath.Glob(fmt.Sprintf("/var/run/netns/stampede-%d-*", pid)); len(left) > 0 {
		t.Errorf("namespaces are left: %s", left)
	}
}

func TestVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		if o := run(t, arg); o.status != 0 || !strings.HasPrefix(o.stdout, "stampede "+version()+" ") || !strings.HasSuffix(o.stdout, " "+runtime.GOOS+"/"+runtime.GOARCH+"\n") || o.stderr != "" {
			t.Errorf("%s: %+v", arg, o)
		}
	}
}

// Wrong usage has the same status in all verbs, and one line says what is wrong.
func TestWrongUsage(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	for _, arg := range [][]string{{"bensh"}, {"--x"}, {"version", "x"}, {"bench", "x"}, {"config", "bogus"}, {"config", "show", "--bogus"}, {"sim", "--x"}, {"lab", "--x"},
		{"node", "--id", "x"}, {"verify", "--x"}, {"check", "x"}, {"daemon", "x"}} {
		if o := run(t, arg...); o.status != wrongUsage || !strings.HasPrefix(o.stderr, "stampede: ") || strings.Count(o.stderr, "\n") != 1 || o.stdout != "" {
			t.Errorf("%q: %+v", arg, o)
		}
	}
}

// wantRefused runs a verb with each of the flags, and checks its exit status and what it
// says. Nothing may come on standard output.
func wantRefused(t *testing.T, verb string, status int, says map[string]string) {
	t.Helper()
	for flags, reason := range says {
		o := run(t, append([]string{verb}, strings.Fields(flags)...)...)
		if o.status != status || !strings.Contains(o.stderr, reason) || o.stdout != "" {
			t.Errorf("%s %s: want status %d and %q: %+v", verb, flags, status, reason, o)
		}
	}
}

func TestHelpHidesTheHost(t *testing.T) {
	o := run(t, "--help")
	if o.status != 0 || !strings.Contains(o.stdout, "bench ") || strings.Contains(o.stdout, benchWorker) {
		t.Errorf("%+v", o)
	}
}

func TestLastReleaseIsThatOfTheChangelog(t *testing.T) {
	text, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if newest := regexp.MustCompile(`(?m)^## \d.*`).Find(text); string(newest) != "## "+lastRelease {
		t.Errorf("lastRelease is %s, and the newest version in CHANGELOG.md is %q", lastRelease, newest)
	}
}

// The version tells builds apart as far as the go command has recorded where they come from.
func TestVersionNamesTheBuild(t *testing.T) {
	for _, c := range []struct{ tag, module, want string }{
		{"", "", lastRelease + "+devel"},
		{"", "(devel)", lastRelease + "+devel"},
		{"", "v9.9.9", "9.9.9"},
		{"", "v0.1.1-0.20260102030405-0123456789ab+dirty", lastRelease + "+0123456789ab.dirty"},
		{"", "v0.0.0-20260102030405-0123456789ab", lastRelease + "+0123456789ab"},
		{"v1.2.3-rc1", "v9.9.9", "1.2.3-rc1"},
		{"0123456", "(devel)", lastRelease + "+0123456"},
	} {
		if got := versionOf(c.tag, &debug.BuildInfo{Main: debug.Module{Version: c.module}}); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
