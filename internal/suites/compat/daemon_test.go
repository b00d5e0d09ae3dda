package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

var (
	verbLine = regexp.MustCompile(`(?m)^  ([a-z-]+) +[A-Z]`)
	flagLine = regexp.MustCompile(`(?m)^ +(?:-\w, )?(--[a-z-]+)`)
)

// usage returns all verbs of a program with their flags.
func usage(t *testing.T, program string, verb ...string) (all []string) {
	help := output(t, "", append(append([]string{program}, verb...), "--help")...)
	for _, m := range flagLine.FindAllStringSubmatch(help, -1) {
		all = append(all, strings.Join(append(verb, m[1]), " "))
	}
	for _, m := range verbLine.FindAllStringSubmatch(help, -1) {
		all = append(all, usage(t, program, append(slices.Clip(verb), m[1])...)...)
	}
	return all
}

// deletedFlags are flags of the last release whose replacements the changelog names.
var deletedFlags = []string{"bench --fabric", "bench --long", "bench --limits", "sim --figures", "lab --figure", "lab --times"}

// testCommands looks for the released verbs and flags.
func (r *release) testCommands(t *testing.T) {
	missing(t, "stampede", usage(t, r.older), append(usage(t, r.newer), deletedFlags...))
}

// missing reports what is in the old list and not in the new one.
func missing(t *testing.T, what string, old, now []string) {
	t.Helper()
	if len(old) == 0 {
		t.Errorf("%s: there is nothing to compare", what)
	}
	for _, s := range old {
		if !slices.Contains(now, s) {
			t.Errorf("%s: %s is missing", what, s)
		}
	}
}

// testDaemon runs daemons of both versions with released settings and keys. Released clients use both. What they and
// programs like Prometheus get from the present daemon has all that they know.
func (r *release) testDaemon(t *testing.T) {
	older, newer := r.daemon(t, r.older), r.daemon(t, r.newer)
	message := fields(t, older.exchange(t, r.older))
	missing(t, "recv --json of a released client", message, fields(t, newer.exchange(t, r.older)))
	missing(t, "recv --json", message, fields(t, newer.exchange(t, r.newer)))
	older.stream(t, r.newer, r.newer)
	newer.stream(t, r.older, r.newer)
	newer.stream(t, r.newer, r.older)
	for _, verb := range []string{"clients", "groups", "members", "status"} {
		old := fields(t, older.ask(t, r.older, verb, "--json"))
		missing(t, verb+" --json of a released client", old, fields(t, newer.ask(t, r.older, verb, "--json")))
		missing(t, verb+" --json", old, fields(t, newer.ask(t, r.newer, verb, "--json")))
	}
	for _, path := range []string{"/healthz", "/readyz"} {
		older.get(t, path)
		newer.get(t, path)
	}
	missing(t, "/status", fields(t, older.get(t, "/status")), fields(t, newer.get(t, "/status")))
	missing(t, "/metrics", metrics(older.get(t, "/metrics")), metrics(newer.get(t, "/metrics")))
}

// daemon is a running daemon.
type daemon struct{ socket, http string }

// daemon starts a daemon with a settings file and a key of the released version.
func (r *release) daemon(t *testing.T, program string) *daemon {
	dir := t.TempDir()
	socket, settings := filepath.Join(dir, "s"), filepath.Join(dir, "stampede.toml")
	output(t, dir, r.older, "keygen", "key")
	text := output(t, dir, r.older, "config", "show", "--config", filepath.Join(r.dir, "examples/stampede.toml"), "--key", filepath.Join(dir, "key"),
		"--cluster", dir, "--expect", "1", "--bind", "127.0.0.1:0", "--daemon-socket", socket, "--daemon-http", "127.0.0.1:0")
	testenv.Must(t, os.WriteFile(settings, []byte(text), 0o600))
	missing(t, "config show", strings.Split(text, "\n"), strings.Split(output(t, dir, program, "config", "show", "--config", settings), "\n"))

	p := start(t, program, "daemon", "--config", settings)
	d := &daemon{socket, "http://" + p.Await(t, `serving HTTP" address=(\S+)`)}
	d.ask(t, r.older, "wait", "--timeout", "1m")
	return d
}

// exchange lets a program receive a message, and returns what it writes. It goes on to receive until the test ends.
func (d *daemon) exchange(t *testing.T, program string) string {
	group := filepath.Base(program)
	p := start(t, program, "recv", group, "--json", "--socket", d.socket)
	d.ask(t, program, "wait", group, "--timeout", "1m")
	d.ask(t, program, "send", "--group", group, "hello")
	return p.Await(t, `(.*}\n)`)
}

// stream passes more messages from one program to another than any socket or ring holds, and checks them.
func (d *daemon) stream(t *testing.T, sender, receiver string) {
	const n = 3000
	group := "from " + filepath.Base(sender)
	var lines strings.Builder
	for i := range n {
		fmt.Fprintln(&lines, i, strings.Repeat("x", i*i%2000))
	}
	var got strings.Builder
	recv := exec.CommandContext(testenv.Context(t), receiver, "recv", group, "--raw", "--count", fmt.Sprint(n), "--socket", d.socket)
	recv.Stdout = &got
	testenv.Must(t, recv.Start())
	d.ask(t, sender, "wait", group, "--timeout", "5m")
	send := exec.CommandContext(testenv.Context(t), sender, "send", "--lines", "--group", group, "--socket", d.socket)
	send.Stdin = strings.NewReader(lines.String())
	if err := errors.Join(send.Run(), recv.Wait()); err != nil || got.String() != lines.String() {
		t.Errorf("%s to %s: %d of %d bytes, or others: %v", sender, receiver, got.Len(), lines.Len(), err)
	}
}

// ask runs a client of the daemon.
func (d *daemon) ask(t *testing.T, program string, args ...string) string {
	t.Helper()
	return output(t, "", append([]string{program}, append(args, "--socket", d.socket)...)...)
}

func (d *daemon) get(t *testing.T, path string) string {
	t.Helper()
	a, err := http.Get(d.http + path)
	testenv.Must(t, err)
	defer a.Body.Close()
	text, err := io.ReadAll(a.Body)
	if err != nil || a.StatusCode != http.StatusOK {
		t.Errorf("%s: %s, %v", path, a.Status, err)
	}
	return string(text)
}

// metrics returns the names of metrics.
func metrics(text string) (names []string) {
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") {
			names = append(names, line[:strings.IndexAny(line, "{ ")])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// fields returns the paths of all fields in JSON values, with their kinds.
func fields(t *testing.T, text string) []string {
	t.Helper()
	all := map[string]bool{}
	var add func(path string, v any)
	add = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			delete(v, "trouble") // a busy host has some
			for k, v := range v {
				add(path+"."+k, v)
			}
		case []any:
			for _, v := range v {
				add(path+"[]", v)
			}
		default:
			all[fmt.Sprintf("%s (%T)", path, v)] = true
		}
	}
	for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
		var v any
		testenv.Must(t, d.Decode(&v))
		add("", v)
	}
	return slices.Sorted(maps.Keys(all))
}
