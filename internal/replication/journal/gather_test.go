package journal

import (
	"bytes"
	"slices"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// writeOf returns a write whose entries have bodies of these lengths.
func writeOf(first uint64, lengths ...int) replication.Write {
	w := replication.Write{First: first}
	for i, n := range lengths {
		w.Entries = append(w.Entries, replication.Entry{Kind: replication.Commands, Body: bytes.Repeat([]byte{byte(i + 1)}, n)})
	}
	return w
}

func TestGatheredRecordEqualsCopiedOne(t *testing.T) {
	writes := []replication.Write{writeOf(1, gatherBytes, 0, gatherBytes-1, gatherBytes, 3*gatherBytes), {}, writeOf(6, 1)}
	want := make([]byte, frameBytes)
	for i := range writes {
		want = appendWrite(want, &writes[i])
	}
	frame(want, 5, 100)
	parts := new(gatherer).encode(writes)
	if n := frame(parts[0], 5, 100, parts[1:]...); n != int64(len(want)) || !bytes.Equal(slices.Concat(parts...), want) {
		t.Errorf("the record of %d bytes differs from the copied one of %d", n, len(want))
	}
	if &parts[1][0] != &writes[0].Entries[0].Body[0] {
		t.Error("a long body was copied")
	}
}

func TestRecordMayHaveMorePartsThanOneSystemCallTakes(t *testing.T) {
	set(t, &gatherBytes, 10)
	dir := t.TempDir()
	j := mustOpen(t, dir, replication.Stored{})
	w := writeOf(1, slices.Repeat([]int{10, 3}, 1500)...)
	if err := j.Write([]replication.Write{w}); err != nil {
		t.Fatal(err)
	}
	j.Close()
	mustOpen(t, dir, replication.Stored{Log: w.Entries}).Close()
}

func TestOnlyShortRecordsAreWrittenOverZeros(t *testing.T) {
	testenv.NotShort(t)
	d := newCrashDisk()
	j, _, err := open(t.Context(), d, "dir", "service")
	if err != nil {
		t.Fatal(err)
	}
	write := func(rounds int, lengths ...int) {
		for _, n := range slices.Repeat(lengths, rounds) {
			if err := j.Write([]replication.Write{writeOf(j.state.last+1, n)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(10, 400<<10, 64, 64)
	if extra := d.written - int(j.offset); extra > len(zeros)+30*len(zeroPage) {
		t.Errorf("%d zeros were written among long records, want %d at the beginning, and the rest of a page for each", extra, len(zeros))
	}
	write(20, 64)
	if size, _ := j.current.Size(); size <= j.offset {
		t.Error("short records still extend the file")
	}
}

// pageCounter counts the writes that cover only a part of a page that no earlier write has touched.
type pageCounter struct {
	file
	touched map[int64]bool
	partial int
}

func (c *pageCounter) WriteAt(b []byte, offset int64) (int, error) {
	size, end := int64(len(zeroPage)), offset+int64(len(b))
	for page := offset / size * size; page < end; page += size {
		if !c.touched[page] && (page < offset || page+size > end) {
			c.partial++
		}
		c.touched[page] = true
	}
	return c.file.WriteAt(b, offset)
}

func (c *pageCounter) writeVector(parts [][]byte, offset int64) (int, error) {
	return c.WriteAt(slices.Concat(parts...), offset)
}

// The kernel reads a page that is not in its cache before it writes a part of it.
func TestWritesReadNoPage(t *testing.T) {
	for _, length := range []int{64, 5000, 60_000, 100_000} {
		j, _, err := open(t.Context(), newCrashDisk(), "dir", "service")
		testenv.Must(t, err)
		c := &pageCounter{file: j.current, touched: map[int64]bool{0: true}}
		j.current = c
		for index := range uint64(100) {
			testenv.Must(t, j.Write([]replication.Write{writeOf(index+1, length)}))
			clear(c.touched) // all pages but the present one leave the cache
			c.touched[pageEnd(j.offset)-int64(len(zeroPage))] = true
		}
		if c.partial > 0 {
			t.Errorf("records of %d bytes cause %d reads", length, c.partial)
		}
	}
}
