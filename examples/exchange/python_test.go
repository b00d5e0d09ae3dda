package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"stampede/internal/remote/hosts"
	"stampede/internal/testkit/testenv"
)

func TestProgramInThePythonManualPrintsWhatItsCommentsSay(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "python3")
	t.Parallel()
	port := testenv.FreePorts(t, "127.0.0.1", 1)[0]
	address := net.JoinHostPort("127.0.0.2", fmt.Sprint(port.Port()))
	cmd := exec.Command(os.Args[0], "replica", "-id", "1", "-voters", "1", "-in-memory", "-bind", port.String(), "-peers", port.String(), "-listen", address)
	cmd.Env = append(os.Environ(), "EXCHANGE_MAIN=1")
	p, err := hosts.Start("exchange", cmd)
	testenv.Must(t, err)
	t.Cleanup(p.Kill)

	manual, err := os.ReadFile("../../docs/python.md")
	testenv.Must(t, err)
	program := regexp.MustCompile("(?s)## Replicated services.*?```python\n(.*?)```").FindStringSubmatch(string(manual))[1]
	program = strings.NewReplacer("127.0.0.1:7101", address, ") as ", ", timeout=None) as ").Replace(program)
	var want string
	for _, comment := range regexp.MustCompile(`print\(.*  # (.*\n)`).FindAllStringSubmatch(program, -1) {
		want += comment[1]
	}
	python := exec.CommandContext(testenv.Context(t), "python3", "-B", "-c", program)
	python.Env = append(os.Environ(), "PYTHONPATH=../../evs/python")
	got := testenv.Output(t, python)
	ids := regexp.MustCompile(`order \d+`) // An ID is an index in the log, which also has entries of the library.
	if ids.ReplaceAllString(got, "") != ids.ReplaceAllString(want, "") {
		t.Errorf("the program prints\n%s\nwant\n%s", got, want)
	}
}
