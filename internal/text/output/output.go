// Package output writes the files in which commands leave their results.
package output

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// File is a file that is replaced when there are results. Until Commit, they go to a file beside it.
type File struct {
	*os.File // is at path if that is a pipe or a device
	path     string
}

// Create opens a file for results. Calling it before the work begins reveals a wrong path at once.
func Create(path string) (*File, error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	at := path
	if info, err := os.Stat(path); err != nil || info.Mode().IsRegular() {
		at += ".new"
	}
	file, err := os.OpenFile(at, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o666)
	if err != nil {
		return nil, err
	}
	return &File{file, path}, nil
}

// Commit calls write, unless it is nil, and gives the file its name. Results that are not whole do not
// replace older ones.
func (f *File) Commit(write func(io.Writer) error, whole bool) (err error) {
	if write != nil {
		err = write(f)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		f.Abandon()
		return err
	}
	if f.path == f.Name() {
		return nil
	}
	if _, missing := os.Stat(f.path); missing == nil && !whole {
		return fmt.Errorf("%s still has the older results, and %s those of the runs that were finished", f.path, f.Name())
	}
	return os.Rename(f.Name(), f.path)
}

// Abandon removes what was written.
func (f *File) Abandon() {
	if f.Close(); f.Name() != f.path {
		os.Remove(f.Name())
	}
}
