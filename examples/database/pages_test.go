package main

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"

	"stampede/internal/testkit/testenv"
)

func pageOf(file []byte, id uint64) []byte { return file[int(id)*os.Getpagesize():] }

// latestMeta returns the meta page of the last transaction.
func latestMeta(file []byte) []byte {
	const transactionAt = 64
	if second := pageOf(file, 1); native.Uint64(second[transactionAt:]) > native.Uint64(file[transactionAt:]) {
		return second
	}
	return file
}

// rootOfRows returns the top page of the rows, which is a branch in these tests.
func rootOfRows(file []byte) []byte {
	_, value, _ := bytes.Cut(pageOf(file, native.Uint64(latestMeta(file)[rootAt:])), rowsBucket)
	return pageOf(file, native.Uint64(value))
}

func secondChild(branch []byte) []byte { return branch[headerBytes+elementBytes+8:][:8] }

func freeList(file []byte) []byte { return pageOf(file, native.Uint64(latestMeta(file)[freeListAt:])) }

func freeUsedPage(file []byte) []byte {
	copy(freeList(file)[headerBytes:], secondChild(rootOfRows(file)))
	return file
}

func inflateFreeList(file []byte) []byte {
	native.PutUint16(freeList(file)[10:], longFreeList)
	native.PutUint64(freeList(file)[headerBytes:], 1<<40)
	return file
}

// lowerFirstKey changes a key of a branch so that searches still find all rows.
func lowerFirstKey(file []byte) []byte {
	first := rootOfRows(file)[headerBytes:]
	copy(first[native.Uint32(first):], key(0))
	return file
}

func makeCycle(file []byte) []byte {
	root := rootOfRows(file)
	copy(secondChild(root), root)
	return file
}

func openTable(t testing.TB) *table {
	m := newTable(t.TempDir())
	t.Cleanup(m.close)
	_, err := m.Recover()
	testenv.Must(t, err)
	return m
}

// grow inserts rows in several transactions, which reuse the free pages.
func grow(t testing.TB, m *table) {
	m.db.NoSync = true
	for range 3 {
		for range 5 {
			m.insert(make([]byte, os.Getpagesize()/4))
		}
		testenv.Must(t, m.Commit([]byte("checkpoint")))
	}
}

func verify(t testing.TB, m *table) error {
	sum, err := m.Verify()(t.Context())
	if err == nil && sum != m.Digest() {
		return errors.New("the rows have changed")
	}
	return err
}

// damagedTable returns an open table whose file has changed under it.
func damagedTable(t testing.TB, harm func([]byte) []byte) *table {
	m := openTable(t)
	grow(t, m)
	f, err := os.OpenFile(m.path, os.O_RDWR, 0)
	testenv.Must(t, err)
	defer f.Close()
	file, err := io.ReadAll(io.LimitReader(f, m.tx.Size()))
	testenv.Must(t, err)
	_, err = f.WriteAt(harm(file), 0)
	testenv.Must(t, err)
	return m
}

// wantUsableSnapshot restores a snapshot of m, and checks that later commits keep its rows.
func wantUsableSnapshot(t *testing.T, m *table) {
	var snapshot bytes.Buffer
	testenv.Must(t, m.Snapshot(&snapshot))
	restored := newTable(t.TempDir())
	defer restored.close()
	testenv.Must(t, restored.Restore(&snapshot))
	if restored.Digest() != m.Digest() {
		t.Error("the snapshot has another digest")
	}
	grow(t, restored)
	testenv.Must(t, verify(t, restored))
}

func TestDamageBesideTheRowsFailsVerifyAndIsRepairedByRestore(t *testing.T) {
	for what, harm := range map[string]func([]byte) []byte{
		"free page": freeUsedPage, "count of free pages": inflateFreeList, "key of a branch": lowerFirstKey,
	} {
		t.Run(what, func(t *testing.T) {
			m := damagedTable(t, harm)
			if err := verify(t, m); !errors.Is(err, errUnwritable) {
				t.Errorf("Verify: %v", err)
			}
			wantUsableSnapshot(t, m)
			m.close()
			testenv.Must(t, importFile(io.Discard, m.path))
		})
	}
}

func TestChecksEndDespiteACycle(t *testing.T) {
	m := damagedTable(t, makeCycle)
	if verify(t, m) == nil {
		t.Error("Verify succeeds")
	}
	if _, err := m.Recover(); err == nil {
		t.Error("Recover succeeds")
	}
	if importFile(io.Discard, m.path) == nil {
		t.Error("the import succeeds")
	}
}

func TestIntactViewsPassAfterLaterCommits(t *testing.T) {
	m := openTable(t)
	grow(t, m)
	random := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		recompute := m.Verify()
		for range 3 {
			for range random.IntN(200) {
				m.insert(make([]byte, random.IntN(1<<random.IntN(15))))
			}
			first := random.Uint64N(m.meta.LastID)
			for i := range random.Uint64N(500) {
				testenv.Must(t, m.rows.Delete(key(first+i)))
			}
			testenv.Must(t, m.Commit(make([]byte, random.IntN(2000))))
		}
		_, err := recompute(t.Context())
		testenv.Must(t, err)
	}
}

// FuzzPages changes bytes of a file. Verify must end, and what passes it must be usable.
func FuzzPages(f *testing.F) {
	for id := range uint8(12) {
		for _, at := range []uint16{0, 8, 10, 12, 16, 24} {
			f.Add(id, at, []byte{3})
		}
	}
	f.Fuzz(func(t *testing.T, id uint8, at uint16, change []byte) {
		m := damagedTable(t, func(file []byte) []byte {
			data := pageOf(file, metaPages) // bbolt has checksums for the meta pages
			copy(data[(int(id)*os.Getpagesize()+int(at))%len(data):], change)
			return file
		})
		if verify(t, m) == nil {
			wantUsableSnapshot(t, m)
		}
	})
}

func TestOnlyDamageAsksForARestore(t *testing.T) {
	testenv.NotShort(t)
	holder := openTable(t)
	damaged := holder.path + ".damaged"
	testenv.Must(t, os.WriteFile(damaged, make([]byte, 1<<16), 0o600))
	for path, restore := range map[string]bool{holder.path: false, holder.path + "/below-a-file": false, damaged: true} {
		d := database{path: path}
		if _, err := d.Recover(); err == nil || errors.Is(err, errors.ErrUnsupported) == restore {
			t.Errorf("%s: Recover returns %#v", path, err)
		}
		d.close()
	}
}

func TestVerifyTellsALostFileFromOneThatCannotBeOpened(t *testing.T) {
	table := openTable(t)
	want := func(damaged bool) {
		t.Helper()
		if _, err := table.Verify()(t.Context()); err == nil || errors.Is(err, errors.ErrUnsupported) == damaged {
			t.Errorf("Verify returns %#v", err)
		}
	}
	testenv.Must(t, os.Remove(table.path))
	want(true)
	testenv.Must(t, os.Symlink(table.path, table.path)) // makes opening fail, as a lack of file descriptors does
	want(false)
}
