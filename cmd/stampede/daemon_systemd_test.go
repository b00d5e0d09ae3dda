package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"stampede/internal/daemon/conf"
	"stampede/internal/testkit/testenv"
)

const unitDir = "../../examples/systemd"

// unit returns the options of a unit.
func unit(t *testing.T, name string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(unitDir, name))
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			all[key] = value
		}
	}
	return all
}

// The units have the same values as the program.
func TestUnitsFitTheProgram(t *testing.T) {
	service, socket := unit(t, "stampede.service"), unit(t, "stampede.socket")
	d := conf.New().Daemon
	mode, err := d.Mode.MarshalText()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ what, got, want string }{
		{"Type", service["Type"], "notify"},
		{"ListenStream", socket["ListenStream"], d.Socket},
		{"RuntimeDirectory", "/run/" + service["RuntimeDirectory"], filepath.Dir(d.Socket)},
		{"SocketMode", socket["SocketMode"], string(mode)},
		{"SocketGroup", socket["SocketGroup"], service["Group"]},
		{"RestartPreventExitStatus", service["RestartPreventExitStatus"], "2"},
		{"ExecReload", service["ExecReload"], "/usr/local/bin/stampede reload"},
	} {
		if c.got != c.want {
			t.Errorf("%s=%s, want %s", c.what, c.got, c.want)
		}
	}
	_, arg, _ := strings.Cut(service["ExecStart"], " ")
	if o := run(t, append(strings.Fields(arg), "--help")...); o.status != 0 {
		t.Errorf("ExecStart=%s: %+v", service["ExecStart"], o)
	}
}

// systemd never starts a unit again that depends on one whose start has failed, even if a later start succeeds.
func TestUnitsSurviveAFailedStartOfAnother(t *testing.T) {
	files, err := os.ReadDir(unitDir)
	testenv.Must(t, err)
	for _, file := range files {
		for _, option := range []string{"Requires", "Requisite", "BindsTo"} {
			if other := unit(t, file.Name())[option]; other != "" {
				t.Errorf("%s has %s=%s, want Wants and PartOf", file.Name(), option, other)
			}
		}
	}
}

func TestUnitsAreGoodToSystemd(t *testing.T) {
	testenv.NeedCommand(t, "systemd-analyze")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var paths []string
	for _, name := range []string{"stampede.service", "stampede.socket", "kv.service", "standby.service"} {
		text, err := os.ReadFile(filepath.Join(unitDir, name))
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(strings.NewReplacer("/usr/local/bin/stampede", self, "/usr/local/bin/kv", self, "/usr/local/bin/standby", self).Replace(string(text))), 0o600); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	out, err := exec.CommandContext(t.Context(), "systemd-analyze", append([]string{"verify"}, paths...)...).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("%v: %s", err, out)
	}
}

func TestLongStatusLeavesRoomForReady(t *testing.T) {
	for _, piece := range []string{"x", "x\n", "\U0001F40E"} {
		note := "READY=1\n" + statusLine(strings.Repeat(piece, 5000))
		if len(note) > 4096 || len(note) < 1000 || strings.Count(note, "\n") != 2 || !utf8.ValidString(note) {
			t.Errorf("the notification has %d bytes: %.40q", len(note), note)
		}
	}
}
