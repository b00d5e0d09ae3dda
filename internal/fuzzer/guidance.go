package fuzzer

import (
	"bytes"
	"context"
	_ "embed" // for guidanceSource
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Go's instrumentation for fuzzing calls an empty function at each comparison, which slows whole processors down. The
// report needs the counters of -cover anyway. So in package fuzz these also guide the search: after each input, an
// added file tells the fuzzing engine which blocks have run.

//go:embed guidance.go.txt
var guidanceSource string

// engineCounters must be at least a third of the counters that -cover makes. Each spare one costs time for each input.
const engineCounters = 4500

// buildGuided builds the tests of package fuzz with guidance and so many counters, or says why they cannot have it.
func (f *fuzzer) buildGuided(ctx context.Context, t *Target, counters int) error {
	flags, err := f.guidanceFlags(t, counters)
	if err != nil {
		return err
	}
	if f.build(ctx, t, append(flags, coverHandlers(t))...) != nil {
		// The guidance uses internals of Go, which another version or platform may lack.
		return errors.New("the fast one does not build with this Go and this clone")
	}
	// Only the linked program knows how many counters it needs. It exits at its start if they are too few.
	var output bytes.Buffer
	if err := f.command(ctx, t, &output, "-test.run=^$").Run(); err != nil {
		return fmt.Errorf("%s (%w)", bytes.TrimSpace(output.Bytes()), err)
	}
	return nil
}

// guidanceFlags writes the files that are added to package fuzz, and returns the build flags that add them.
func (f *fuzzer) guidanceFlags(t *Target, counters int) ([]string, error) {
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		filepath.Join(t.dir, "guidance_test.go"):   f.path("guidance.go"),
		filepath.Join(t.dir, "reserve/reserve.go"): f.path("reserve.go"),
	}})
	err = errors.Join(err,
		os.WriteFile(f.path("overlay.json"), overlay, 0o600),
		os.WriteFile(f.path("guidance.go"), []byte(strings.ReplaceAll(guidanceSource, "stampede/fuzz", t.pkg)), 0o600),
		os.WriteFile(f.path("reserve.go"), reserveSource(counters), 0o600))
	return []string{
		"-overlay=" + f.path("overlay.json"), "-gcflags=" + t.pkg + "/reserve=-d=libfuzzer -l",
		"-ldflags=-s -w -checklinkname=0", "-covermode=count",
	}, err
}

// reserveSource returns a package of empty branches. The engine has one counter for each instrumented branch, and
// offers no other way to allocate them.
func reserveSource(counters int) []byte {
	const perFunction = 100 // one long function would compile slowly
	function := "func() {\n" + strings.Repeat("if b {} else {}\n", perFunction/2) + "}()\n"
	return fmt.Appendf(nil, "package reserve\nfunc Counters(b bool) {\n%s}\n", strings.Repeat(function, counters/perFunction))
}
