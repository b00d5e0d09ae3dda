package journal

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// overriddenName is an empty file that says that an override has chosen the only voter, and no operator has set the voters
// since. The log cannot say so, because a snapshot has the voters, but not how they came about.
//
// A mark in the log would be a new format, which prevents a downgrade. The file bears only on the status and on the command
// stampede replica, never on what is committed.
const overriddenName = "overridden"

func (j *Journal) markOverridden() error {
	f, err := j.disk.Create(overriddenName)
	if err != nil {
		return err
	}
	return cmp.Or(f.Close(), j.disk.Sync())
}

// IsOverridden reports whether Override has changed a directory, and ClearOverridden has not been called since.
func IsOverridden(path string) bool {
	_, err := os.Lstat(filepath.Join(path, overriddenName))
	return err == nil
}

// ClearOverridden records that the voters have been set. It may be called while the directory is open.
func ClearOverridden(path string) error {
	if err := os.Remove(filepath.Join(path, overriddenName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return syncDirectory(path)
}
