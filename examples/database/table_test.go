package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	if os.Args[0] == name { // a test has started this process as a replica
		main()
		return
	}
	os.Exit(testenv.Run(m))
}

// A word after a replica's flags must not be sent to the service as a command.
func TestStrayWordsAreRefused(t *testing.T) {
	testenv.Real(t)
	for _, words := range []string{"-id 1 -voters 1 2 3", "import old.db 2"} {
		cmd := exec.Command(os.Args[0], strings.Fields(words)...)
		cmd.Args[0] = name
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 2 || !strings.Contains(string(out), `"2" is no flag`) {
			t.Errorf("%s: %v, %s", words, cmd.ProcessState, out)
		}
	}
}

// tableWithRow returns a closed table with one row that no replica has written.
func tableWithRow(t *testing.T, key []byte) *table {
	old := newTable(t.TempDir())
	_, err := old.Recover()
	testenv.Must(t, err)
	testenv.Must(t, old.rows.Put(key, []byte("old")))
	testenv.Must(t, old.tx.Commit())
	old.close()
	return old
}

// backupOf returns what importFile makes of a file with one row.
func backupOf(t *testing.T, key []byte) (io.Reader, error) {
	var backup bytes.Buffer
	return &backup, importFile(&backup, tableWithRow(t, key).path)
}

func TestImportRefusesOtherKeys(t *testing.T) {
	if _, err := backupOf(t, []byte("short")); err == nil || !strings.Contains(err.Error(), "8 bytes") {
		t.Errorf("got %v", err)
	}
}

func TestImportedRowsAndTimersSurviveRestarts(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		backup, err := backupOf(t, key(7))
		testenv.Must(t, err)
		testenv.Must(t, replica.RestoreBackup(backup, dir, name, 1))
		// run starts the replica, sends commands, and compares the answers and the rows afterwards.
		run := func(restores uint64, want string, commands ...string) {
			t.Helper()
			m := newTable(dir)
			defer m.close()
			o := replica.Options{Name: name, Dir: dir, MinVersion: 1, MaxVersion: 1}
			r, err := replica.Open(t.Context(), c.Handle(1), m, o)
			testenv.Must(t, err)
			defer r.Close()
			var got strings.Builder
			for _, command := range commands {
				if err := send(testenv.Context(t), client.Options{Dial: r.Dial}, []byte(command), &got); err != nil {
					fmt.Fprintln(&got, err)
				}
			}
			time.Sleep(2 * time.Second)
			testenv.Must(t, r.Read(t.Context(), func() { m.query([]byte("0"))(&got) }))
			if n := r.Stats().Restores; got.String() != want || n != restores {
				t.Fatalf("after %d restores:\n%swant %d, and\n%s", n, &got, restores, want)
			}
		}
		const old, tea = "7 \"old\"\n", "8 \"tea\"\n"
		run(1, "8\n9\ndeleted\n"+old+tea, "insert-for 20s tea", "insert", "delete 9")
		run(0, "refused: there is no such row\n"+old+tea, "delete 9")
		time.Sleep(20 * time.Second)
		run(0, old)
		testenv.Must(t, os.WriteFile(newTable(dir).path, []byte("damaged"), 0o600))
		run(1, "10\n"+old+"10 \"new\"\n", "insert new")
	})
}

func TestLaterVersionKeepsTimersAndIDs(t *testing.T) {
	m, now := newTable(t.TempDir()), time.Unix(1000, 0)
	_, err := m.Recover()
	testenv.Must(t, err)
	defer m.close()
	var r replica.Recorder
	r.Step(m, replica.Step{Cause: replica.Upgrade}, nil)
	for _, command := range []string{"insert-for 1s tea", "insert coffee", "delete 2"} {
		r.Step(m, replica.Step{Time: now}, []byte(command))
	}
	r.Step(m, replica.Step{Cause: replica.Upgrade, Version: 2}, nil)
	r.Step(m, replica.Step{Version: 2}, []byte("insert milk"))
	r.Step(m, replica.Step{Cause: replica.Alarm, Version: 2, Time: r.Alarm}, nil)
	var rows strings.Builder
	if m.query([]byte("0"))(&rows); rows.String() != "3 \"milk\"\n" {
		t.Errorf("the rows are\n%s", &rows)
	}
}

func TestRecoverRefusesRowsWithoutACheckpoint(t *testing.T) {
	m := tableWithRow(t, key(1))
	defer m.close()
	if _, err := m.Recover(); err == nil || !strings.Contains(err.Error(), "no checkpoint") {
		t.Errorf("got %v", err)
	}
}
