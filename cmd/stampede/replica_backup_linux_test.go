package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// longBackup returns a backup that exceeds the buffer of a pipe.
func longBackup(t *testing.T) string {
	var b strings.Builder
	state := bytes.Repeat([]byte("\x00\x1b\xff\n"), 100_000)
	testenv.Must(t, replica.NewBackup(&b, "kv", bytes.NewReader(state), int64(len(state))))
	return b.String()
}

func TestBackupPassesThroughStandardStreams(t *testing.T) {
	dir, backup := filepath.Join(t.TempDir(), "data"), longBackup(t)
	piped := func(stdin string, arg ...string) outcome {
		cmd := program(t, arg...)
		cmd.Stdin = strings.NewReader(stdin)
		return runWith(t, cmd)
	}
	restore := []string{"replica", "restore", "/dev/stdin", dir, "--id", "1", "--yes"}
	for _, damaged := range []string{"", backup[:30], backup[:200_000], backup[:len(backup)-1], backup + "x"} {
		o := piped(damaged, restore...)
		if _, err := os.Stat(dir); o.status == 0 || !strings.Contains(o.stderr, "backup") || err == nil {
			t.Fatalf("%d of %d bytes: %+v; the directory: %v", len(damaged), len(backup), o, err)
		}
	}
	wantParts(t, piped(backup, restore...).stdout, "A new history of kv", "at this host only", "stampede replica voters")
	o := piped("", "replica", "backup", dir, "/dev/stdout")
	wantParts(t, o.stderr, "The backup is complete")
	wantParts(t, piped(o.stdout, "replica", "check", "/dev/stdin").stdout, "The backup is complete")
}

func TestSignalEndsARestoreFromAStalledPipe(t *testing.T) {
	pipe, dir, backup := filepath.Join(t.TempDir(), "pipe"), filepath.Join(t.TempDir(), "data"), longBackup(t)
	testenv.Must(t, syscall.Mkfifo(pipe, 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	writeAndStall := func(w io.Writer) error {
		_, err := io.WriteString(w, backup[:len(backup)-1])
		cancel()
		<-t.Context().Done()
		return err
	}
	backedUp := make(chan error)
	go func() {
		_, err := backUp(ctx, writeAndStall, pipe)
		backedUp <- err
	}()
	for _, err := range []error{restore(ctx, io.Discard, pipe, dir, "1", "", true), <-backedUp} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the verb ends with %v", err)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the directory remains")
	}
}
