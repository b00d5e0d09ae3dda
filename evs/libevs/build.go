// Package libevs contains a library in C with which programs use a stampede daemon. It has
// the interface of Corosync's EVS service. The client core is in core, the interface in src,
// the headers in include, the manual in man, and examples in examples. The Makefile builds
// and installs them. docs/libevs.md is the introduction.
//
// Build is for programs in Go that compile a program in C. The tests build the library and
// run programs in C against daemons.
package libevs

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
)

//go:embed core src include Makefile
var sources embed.FS

// Sources returns the directories core, src and include, and the Makefile.
func Sources() fs.FS { return sources }

// Object is the name of the object file that Build creates.
const Object = "libevs.o"

// flags are those of the Makefile without the ones for warnings and for a shared library.
var flags = []string{"-std=gnu11", "-D_GNU_SOURCE", "-Iinclude", "-fvisibility=hidden", "-fexceptions", "-pthread", "-O2"}

// Build compiles the library in dir, which must exist. cc is gcc or a compiler that accepts its
// flags. It creates the directory include with the headers, and Object, which is to be linked
// into a program with -pthread.
func Build(ctx context.Context, cc, dir string) error {
	if err := os.CopyFS(dir, sources); err != nil {
		return fmt.Errorf("libevs: %w", err)
	}
	files, err := fs.Glob(sources, "*/*.c")
	if err != nil {
		return fmt.Errorf("libevs: %w", err)
	}
	arg := append([]string{"-r", "-nostdlib", "-o", Object, `-DLIBEVS_VERSION="` + version() + `"`}, flags...)
	cmd := exec.CommandContext(ctx, cc, append(arg, files...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("libevs: %s: %w: %s", cc, err, strings.TrimSpace(string(out)))
	}
	return nil
}

// version returns the library's version from the Makefile.
func version() string {
	makefile, _ := sources.ReadFile("Makefile")
	for line := range strings.Lines(string(makefile)) {
		if name, value, ok := strings.Cut(line, ":="); ok && strings.TrimSpace(name) == "VERSION" {
			return strings.TrimSpace(value)
		}
	}
	return "unknown"
}
