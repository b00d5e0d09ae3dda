package replica_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// byteCount is a machine that counts the bytes of its commands.
type byteCount struct {
	bytes    int64
	restored int64 // the count in the last snapshot that was restored
}

func (m *byteCount) Apply(command []byte) []byte { m.bytes += int64(len(command)); return nil }
func (m *byteCount) Snapshot(w io.Writer) error  { return binary.Write(w, binary.LittleEndian, m.bytes) }

func (m *byteCount) Restore(r io.Reader) error {
	err := binary.Read(r, binary.LittleEndian, &m.bytes)
	m.restored = m.bytes
	return err
}

// openByteCount opens a replica whose only voter is processor 1, and waits until it has counted want bytes.
func openByteCount(
	t *testing.T, c *evstest.Cluster, id evs.ProcessorID, dir string, want int64,
) (r *replica.Replica, restored int64) {
	t.Helper()
	m := new(byteCount)
	r, err := replica.Open(t.Context(), c.Handle(id), m, replica.Options{Name: "bytes", Voters: ids{1}, Dir: dir})
	testenv.Must(t, err)
	t.Cleanup(func() { r.Close() })
	var got byteCount
	testenv.Must(t, r.Read(t.Context(), func() { got = *m }))
	if got.bytes != want {
		t.Fatalf("replica %d has counted %d bytes, want %d", id, got.bytes, want)
	}
	return r, got.restored
}

func growLog(t *testing.T, r *replica.Replica, bytes int) {
	for command := make([]byte, 256<<10); bytes > 0; bytes -= len(command) {
		_, err := r.Do(t.Context(), command)
		testenv.Must(t, err)
	}
}

func liveHeap() int64 {
	var s runtime.MemStats
	runtime.GC()
	runtime.GC() // the second one empties the pools
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc)
}

func TestAppliedLogLeavesTheMemory(t *testing.T) {
	const size = 24 << 20
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		r, _ := openByteCount(t, c, 1, dir, 0)
		before := liveHeap()
		check := func(when string) {
			time.Sleep(time.Second)
			if grown := liveHeap() - before; grown > size/2 {
				t.Errorf("%s, %d bytes of log take %d bytes of memory", when, size, grown)
			}
		}
		growLog(t, r, size)
		check("after the commands")
		r.Close()
		openByteCount(t, c, 1, dir, size)
		check("after a restart")
	})
}

func TestOlderLogIsReadFromDisk(t *testing.T) {
	const size = 3 << 20
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r, _ := openByteCount(t, c, 1, t.TempDir(), 0)
		growLog(t, r, size)
		second, restored := openByteCount(t, c, 2, t.TempDir(), size)
		if restored != 0 {
			t.Errorf("the new replica has got %d bytes by a snapshot", restored)
		}
		var backup bytes.Buffer
		testenv.Must(t, r.Backup(t.Context(), &backup))
		r.Close()
		second.Close()
		dir := t.TempDir()
		testenv.Must(t, replica.RestoreBackup(&backup, dir, "bytes", 1))
		openByteCount(t, c, 1, dir, size)
	})
}

func openWithDamage(t *testing.T, c *evstest.Cluster, size int, file string, offset int64) *replica.Replica {
	dir := t.TempDir()
	r, _ := openByteCount(t, c, 1, dir, 0)
	growLog(t, r, size)
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	testenv.Must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damage"), offset)
	testenv.Must(t, err)
	return r
}

func wantBackup(t *testing.T, r *replica.Replica) {
	t.Helper()
	var backup bytes.Buffer
	testenv.Must(t, r.Backup(testContext(t), &backup))
	_, err := replica.CheckBackup(&backup)
	testenv.Must(t, err)
}

func TestIdleServiceReplacesItsDamagedSnapshotForABackup(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) { wantBackup(t, openWithDamage(t, c, 0, "snapshot-1", 0)) })
}

func TestOnlySupplierReplacesItsDamagedSnapshot(t *testing.T) {
	const size = 256 << 10
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		openWithDamage(t, c, size, "snapshot-1", 0)
		openByteCount(t, c, 2, t.TempDir(), size)
	})
}

func TestBackupReplacesDamagedFiles(t *testing.T) {
	const size = 1 << 20
	for name, x := range map[string]struct {
		file   string
		offset int64
	}{"preamble": {"log-1", 0}, "header": {"log-1", 45}, "record": {"log-1", size / 3}, "snapshot": {"snapshot-1", 0}} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				r := openWithDamage(t, c, size, x.file, x.offset)
				wantBackup(t, r)
			})
		})
	}
}

func TestSnapshotIsSentInsteadOfADamagedLog(t *testing.T) {
	const size = 1 << 20
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		openWithDamage(t, c, size, "log-1", size/3)
		if _, restored := openByteCount(t, c, 2, t.TempDir(), size); restored != size {
			t.Errorf("the new replica has got %d bytes by a snapshot, want %d", restored, size)
		}
	})
}
