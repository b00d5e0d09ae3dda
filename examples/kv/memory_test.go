package main

import (
	"bytes"
	"log"
	"math"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"stampede/internal/testkit/testenv"
)

func TestLowestLimitOfTheCgroupsCounts(t *testing.T) {
	for what, c := range map[string]struct {
		cgroups string
		files   map[string]string
		want    int64
	}{
		"no cgroups":    {"", nil, math.MaxInt64},
		"no limit":      {"0::/a\n", map[string]string{"a/memory.max": "max"}, math.MaxInt64},
		"in a parent":   {"0::/a/b\n", map[string]string{"a/b/memory.max": "300", "a/memory.max": "200", "c/memory.max": "100"}, 200},
		"a namespace":   {"0::/\n", map[string]string{"memory.max": "200"}, 200},
		"version 1":     {"5:cpu:/c\n4:memory:/a\n0::/\n", map[string]string{"memory/a/memory.limit_in_bytes": "200", "memory/c/memory.limit_in_bytes": "100"}, 200},
		"only the root": {"4:memory:/docker/a\n", map[string]string{"memory/memory.limit_in_bytes": "200"}, 200},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroups)}}
		for name, text := range c.files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := containerLimit(root); got != c.want {
			t.Errorf("%s: %d, want %d", what, got, c.want)
		}
	}
}

// Nothing calls look here, as if all commands came within a second.
func TestFastWriterIsStoppedAtTheLimit(t *testing.T) {
	_, address := openWith(t, 1<<20, 1)
	c, stored := dial(t, address), 0
	for stored < 100 && c.do(t, "SET", strconv.Itoa(stored), strings.Repeat("x", 100_000)) == "+OK\r\n" {
		stored++
	}
	if stored < 10 || stored > 11 {
		t.Errorf("%d values of 100 kB are stored in 1 MiB", stored)
	}
}

func TestFullStoreSaysOnceWhichMemoryItNeeds(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off") // so that look leaves the heap of the tests alone
	s, address := openWith(t, 1000, 1)
	var text strings.Builder
	before := log.Writer()
	log.SetOutput(&text)
	s.look()
	dial(t, address).do(t, "HSET", "key", "field", strings.Repeat("x", 1000))
	s.look()
	s.look()
	log.SetOutput(before)
	want := "-memory " + strconv.FormatInt(s.checkMemory()*5/4, 10) + ","
	if got := text.String(); strings.Count(got, "-memory") != 1 || !strings.Contains(got, want) {
		t.Errorf("got %q, want %q once", got, want)
	}
}

func TestRestoreAllocatesLittleMoreThanTheData(t *testing.T) {
	snapshot := at(0, nil)
	for i := range 100 {
		snapshot = append(snapshot, encode("SET", strconv.Itoa(i), strings.Repeat("x", 100_000))...)
	}
	var s store
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	testenv.Must(t, s.Restore(bytes.NewReader(snapshot)))
	runtime.ReadMemStats(&after)
	if taken := after.TotalAlloc - before.TotalAlloc; s.keys != 100 || taken > 2*uint64(len(snapshot)) {
		t.Errorf("%d bytes are allocated for %d keys in a snapshot of %d", taken, s.keys, len(snapshot))
	}
	for _, damaged := range [][]byte{snapshot[:len(snapshot)-1], at(0, []byte("\r\n")), at(0, []byte("*1\r\n$-5\r\nabcdefgh"))} {
		if s.Restore(bytes.NewReader(damaged)) == nil {
			t.Errorf("%.40q is restored", damaged)
		}
	}
	longest := encode("SET", strings.Repeat("k", maxCommand), strings.Repeat("x", maxText))
	testenv.Must(t, s.Restore(bytes.NewReader(at(0, longest))))
}

// The rest of the 2.5 times is needed for the log and the garbage.
func TestSmallValuesAndTheirSnapshotTakeAtMostTwiceWhatIsCounted(t *testing.T) {
	testenv.NotShort(t)
	for _, command := range []string{"SET key 1", "SET key 1 EX 100", "HSET key field 1", "HSET hash key 1"} {
		s, before := &store{}, int64(testenv.LiveHeap())
		for i := range 30_000 {
			s.Apply(at(1, encode(strings.Fields(strings.Replace(command, "key", strconv.Itoa(i), 1))...)))
		}
		snapshot := s.Freeze()
		if taken := int64(testenv.LiveHeap()) - before; taken > s.bytes*2 {
			t.Errorf("%s: %d bytes are counted, and %d taken", command, s.bytes, taken)
		}
		runtime.KeepAlive(snapshot)
	}
}
