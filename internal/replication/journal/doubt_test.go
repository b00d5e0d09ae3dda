package journal

import (
	"slices"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// doubtBench is a journal with the product's sizes, whose replica counts.
type doubtBench struct {
	*testing.T
	disk *crashDisk
	j    *Journal
}

func newDoubtBench(t *testing.T) *doubtBench {
	b := &doubtBench{T: t, disk: newCrashDisk()}
	var err error
	b.j, _, err = open(t.Context(), b.disk, "dir", "service")
	testenv.Must(t, err)
	return b
}

func (b *doubtBench) write(bytes int) error {
	return b.j.Write([]replication.Write{{
		Lineage: 7, Promised: 1, Counts: true, First: b.j.state.last + 1,
		Entries: []replication.Entry{{Epoch: 1, Kind: replication.Commands, Body: make([]byte, bytes)}},
	}})
}

// writeLong makes the records so long on average that the file gets no zeros, and ends it soon after the last one.
func (b *doubtBench) writeLong() {
	b.j.average = 4 * longRecord
	testenv.Must(b.T, b.write(int(longRecord)))
}

// changed returns a copy of the disk, in which a function has changed the last log file.
func (b *doubtBench) changed(change func(log []byte) []byte) *crashDisk {
	d := b.disk.restart(func() bool { return true })
	f := d.names[b.j.files[len(b.j.files)-1].name()]
	f.data = change(f.data)
	f.synced = slices.Clone(f.data)
	return d
}

func (b *doubtBench) inDoubt(d *crashDisk) bool {
	b.Helper()
	_, stored, err := open(b.Context(), d, "dir", "service")
	testenv.Must(b.T, err)
	return stored.InDoubt()
}

func TestEachFlippedBitOfAShortRecordAfterLongOnesLeavesADoubt(t *testing.T) {
	b := newDoubtBench(t)
	b.writeLong()
	start := b.j.offset
	testenv.Must(t, b.write(10))
	for bit := start * 8; bit < b.j.offset*8; bit++ {
		if !b.inDoubt(b.changed(func(log []byte) []byte { log[bit/8] ^= 1 << (bit % 8); return log })) {
			t.Errorf("bit %d of the record", bit-start*8)
		}
	}
}

func TestOnlyTheFormerLengthExcusesAnIncompleteRecord(t *testing.T) {
	for name, prepare := range map[string]func(b *doubtBench){
		"after a header": func(b *doubtBench) { b.j.Seal() },
		"after a record": func(*doubtBench) {},
	} {
		b := newDoubtBench(t)
		b.writeLong()
		prepare(b)
		former, _ := b.j.current.Size()
		b.writeLong()
		for _, size := range []int64{former, former + 1, former + int64(len(zeroPage))} {
			if got := b.inDoubt(b.changed(func(log []byte) []byte { return log[:size] })); got != (size != former) {
				t.Errorf("%s, with %d bytes more than before: the doubt is %v", name, size-former, got)
			}
		}
	}
}

// killedFile takes some pages, and then ends a write as kill -9 does.
type killedFile struct {
	file
	pages int
}

func (f *killedFile) WriteAt(b []byte, at int64) (n int, err error) {
	for ; n < len(b); f.pages-- {
		if f.pages == 0 {
			return n, errKilled
		}
		end := min(len(b), int(pageEnd(at+int64(n)+1)-at))
		f.file.WriteAt(b[n:end], at+int64(n))
		n = end
	}
	return n, nil
}

func (f *killedFile) writeVector(parts [][]byte, at int64) (int, error) {
	return f.WriteAt(slices.Concat(parts...), at)
}

func (f *killedFile) Truncate(int64) error { return errKilled }

func TestKillBetweenPagesLeavesNoDoubt(t *testing.T) {
	for pages := 0; ; pages++ {
		b := newDoubtBench(t)
		testenv.Must(t, b.write(10))
		b.j.current = &killedFile{b.j.current, pages}
		err := b.write(3 * len(zeroPage))
		if b.inDoubt(b.disk) {
			t.Errorf("after %d pages", pages)
		}
		if err == nil {
			return
		}
	}
}

func TestDoubtOutlastsAStartThatIsInterrupted(t *testing.T) {
	b := newDoubtBench(t)
	testenv.Must(t, b.write(10))
	testenv.Must(t, b.write(10))
	for operation := 0; ; operation++ {
		d := b.changed(func(log []byte) []byte { log[b.j.offset-1] ^= 1; return log })
		d.failure(operation, errPower)
		_, _, err := open(t.Context(), d, "dir", "service")
		for kept, after := range powerCuts(d) {
			if !b.inDoubt(after) {
				t.Errorf("after operation %d, keeping %s", operation, kept)
			}
		}
		if err == nil {
			return
		}
	}
}

// newSoleVoter returns a bench whose last record, which begins at start, is that of a sole voter.
func newSoleVoter(t *testing.T, bytes int) (b *doubtBench, start int64) {
	b = &doubtBench{T: t, disk: newCrashDisk()}
	var err error
	b.j, _, err = open(t.Context(), b.disk, "dir", "service#1")
	testenv.Must(t, err)
	w, err := replication.Override(&replication.Stored{Snapshot: replication.SnapshotInfo{Index: 1}}, []uint32{1}, 7)
	testenv.Must(t, err)
	w.First = 1
	testenv.Must(t, b.j.Write([]replication.Write{w}))
	start = b.j.offset
	testenv.Must(t, b.writeAlone(bytes))
	return b, start
}

func (b *doubtBench) writeAlone(bytes int) error {
	return b.j.Write([]replication.Write{{
		Head: b.j.state.Head, First: b.j.state.last + 1, Alone: true,
		Entries: []replication.Entry{{Epoch: 1, Kind: replication.Commands, Body: slices.Repeat([]byte{'x'}, bytes)}},
	}})
}

func (b *doubtBench) openAsSoleVoter(d *crashDisk) error {
	_, _, err := open(b.Context(), d, "dir", "service#1")
	return err
}

func TestSoleVoterRefusesEachFlippedBitOfItsLastRecord(t *testing.T) {
	testenv.OnRequest(t)
	b, start := newSoleVoter(t, 10)
	for bit := start * 8; bit < b.j.offset*8; bit++ {
		d := b.changed(func(log []byte) []byte { log[bit/8] ^= 1 << (bit % 8); return log })
		for range 2 { // The first attempt must leave the evidence.
			if err := b.openAsSoleVoter(d); err == nil || !strings.Contains(err.Error(), "stampede replica override") {
				t.Fatalf("bit %d of the record: %v", bit-start*8, err)
			}
		}
	}
	if b.openAsSoleVoter(b.changed(func(log []byte) []byte { clear(log[start:]); return log })) == nil {
		t.Error("zeros in place of the record and its receipt are accepted")
	}
}

func TestSoleVoterRefusesDamageThatSpansItsLastRecords(t *testing.T) {
	b, start := newSoleVoter(t, 1000)
	last := b.j.offset
	testenv.Must(t, b.writeAlone(1000))
	sector := last / 512 * 512
	if sector < start+frameBytes {
		t.Fatal("the sector must leave the beginning of the first record")
	}
	if b.openAsSoleVoter(b.changed(func(log []byte) []byte { clear(log[sector:][:512]); return log })) == nil {
		t.Error("the loss of two records is accepted, although the receipt of the second is there")
	}
}

// A file system may write zeros behind the new end of a file before the new length reaches the disk.
func TestSoleVoterGoesOnAfterAPowerCutInATruncation(t *testing.T) {
	start := func(b *doubtBench) { b.openAsSoleVoter(b.disk) }
	for name, c := range map[string]struct {
		isTorn bool
		act    func(*doubtBench)
	}{
		"stop":                      {act: func(b *doubtBench) { b.j.Close() }},
		"start":                     {act: start},
		"start after a torn record": {act: start, isTorn: true},
	} {
		b, offset := newSoleVoter(t, 100)
		f := b.disk.names["log-1"]
		if c.isTorn {
			clear(f.data[offset+frameBytes:])
		}
		before := slices.Clone(f.data)
		b.disk.failure(1, errPower)
		c.act(b)
		if len(f.data) >= len(before) {
			t.Fatalf("%s: the file was not truncated", name)
		}
		clear(before[len(f.data):])
		d := b.disk.restart(func() bool { return false })
		d.names["log-1"].data = before
		if err := b.openAsSoleVoter(d); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSoleVoterGoesOnWithAnySectorsOfAnUnsyncedRecord(t *testing.T) {
	const sector, sectors = 512, 6
	b, start := newSoleVoter(t, (sectors-1)*sector)
	for written := range 1 << sectors {
		d := b.changed(func(log []byte) []byte {
			before := slices.Concat(log[:start], appendEndMark(nil, b.j.salt, start), make([]byte, sectors*sector))
			clear(log[b.j.offset+markBytes:]) // The receipt comes only after the sync.
			for i := range sectors {
				if written>>i&1 == 0 {
					copy(log[i*sector:][:sector], before[i*sector:])
				}
			}
			return log
		})
		if err := b.openAsSoleVoter(d); err != nil {
			t.Errorf("with the sectors %06b: %v", written, err)
		}
	}
}

func TestWitnessedDataNeedTheirChecksumAndHistory(t *testing.T) {
	b := newDoubtBench(t)
	testenv.Must(t, b.write(10))
	for _, data := range []string{"a long value", "short"} {
		b.j.SetWitnessed([]byte(data))
		if got := b.j.Witnessed(); string(got) != data {
			t.Errorf("stored %q, and got %q", data, got)
		}
	}
	file := b.disk.names[witnessedName].data
	for i := range file {
		file[i] ^= 1
		if got := b.j.Witnessed(); got != nil {
			t.Errorf("with damage in byte %d: %q", i, got)
		}
		file[i] ^= 1
	}
	testenv.Must(t, b.j.Write([]replication.Write{{Lineage: 8}}))
	if got := b.j.Witnessed(); got != nil {
		t.Errorf("in another history: %q", got)
	}
}
