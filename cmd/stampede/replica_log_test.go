package main

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/daemon"
	"stampede/internal/replication"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// backupOf returns the path of a backup with an entry for each command. The last one is not committed.
func backupOf(t *testing.T, commands ...string) string {
	s := replication.Stored{Lineage: 7, Committed: uint64(len(commands) - 1)}
	for i, command := range commands {
		body := replication.Batch{}.Append([]byte(command))
		body[4] = byte(i) // another run of the program, so that it is no repetition
		s.Log = append(s.Log, replication.Entry{Epoch: 1, Kind: replication.Commands, Body: body})
	}
	var b bytes.Buffer
	testenv.Must(t, journal.WriteBackup(&b, "kv", &s, nil, nil))
	path := filepath.Join(t.TempDir(), "kv.backup")
	testenv.Must(t, os.WriteFile(path, b.Bytes(), 0o600))
	return path
}

func TestLogKeepsCommandsText(t *testing.T) {
	commands := []string{"", "grüße <&>", "a\n9.1 - 0 \"\" forged\r\x1b[2J\x7f\u009b\t", "\xff\x9b\x00", "last"}
	file := backupOf(t, commands...)
	for _, format := range []string{"--json=false", "--json"} {
		o := run(t, "replica", "log", file, "--uncommitted", format)
		lines := strings.Split(strings.TrimSuffix(o.stdout, "\n"), "\n")
		if o.status != 0 || len(lines) != len(commands) || !strings.Contains(lines[1], commands[1]) {
			t.Fatalf("%+v", o)
		}
		for i, line := range lines {
			if strings.ContainsFunc(line, func(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar }) {
				t.Errorf("line %q has a control character", line)
			}
			if format != "--json" {
				continue
			}
			var l struct {
				Entry       int
				Uncommitted bool
				Text        string
				Base64      []byte
			}
			testenv.Must(t, json.Unmarshal([]byte(line), &l))
			if l.Text+string(l.Base64) != commands[i] || l.Entry != i+1 || l.Uncommitted != (commands[i] == "last") {
				t.Errorf("command %q is printed as %s", commands[i], line)
			}
		}
	}
}

func TestLogSaysWhatItLeavesOut(t *testing.T) {
	file := backupOf(t, "a", "b", "c")
	for flags, want := range map[string]outcome{
		"":                       {stdout: "1.1 - 0 \"\" a\n2.1 - 0 \"\" b\n", stderr: "Left out: entries 3 to 3"},
		"--from 2 --until 2":     {stdout: "2.1 - 0 \"\" b\n", stderr: "Read entries 2 to 2."},
		"--from 3":               {stderr: "--uncommitted shows them"},
		"--from 3 --uncommitted": {stdout: "3.1? - 0 \"\" c\n", stderr: "Read entries 3 to 3."},
		"--from 3 --until 3":     {status: failed, stderr: "not known to be committed"},
		"--from 9":               {status: failed, stderr: "the log ends at entry 3"},
		"--until 0":              {status: wrongUsage, stderr: "names no entry"},
	} {
		o := run(t, append([]string{"replica", "log", file}, strings.Fields(flags)...)...)
		if o.status != want.status || o.stdout != want.stdout || !strings.Contains(o.stderr, want.stderr) {
			t.Errorf("%s: %+v", flags, o)
		}
	}
}

func TestLogNamesACompressedBackupOfAnArchive(t *testing.T) {
	archive := filepath.Dir(backupOf(t, "first", "second"))
	later, err := os.ReadFile(backupOf(t, "first", "second", "third", "fourth"))
	testenv.Must(t, err)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	w.Write(later)
	testenv.Must(t, w.Close())
	testenv.Must(t, os.WriteFile(filepath.Join(archive, "later.backup.gz"), packed.Bytes(), 0o600))
	if o := run(t, "replica", "log", archive); o.status == 0 || !strings.Contains(o.stderr, "later.backup.gz: it is compressed with gzip") {
		t.Errorf("%+v", o)
	}
	testenv.Must(t, os.WriteFile(filepath.Join(archive, "later.backup"), later, 0o600))
	if o := run(t, "replica", "log", archive); o.status != 0 || !strings.Contains(o.stdout, "third") {
		t.Errorf("with an unpacked copy: %+v", o)
	}
}

func TestLogOfARunningReplicaAndRestoreUntil(t *testing.T) {
	d, dir := startDaemons(t, 1, daemon.ServerOptions{})[0], t.TempDir()
	data, file, restored := filepath.Join(dir, "data"), filepath.Join(dir, "backup"), filepath.Join(dir, "restored")
	r := d.openReplica(t, data, 1)
	count(t, r, "1")
	testenv.Must(t, r.Snapshot(t.Context()))
	count(t, r, "2")
	until := r.Status().Applied
	count(t, r, "3")
	o := run(t, "replica", "log", data, "--uncommitted")
	if strings.Count(o.stdout, "\n") != 2 || !strings.Contains(o.stderr, "which a snapshot has replaced") {
		t.Errorf("%+v", o)
	}
	r.Close()
	succeeds(t, "replica", "backup", data, file) // A sole voter is current even if it is stopped.
	o = run(t, "replica", "restore", file, restored, "--id", "1", "--yes", "--until", fmt.Sprint(until))
	wantParts(t, o.stdout, fmt.Sprintf("begins after entry %d.", until))
	count(t, d.openReplica(t, restored), "3")
}

func TestBackupReplacesAnotherHistoryOnlyAfterARestoreThatRuns(t *testing.T) {
	d, dir := startDaemons(t, 1, daemon.ServerOptions{})[0], t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	file := path("backup")
	keeps := func(words ...string) {
		t.Helper()
		before, _ := os.ReadFile(file)
		o := run(t, append([]string{"replica", "backup"}, words...)...)
		if after, _ := os.ReadFile(file); o.status == 0 || !strings.Contains(o.stderr, "is kept") || !bytes.Equal(before, after) {
			t.Errorf("%q: %+v", words, o)
		}
	}
	r := d.openReplica(t, path("first"), 1)
	count(t, r, "1")
	r.Close()
	succeeds(t, "replica", "backup", path("first"), file)

	r = d.openReplica(t, path("empty"), 1) // The service bootstraps again, as after the loss of its disk.
	count(t, r, "1")
	keeps(path("empty"), file)
	r.Close()

	succeeds(t, "replica", "restore", file, path("restored"), "--id", "1", "--yes")
	keeps(path("restored"), file)
	r = d.openReplica(t, path("restored"))
	count(t, r, "2")
	keeps(path("restored"), file, "--stopped")
	succeeds(t, "replica", "backup", path("restored"), file, "--socket", d.socket)
	keeps(path("first"), file, "--stopped")
}

func TestBackupOfADirectoryMustBeCurrent(t *testing.T) {
	testenv.NotShort(t)
	ds, dir := startDaemons(t, 3, daemon.ServerOptions{}), t.TempDir()
	path := func(name any) string { return filepath.Join(dir, fmt.Sprint(name)) }
	var rs []*replica.Replica
	for i, d := range ds {
		rs = append(rs, d.openReplica(t, path(i), 1, 2, 3))
	}
	for i, r := range rs {
		count(t, r, fmt.Sprint(i+1))
	}
	rs[2].Close()
	succeeds(t, "replica", "backup", path(2), path("old"), "--stopped")
	count(t, rs[0], "4")
	count(t, rs[0], "5")
	succeeds(t, "replica", "backup", path(0), path("new"), "--socket", ds[0].socket)
	succeeds(t, "replica", "restore", path("old"), path("restored"), "--id", "3", "--yes")
	refuses := func(want string, words ...string) {
		t.Helper()
		if o := run(t, append([]string{"replica", "backup"}, words...)...); o.status == 0 || !strings.Contains(o.stderr, want) {
			t.Errorf("%q: %+v", words, o)
		}
	}
	refuses("no replica runs", path(2), path("other"))
	refuses("is kept", path(2), path("new"), "--stopped")
	refuses("another history", path("restored"), path("other"), "--socket", ds[0].socket)
	refuses("committed entries", path(2), path("other"), "--socket", ds[0].socket)
	refuses("cannot tell", path(0), path("other"), "--socket", path("none"))
	rs[0].Close()
	rs[1].Close()
	ds[2].openReplica(t, path(2)) // It runs, but has no majority.
	refuses("is not ready", path(2), path("other"))
	if _, err := os.Stat(path("other")); err == nil {
		t.Error("a refused backup has left its file")
	}
}

func TestStatusShowsABlockedArchive(t *testing.T) {
	all := []replica.Status{{Processor: 1}, {Processor: 2, ArchiveProblem: "it is\nfull"}}
	var out strings.Builder
	testenv.Must(t, (&remote{out: &out}).writeService(newServiceStatus("kv", []evs.ProcessorID{1, 2}, all)))
	wantParts(t, out.String(), "\narchive  blocked at 2, whose log grows: it is\\nfull\n")
}
