package surface

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

var (
	root    = flag.String("root", "../../..", "top of the source whose names are classified")
	release = flag.String("release", "", "write the promised names for package compat, as those of this `version`")
)

const reasonsFile = "testdata/local.txt"

func TestLocalNamesHaveAReason(t *testing.T) {
	testenv.NotShort(t)
	names := classify(load(t, *root))
	if *release != "" {
		writePromised(t, names)
	}
	reasons := readReasons(t)
	for _, n := range names {
		if testing.Verbose() {
			t.Log(n, n.class())
		}
		if n.class() != local {
			continue
		}
		if reasons[n.String()] == "" {
			t.Errorf("no other package uses %v: unexport it, show it in the manual or an example, or give the reason in %s", n, reasonsFile)
		}
		delete(reasons, n.String())
	}
	for _, stale := range slices.Sorted(maps.Keys(reasons)) {
		t.Errorf("%s is gone, or needs no reason any more: delete it from %s", stale, reasonsFile)
	}
}

// readReasons returns the reason for each name in reasonsFile.
func readReasons(t *testing.T) map[string]string {
	text, err := os.ReadFile(reasonsFile)
	testenv.Must(t, err)
	reasons := map[string]string{}
	for line := range strings.Lines(string(text)) {
		names, reason, _ := strings.Cut(line, "#")
		if words := strings.Fields(names); len(words) > 0 {
			for _, word := range words[1:] {
				reasons[words[0]+" "+word] = strings.TrimSpace(reason)
			}
		}
	}
	return reasons
}

func writePromised(t *testing.T, names []*name) {
	var text strings.Builder
	fmt.Fprintf(&text, "# The names that release %s promises. Package internal/suites/surface has written this file.\n", *release)
	for _, dir := range wholePackages {
		fmt.Fprintln(&text, dir, "*")
	}
	for _, n := range names {
		if n.isPromised() && slices.Contains(partialPackages, n.dir) {
			fmt.Fprintln(&text, n)
		}
	}
	testenv.Must(t, os.WriteFile("../compat/testdata/promised.txt", []byte(text.String()), 0o644))
}

func TestEachNameGetsItsClass(t *testing.T) {
	dir := t.TempDir()
	for file, text := range map[string]string{
		"go.mod": "module m\n",
		"wire/wire.go": `package wire
			type Header struct{ Kind Kind; Seq int; Flags int; Size int ` + "`json:\"size\"`" + ` }
			type Kind int
			const KindAck Kind = 1
			type Reader struct{}
			func (Reader) Next() {}
			func (Reader) Skip() {}
			func Parse() Header { Check(); return Header{} }
			func Check() {}
			func Dump() {}
			func PutHeader() {}
			func ReadRange() {}
			type ID int`,
		"wire/example_test.go": `package wire_test; import "m/wire"; func Example() { _ = wire.Parse().Kind }`,
		"wire/wire_test.go":    `package wire_test; import "m/wire"; func f() { wire.Check() }`,
		"evs/evs.go":           `package evs; import "m/wire"; func Self() wire.ID { wire.Dump(); return 0 }`,
		"internal/i/i.go":      `package i; type stream interface{ Next() }`,
		"docs/wire.md":         "Call `wire.PutHeader`, and read `Seq`. Flags is only a word here.",
		"CHANGELOG.md":         "`wire.ReadRange` is new.",
	} {
		testenv.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o755))
		testenv.Must(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644))
	}
	got := map[class][]string{}
	for _, n := range classify(load(t, dir)) {
		got[n.class()] = append(got[n.class()], n.inPackage())
	}
	for c, want := range map[class]string{
		shown:  "Self Header.Kind Header.Seq Parse PutHeader",
		needed: "Header Header.Size ID Kind KindAck",
		shared: "Dump Reader.Next",
		local:  "Check Header.Flags ReadRange Reader Reader.Skip",
	} {
		if names := strings.Join(got[c], " "); names != want {
			t.Errorf("%s: %s, want %s", c, names, want)
		}
	}
}
