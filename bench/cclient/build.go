// Package cclient builds the load client of a bench for libraries in C:
// Corosync's and Stampede's own. The client is a program in C, so that nothing
// stands between it and the library. gcc compiles it when it is needed.
//
//	client/client.c     conversation with the parent, schedule, load
//	client/check.c      order, losses, duplicates, as package bench checks them
//	client/histogram.c  latency
//	client/cpg.c        binding to Corosync's closed process groups
//	client/evs.c        binding to libevs
package cclient

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	libcpg "stampede/evs/corosync"
	"stampede/evs/libevs"
)

//go:embed client
var sources embed.FS

// Library is what a client is linked with.
type Library string

const (
	CPG Library = "cpg" // Corosync's libcpg, the C library for closed process groups
	EVS Library = "evs" // Stampede's C library libevs, which is compiled along with the client
)

const compiler = "gcc"

// ErrMissing is wrapped by errors that name a package of the distribution to
// install.
var ErrMissing = errors.New("not installed")

// Build compiles the client for a library. It returns the path of a program that
// exists as long as this process: an open file that has no name any more.
func Build(ctx context.Context, l Library) (path string, err error) {
	if l == CPG {
		if _, err := corosync(); err != nil {
			return "", err
		}
	}
	dir, err := buildDirectory()
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, sources); err != nil {
		return "", err
	}
	var flags []string
	if l == CPG {
		// The run path finds Corosync's library even if the package stampede-corosync has put its own in front.
		// If there is no such library, the linker reports that.
		library, _ := exec.CommandContext(ctx, compiler, "-print-file-name=libcpg.so").Output()
		flags = []string{"-lcpg", "-lcorosync_common", "-Wl,-rpath," + filepath.Dir(string(library))}
	} else {
		if err := libevs.Build(ctx, compiler, dir); err != nil {
			return "", explain(ctx, err)
		}
		flags = []string{"-Iinclude", libevs.Object}
	}
	arg := []string{"-O2", "-pthread", "-o", "program", "client/client.c", "client/check.c", "client/histogram.c", "client/" + string(l) + ".c"}
	cmd := exec.CommandContext(ctx, compiler, append(arg, flags...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", explain(ctx, fmt.Errorf("gcc: %w: %s", err, strings.TrimSpace(string(out))))
	}
	return Keep(filepath.Join(dir, "program"))
}

// BuildLibcpg compiles Stampede's libcpg as a shared library, and returns a path as Build does.
func BuildLibcpg(ctx context.Context) (path string, err error) {
	dir, err := buildDirectory()
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	if err := libcpg.Build(ctx, compiler, dir); err != nil {
		return "", explain(ctx, err)
	}
	return Keep(filepath.Join(dir, "libcpg.so.4"))
}

// buildDirectory makes an empty directory, unless the compiler is missing.
func buildDirectory() (string, error) {
	if _, err := exec.LookPath(compiler); err != nil {
		return "", fmt.Errorf("the compiler gcc is %w (Debian packages gcc, libc6-dev)", ErrMissing)
	}
	return os.MkdirTemp("", "stampede-bench-")
}

// Keep opens a file and returns a path to it that exists as long as this process, even if the file is removed.
func Keep(path string) (kept string, err error) {
	program, err := os.Open(path)
	if err != nil {
		return "", err
	}
	programs = append(programs, program)
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), program.Fd()), nil
}

// programs keeps the files open whose paths Build has returned.
var programs []*os.File

// explain returns an error with ErrMissing if a compiler has failed for want of a package.
func explain(ctx context.Context, err error) error {
	output := err.Error()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("make is %w (Debian package make)", ErrMissing)
	case strings.Contains(output, "corosync/cpg.h: No such file"), strings.Contains(output, "cannot find -l"):
		return fmt.Errorf("the library libcpg is %w (Debian package libcpg-dev)", ErrMissing)
	case strings.Contains(output, "No such file"):
		return fmt.Errorf("the C library's headers are %w (Debian package libc6-dev)", ErrMissing)
	}
	return err
}
