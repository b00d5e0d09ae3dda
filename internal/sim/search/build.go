package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

const (
	meterFile    = "internal/sim/meter.go"
	portsFile    = "internal/sim/ports.go"
	simulateFile = "internal/sim/search/simulate/main.go"
)

// A builder builds the command simulate. All files that it makes are in its scratch directory.
type builder struct {
	root    string // the top of the clone
	scratch string
}

// buildTree returns the path of the program for the working tree.
func (b builder) buildTree(ctx context.Context) (string, error) {
	return b.compile(ctx, b.root, "tree")
}

// buildRevision returns the path of the program for a git revision. The revision keeps its own simulator, which knows how
// to drive its protocol, but gets meterFile and portsFile from the working tree, so that both programs measure in the same
// way and on the same links.
func (b builder) buildRevision(ctx context.Context, revision string) (string, error) {
	archive, err := b.run(ctx, b.root, nil, "git", "archive", "--end-of-options", revision)
	if err != nil {
		return "", fmt.Errorf("%w\nname a commit of this clone; a shallow clone needs git fetch --unshallow", err)
	}
	source := filepath.Join(b.scratch, "source")
	if err := os.Mkdir(source, 0o755); err != nil {
		return "", err
	}
	if _, err := b.run(ctx, source, archive, "tar", "-x"); err != nil {
		return "", err
	}
	if err := b.renameModule(ctx, source); err != nil {
		return "", err
	}
	for _, name := range []string{meterFile, portsFile, simulateFile} {
		if err := copyFile(filepath.Join(source, name), filepath.Join(b.root, name)); err != nil {
			return "", err
		}
	}
	program, err := b.compile(ctx, source, "revision")
	if err != nil {
		return "", fmt.Errorf("%s does not compile with the present %s and %s: %w", revision, meterFile, portsFile, err)
	}
	return program, nil
}

// renameModule gives an unpacked revision the module path of the working tree, which make module may have changed since.
func (b builder) renameModule(ctx context.Context, source string) error {
	module, err := b.run(ctx, b.root, nil, "go", "list", "-m")
	if err != nil {
		return err
	}
	script, err := filepath.Abs(filepath.Join(b.root, "internal/release/rename-module"))
	if err != nil {
		return err
	}
	_, err = b.run(ctx, source, nil, script, string(bytes.TrimSpace(module)))
	return err
}

func (b builder) compile(ctx context.Context, source, name string) (string, error) {
	program := filepath.Join(b.scratch, name)
	// With -trimpath, the next search finds the packages in the build cache, although it has a different scratch directory.
	_, err := b.run(ctx, source, nil, "go", "build", "-trimpath", "-buildvcs=false", "-o", program, "./"+filepath.Dir(simulateFile))
	return program, err
}

// run runs a program in a directory, and returns its output.
func (b builder) run(ctx context.Context, dir string, input []byte, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) } // so that go ends its compilers
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOTMPDIR="+b.scratch)
	cmd.Stdin = bytes.NewReader(input)
	var messages bytes.Buffer
	cmd.Stderr = &messages
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", name, args[0], err, bytes.TrimSpace(messages.Bytes()))
	}
	return output, nil
}

func copyFile(to, from string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o644)
}
