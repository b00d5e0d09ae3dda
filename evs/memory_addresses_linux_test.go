package evs_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// A 32-bit program has 2 to 4 GB of addresses. One processor takes less than 100 MB of them.
func TestAddressSpace(t *testing.T) {
	testenv.Long(t)
	if runtime.GOARCH != "amd64" && runtime.GOARCH != "386" {
		t.Skip("this machine does not run programs for 386")
	}
	const alone, processor = `package main

import "os"

func main() {
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		panic(err)
	}
	os.Stdout.Write(b)
}
`, `package main

import (
	"context"

	"stampede/evs"
)

func init() {
	p, err := evs.New(evs.Config{ID: 1})
	if err == nil {
		err = p.Start(context.Background())
	}
	if err != nil {
		panic(err)
	}
}
`
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	size := func(files ...string) int {
		program := filepath.Join(dir, "program")
		build := exec.Command("go", append([]string{"build", "-o", program}, files...)...)
		build.Env = append(os.Environ(), "GOARCH=386", "CGO_ENABLED=0")
		testenv.Output(t, build)
		pages, _, _ := strings.Cut(testenv.Output(t, exec.Command(program)), " ")
		n, err := strconv.Atoi(pages)
		must(t, err)
		return n * os.Getpagesize()
	}
	main := file("main.go", alone)
	empty := size(main)
	if more := size(main, file("processor.go", processor)) - empty; more > 100e6 {
		t.Errorf("a processor takes %d bytes of addresses", more)
	} else {
		t.Logf("a processor takes %d bytes of addresses", more)
	}
}
