//go:build cgo

package sqlite

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

const testPageBytes = 4096

// interruptedCheckpoint returns the files of a database whose checkpoint has copied only the first page, with the new
// length. whole is the database after the checkpoint.
func interruptedCheckpoint(t testing.TB) (db, wal, whole []byte) {
	k := &keeper{path: t.TempDir() + "/db", schema: "CREATE TABLE a(n); INSERT INTO a VALUES(zeroblob(20000))"}
	_, err := k.Recover()
	testenv.Must(t, err)
	testenv.Must(t, k.exec("INSERT INTO a VALUES(zeroblob(20000)); UPDATE replica SET checkpoint = 'in the WAL'; COMMIT"))
	read := func(path string) []byte {
		b, err := os.ReadFile(path)
		testenv.Must(t, err)
		return b
	}
	db, wal = read(k.path), read(k.path+"-wal")
	k.close()
	whole = read(k.path)
	copy(db, whole[:testPageBytes])
	return db, wal, whole
}

func TestShortFileIsAcceptedOnlyIfItsWALHasTheMissingPages(t *testing.T) {
	db, wal, whole := interruptedCheckpoint(t)
	flipped := func(offset int) []byte {
		b := slices.Clone(wal)
		b[offset] ^= 1
		return b
	}
	for name, c := range map[string]struct {
		db, wal []byte
		want    string
	}{
		"only the first page is copied": {db, wal, "in the WAL"},
		"the last page is torn":         {whole[:len(whole)-100], wal, "in the WAL"},
		"an older page is missing":      {db[:len(db)-2*testPageBytes], wal, "cut short"},
		"the WAL is empty":              {db, nil, "cut short"},
		"the commit is missing":         {db, wal[:len(wal)-1], "cut short"},
		"a frame is damaged":            {db, flipped(len(wal) / 2), "cut short"},
		"a frame has another salt":      {db, flipped(walHeaderBytes + 8), "cut short"},
		"the header is damaged":         {db, flipped(walHeaderBytes - 1), "cut short"},
	} {
		k := &keeper{path: t.TempDir() + "/db"}
		testenv.Must(t, os.WriteFile(k.path, c.db, 0o600))
		testenv.Must(t, os.WriteFile(k.path+"-wal", c.wal, 0o600))
		checkpoint, err := k.Recover()
		if !strings.Contains(fmt.Sprint(string(checkpoint), err), c.want) {
			t.Errorf("%s: %q, %v; want %q", name, checkpoint, err, c.want)
		}
		if err == nil {
			if verdict, err := k.query("PRAGMA integrity_check"); verdict != "ok" {
				t.Errorf("%s: SQLite finds %q, %v", name, verdict, err)
			}
		}
		k.close()
	}
}

func FuzzCommittedPages(f *testing.F) {
	_, wal, _ := interruptedCheckpoint(f)
	f.Add(wal)
	f.Fuzz(func(t *testing.T, wal []byte) {
		if pages := committedPages(bytes.NewReader(wal), testPageBytes); len(pages)*testPageBytes > len(wal) {
			t.Errorf("%d bytes have %d pages", len(wal), len(pages))
		}
	})
}
