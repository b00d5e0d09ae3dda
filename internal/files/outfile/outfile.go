// Package outfile writes the files in which commands leave their results.
//
// A script must never take an earlier run's file for the result of a run that has failed. So when a run
// begins, FILE is renamed to FILE.stale. The results are written to FILE.new, which becomes FILE when it
// is complete. Only then is FILE.stale removed, so a failure destroys nothing.
package outfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// Stale is the suffix of the results of an earlier run.
const Stale = ".stale"

// descriptor matches the names of files that the process has open already, such as a redirected
// standard output.
var descriptor = regexp.MustCompile(`^/(dev/(std(out|err)|fd/\d+)|proc/[^/]+/fd/\d+)$`)

// resolve follows symbolic links, even if their target is missing, and reports whether the file can be
// replaced by renaming. Pipes and devices cannot.
func resolve(path string) (target string, replaceable bool) {
	const maxLinks = 40 // most symbolic links that are followed in a row, the same limit as in Linux
	for range maxLinks {
		if descriptor.MatchString(path) {
			return path, false
		}
		link, err := os.Readlink(path)
		if err != nil {
			break
		}
		if dir, _ := filepath.Split(path); !filepath.IsAbs(link) {
			link = dir + link // cleaning would be wrong if dir is a link and link begins with ..
		}
		path = link
	}
	info, err := os.Lstat(path)
	return path, err != nil || info.Mode().IsRegular()
}

// Retire renames the results of an earlier run, and reports whether there were any.
func Retire(path string) (found bool, err error) {
	path, replaceable := resolve(path)
	if !exists(path) || !replaceable {
		return false, nil
	}
	if err := os.Rename(path, path+Stale); err != nil {
		return false, fmt.Errorf("%s is from an earlier run, and cannot be moved: %w", path, errors.Unwrap(err))
	}
	return true, nil
}

// Archive renames FILE.stale and FILE to the first free names of FILE.1, FILE.2 and so on, so that new results do not
// replace them. It returns the name of the later one, or "" if there is neither.
func Archive(path string) (archived string, err error) {
	path, replaceable := resolve(path)
	if !replaceable {
		return "", nil
	}
	for _, earlier := range []string{path + Stale, path} {
		if !exists(earlier) {
			continue
		}
		for n := 1; archived == "" || exists(archived); n++ {
			archived = fmt.Sprintf("%s.%d", path, n)
		}
		if err := os.Rename(earlier, archived); err != nil {
			return "", err
		}
	}
	return archived, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Prepare retires earlier results, and reveals a wrong path, for a command that may have no results. It does not open
// a pipe, whose reader would take that for empty results.
func Prepare(path string) error {
	if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
		return nil
	}
	f, err := Create(path)
	if err != nil {
		return fmt.Errorf("%w: name a file in a directory that exists and is writable", err)
	}
	f.Abandon()
	return nil
}

// File is a file for results.
type File struct {
	*os.File // the open output: the temporary file PATH.new, or PATH itself if that is a pipe or a device
	path     string
}

// Create retires earlier results and opens a file for new ones. Calling it before the work begins
// reveals a wrong path at once.
func Create(path string) (*File, error) { return create(path, 0o666) }

// CreatePrivate is Create for results that only this user may read.
func CreatePrivate(path string) (*File, error) { return create(path, 0o600) }

func create(path string, permissions fs.FileMode) (*File, error) {
	if path == "" {
		return nil, errors.New("the path for the results is empty: name a file")
	}
	if _, err := Retire(path); err != nil {
		return nil, err
	}
	path, replaceable := resolve(path)
	at, mode := path, os.O_APPEND
	if replaceable {
		// What an interrupted run has left may have other permissions. If it cannot be removed, opening fails.
		at, mode = path+".new", os.O_CREATE|os.O_EXCL
		os.Remove(at)
	}
	file, err := os.OpenFile(at, os.O_WRONLY|mode, permissions)
	if err != nil {
		return nil, err
	}
	return &File{file, path}, nil
}

// Commit calls write, unless it is nil, renames FILE.new to FILE, and removes the earlier results. If
// there are earlier results and the new ones are not whole, both stay, as FILE.stale and FILE.new, and
// the error says so.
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
	if exists(f.path+Stale) && !whole {
		return fmt.Errorf("%s still has the older results, and %s those of the runs that were finished", f.path+Stale, f.Name())
	}
	if err := os.Rename(f.Name(), f.path); err != nil {
		return err
	}
	if err := os.Remove(f.path + Stale); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Abandon removes what was written.
func (f *File) Abandon() {
	if f.Close(); f.Name() != f.path {
		os.Remove(f.Name())
	}
}

// WriteFile replaces a file by whole results.
func WriteFile(path string, content []byte) error { return writeFile(path, content, Create) }

// WritePrivate is WriteFile for results that only this user may read.
func WritePrivate(path string, content []byte) error { return writeFile(path, content, CreatePrivate) }

func writeFile(path string, content []byte, create func(string) (*File, error)) error {
	f, err := create(path)
	if err != nil {
		return err
	}
	return f.Commit(func(w io.Writer) error { _, err := w.Write(content); return err }, true)
}
