package fuzz

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

var update = flag.Bool("update", false, "write the seeds of FuzzProcessor; see fuzz/README.md")

// The seeds still fit the format: processors deliver messages from them.
func TestSeeds(t *testing.T) {
	if os.Getenv("SEEDS") != "" {
		printReached(t)
		return
	}
	if *update {
		writeSeeds(t, append(processorSeeds(t), kindSeeds(t)...))
		for _, b := range rareDatagrams() {
			testenv.Must(t, WriteSeed("../wire/testdata/fuzz/FuzzCheck", b))
		}
	}
	delivered, refused := 0, 0
	for _, file := range seedFiles(t, processorSeedFiles) {
		id, script := readSeed(t, file)
		r := playNew(t, id, script)
		delivered += r.got
		refused += r.refused()
	}
	t.Logf("%d messages delivered, %d datagrams refused", delivered, refused)
	if delivered == 0 || refused > delivered {
		t.Error("the seeds are not worth much: make new ones as fuzz/README.md says")
	}
}

const processorSeedFiles = "testdata/fuzz/FuzzProcessor/script-*"

func seedFiles(t testing.TB, pattern string) []string {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("%s: there are no seeds: %v", pattern, err)
	}
	return files
}

// readSeed reads a seed with a []byte, and maybe the id of a processor before it.
func readSeed(t testing.TB, file string) (id wire.ProcessorID, b []byte) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] { // byte('\x00') or []byte("...")
		name, value, _ := strings.Cut(strings.TrimSuffix(line, ")"), "(")
		value, err := strconv.Unquote(value)
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if name == "byte" {
			id = wire.ProcessorID(value[0]) + 1
		} else {
			b = []byte(value)
		}
	}
	return id, b
}

// seed is an input of FuzzProcessor.
type seed struct {
	ID     wire.ProcessorID
	Script []byte
}

// writeSeeds writes the seeds of FuzzProcessor in the place of those that are there.
func writeSeeds(t *testing.T, seeds []seed) {
	old, err := filepath.Glob(processorSeedFiles)
	for _, file := range old {
		err = cmp.Or(err, os.Remove(file))
	}
	for _, s := range seeds {
		text := fmt.Sprintf("go test fuzz v1\nbyte('\\x%02x')\n[]byte(%+q)\n", uint32(s.ID-1), s.Script)
		name := strings.Replace(processorSeedFiles, "*", fmt.Sprintf("%x", sha256.Sum256([]byte(text)))[:8], 1)
		err = cmp.Or(err, os.WriteFile(name, []byte(text), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// processorSeeds returns conversations of simulated processors and random datagrams: only what reaches code that the
// seeds before do not reach, without the records that are not needed for that.
func processorSeeds(t *testing.T) (seeds []seed) {
	if testing.CoverMode() == "" {
		t.Fatal("this needs -coverpkg")
	}
	var candidates []seed
	for id := range wire.ProcessorID(members) {
		for i := range uint64(3) {
			candidates = append(candidates, seed{id + 1, scriptOf(converse(t, id+1, i))})
		}
	}
	for i := range uint64(20) {
		candidates = append(candidates, seed{members + 1, strange(i)})
	}
	before := 0.0
	for _, s := range candidates {
		with := func(records [][]byte) float64 {
			return reached(t, append(slices.Clip(seeds), seed{s.ID, slices.Concat(records...)}))
		}
		records := recordsOf(s.Script)
		all := with(records)
		if all <= before {
			continue
		}
		before = all
		for n := len(records) / 2; n > 0; n /= 2 {
			for i := 0; i+n <= len(records); {
				if rest := slices.Concat(records[:i], records[i+n:]); with(rest) >= all {
					records = rest
				} else {
					i += n
				}
			}
		}
		s.Script = slices.Concat(records...)
		seeds = append(seeds, s)
		t.Logf("%.2f %% with %d bytes for processor %d", 100*all, len(s.Script), s.ID)
	}
	return seeds
}

// reached returns how much of the code these seeds reach. It uses another process, because the counters of this one cannot be
// cleared.
func reached(t *testing.T, seeds []seed) (part float64) {
	input, err := json.Marshal(seeds)
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(os.Args[0], "-test.run=^TestSeeds$")
	c.Env, c.Stdin = append(os.Environ(), "SEEDS=1"), bytes.NewReader(input)
	out := testenv.Output(t, c)
	if _, err := fmt.Sscan(out, &part); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return part
}

func printReached(t *testing.T) {
	var seeds []seed
	if err := json.NewDecoder(os.Stdin).Decode(&seeds); err != nil {
		t.Fatal(err)
	}
	for _, s := range seeds {
		playNew(t, s.ID, s.Script)
	}
	fmt.Println(testing.Coverage())
}

// recordsOf cuts a script into its records.
func recordsOf(script []byte) (records [][]byte) {
	for len(script) > 0 {
		n := recordBytes
		if op := script[0] % 8; op > 0 && op < 4 {
			n += int(binary.LittleEndian.Uint16(script[3:]))
		}
		records, script = append(records, script[:n]), script[n:]
	}
	return records
}
