package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestFuzzRefusesOtherAddresses(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	for _, c := range []struct{ arg, want string }{
		{"--target 127.0.0.1", "name the address and port of a processor"},
		{"--target 203.0.113.1:5500", "203.0.113.1 is neither a loopback address nor one of a lab"},
		{"--target [2001:db8::1]:5500", "2001:db8::1 is neither a loopback address nor one of a lab"},
		{"--target 127.0.0.1:5500 ./wire", "name either a package or --target"},
		{"--key none", "--key without --target"},
		{"./wire FuzzNone", "there is no fuzz target FuzzNone in ./wire"},
		{"./perf", "there is no fuzz target in ./perf"},
		{"/", "run this in a clone of the repository, or name a --target"},
	} {
		cmd := program(t, append([]string{"fuzz"}, strings.Fields(c.arg)...)...)
		cmd.Dir = "../.."
		if o := runWith(t, cmd); o.status != 2 || !strings.Contains(o.stderr, c.want) {
			t.Errorf("%q: %+v", c.arg, o)
		}
	}
}

// A target that fails is reported with a small input, which is kept as a test.
func TestFuzzOfSourceCode(t *testing.T) {
	testenv.Long(t) // it compiles packages for fuzzing
	dir := filepath.Join(t.TempDir(), "my clone")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"go.mod": "module example.com/fault\n\ngo 1.27\n",
		"fault_test.go": `package fault

import "testing"

func FuzzWrong(f *testing.F) {
	f.Add(make([]byte, 500))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 2 && b[2] != 0 {
			t.Errorf("byte 2 is %d", b[2])
		}
	})
}
`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := program(t, "fuzz", "--time", "10m") // it ends when it has found the fault
	cmd.Dir = dir
	o := runWith(t, cmd)
	kept, _ := filepath.Glob(filepath.Join(dir, "testdata/fuzz/FuzzWrong/*"))
	if o.status != 1 || len(kept) != 1 || !strings.Contains(o.stderr, "1 of 1 targets failed") {
		t.Fatalf("%d inputs, %+v", len(kept), o)
	}
	if text, err := os.ReadFile(kept[0]); err != nil || len(text) > 100 {
		t.Errorf("%v: the input was not made smaller: %s", err, text)
	}
	for _, want := range []string{`(?m)^building \. \(1 of 1\)$`, `(?m)^\. FuzzWrong +\S+ +\S+ +\d+ +1$`, `byte 2 is \d+`, `go test -v -run '\^FuzzWrong\$/\^` + filepath.Base(kept[0]) + `\$' example.com/fault`} {
		if !regexp.MustCompile(want).MatchString(o.stdout) {
			t.Errorf("%s is missing in\n%s", want, o.stdout)
		}
	}
}

// inNamespace runs a script in a network namespace of its own, with this program as $0. It returns what the script prints.
func inNamespace(t *testing.T, script string, arg ...string) string {
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "unshare")
	testenv.NeedCommand(t, "ip")
	self := program(t)
	cmd := exec.CommandContext(t.Context(), "unshare", append([]string{"--net", "--pid", "--fork", "--kill-child", "bash", "-c", script, self.Path}, arg...)...)
	cmd.Env = self.Env
	out, _ := cmd.CombinedOutput()
	return string(out)
}

// Three processors survive changed datagrams. When two of them are stopped, the third delivers nothing
// together with others, so the command stops and keeps the last datagrams. They can be sent to a new group.
func TestFuzzOfARunningGroup(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	kept := filepath.Join(t.TempDir(), "kept")
	script := `
ip link set lo up multicast on && ip route add 239.0.0.0/8 dev lo || exit
node() { exec "$0" node --id $1 --bind 127.0.0.1:550$1 --multicast 239.192.7.1:5500 --insecure --rate 100 >/dev/null 2>&1; }
node 1 & one=$!
node 2 &
node 3 & three=$!
"$0" fuzz --target 127.0.0.1:5502 --time 2s --patience 2m --keep "$1" || exit
"$0" fuzz --target 127.0.0.1:5502 --time 1h --patience 10s --keep "$1" | while read -r line; do
	echo "$line"
	sleep 1 # the changes begin after the first line, and some should be kept
	kill -9 $one $three 2>/dev/null
done
node 1 & node 3 &
tail -n 20 "$1" >"$1.last"
"$0" fuzz --target 127.0.0.1:5502 --patience 2m --replay "$1.last"
`
	text := inNamespace(t, script, kept)
	if strings.Count(text, "changed datagrams were sent\n") != 3 ||
		strings.Count(text, "the group delivers messages\n") != 2 ||
		!strings.Contains(text, "did not deliver messages together for 10s; the last datagrams are in "+kept) {
		t.Fatal(text)
	}
	last, err := os.ReadFile(kept + ".last")
	want := fmt.Sprintf("\n%d changed datagrams were sent\nthe group delivers messages\n",
		strings.Count(string(last), "\n"))
	if err != nil || !strings.HasSuffix(text, want) {
		t.Errorf("--replay: %v\n%s", err, text)
	}
	if o := run(t, "dump", kept); o.status != 0 || strings.Count(o.stdout, " from ") == 0 {
		t.Errorf("%+v", o)
	}
}

func TestRestartOfTheFuzzedProcessorIsAFinding(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	kept := filepath.Join(t.TempDir(), "kept")
	text := inNamespace(t, `
ip link set lo up multicast on && ip route add 239.0.0.0/8 dev lo || exit
node() { exec "$0" node --id $1 --bind 127.0.0.1:550$1 --multicast 239.192.7.1:5500 --insecure --rate 100 >/dev/null 2>&1; }
node 1 &
node 2 & target=$!
"$0" fuzz --target 127.0.0.1:5502 --time 2m --patience 2m --keep "$1" >"$1.out" & fuzz=$!
until [ -s "$1.out" ]; do kill -0 $fuzz || exit; sleep 0.1; done
kill -9 $target; wait $target
node 2 &
wait $fuzz
echo "status $?"
`, kept)
	if !strings.Contains(text, "was restarted; the last datagrams are in "+kept+"\nstatus 1\n") {
		t.Error(text)
	}
}

// A member with the key lies to another one, in the name of the third. They survive it, also over IPv6.
func TestFuzzOfASealedGroup(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	key := filepath.Join(t.TempDir(), "key")
	succeeds(t, "keygen", key)
	text := inNamespace(t, `
ip link set lo up || exit
node() { exec "$0" node --id $1 --bind [::1]:550$1 --peers [::1]:5501,[::1]:5502,[::1]:5503 --rate 100 --key "$key" >/dev/null 2>&1; }
key=$1
"$0" fuzz --target [::1]:5502 --time 2s --patience 2m --key "$key" &
fuzz=$!
until [ "$(wc -l </proc/net/packet)" -gt 1 ]; do sleep 0.1; done # fuzz must see how the configuration begins
node 1 & node 2 & node 3 &
wait $fuzz
"$0" fuzz --target [::1]:5502 --time 1s --patience 1h
for try in 1 2 3 4 5 6 7 8 9 10; do # a configuration that begins meanwhile can be read
	"$0" fuzz --target [::1]:5502 --time 1s --patience 5s --key "$key" 2>&1 | tee /dev/stderr | grep -q "the capture begins after" && break
done
`, key)
	for _, want := range []string{" changed datagrams were sent\nthe group delivers messages\n", "its datagrams are encrypted: name the key file with --key, or start the processors with --insecure",
		"the capture begins after this configuration was formed"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
}
