package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"stampede/internal/files/outfile"
)

// writeCapture lets dump fill the file of --write, which only this user may read. inputs are the files that dump reads.
func (d *dumper) writeCapture(inputs []string, dump func(io.Writer) error) error {
	if d.write == "-" || isStream(d.write, os.Stdout) {
		if _, err := protectStream(os.Stdout, "standard output"); err != nil {
			return err
		}
		return dump(os.Stdout)
	}
	for _, replaced := range []string{d.write, d.write + outfile.Stale, d.write + ".new"} {
		if isInput(replaced, append([]string{d.decryption.keyFile}, inputs...)) {
			return badUsage(fmt.Errorf("--write would replace %s, which is also the input: name another file", replaced))
		}
	}
	f, err := outfile.CreatePrivate(d.write)
	if err != nil {
		return fmt.Errorf("--write: %w", err)
	}
	if _, err = protectStream(f.File, d.write); err == nil { // It may be a descriptor or a device, and not a new file.
		err = dump(f)
	}
	if err != nil && d.written == 0 {
		f.Abandon()
		return err
	}
	return errors.Join(err, f.Commit(nil, true))
}

// isInput reports whether the file at path is one of inputs, or the standard input.
func isInput(path string, inputs []string) bool {
	output, err := os.Stat(path)
	if err != nil || !output.Mode().IsRegular() {
		return false
	}
	for _, name := range append([]string{os.Stdin.Name()}, inputs...) {
		if info, err := os.Stat(name); err == nil && os.SameFile(info, output) {
			return true
		}
	}
	return false
}
