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

// A 32-bit program has 2 to 4 GB of addresses. The code and static data are counted apart from a processor's memory, because
// their size depends on the release of Go. The standard library's cryptography alone has 32 MiB of static data.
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
	"os"

	"stampede/evs"
)

func init() {
	if len(os.Args) == 1 {
		return
	}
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
	program := filepath.Join(dir, "program")
	build := func(files ...string) {
		c := exec.Command("go", append([]string{"build", "-o", program}, files...)...)
		c.Env = append(os.Environ(), "GOARCH=386", "CGO_ENABLED=0")
		testenv.Output(t, c)
	}
	size := func(args ...string) int {
		pages, _, _ := strings.Cut(testenv.Output(t, exec.Command(program, args...)), " ")
		n, err := strconv.Atoi(pages)
		must(t, err)
		return n * os.Getpagesize()
	}
	main := file("main.go", alone)
	build(main)
	empty := size()
	build(main, file("processor.go", processor))
	linked, started := size(), size("start")
	t.Logf("the code and static data take %d bytes of addresses, and a processor %d", linked-empty, started-linked)
	if linked-empty > 42e6 || started-linked > 63e6 {
		t.Error("the limits are 42 and 63 MB")
	}
}
