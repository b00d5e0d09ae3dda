package keyfile

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"stampede/internal/protocol/seal"
)

// Release 0.19.0 could drop a key that stayed in the key file, and then left a mark: an empty file in its user's state
// directory. Nothing makes marks any more, but those that exist still count.

// Drops has the marks of one cluster's key file.
type Drops struct {
	Path    string // of the key file
	Cluster string
}

// markOf returns the path of a key's mark, or "" if there is no state directory. Its name is a stored format.
func (d Drops) markOf(id seal.ID) string {
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		state = filepath.Join(home, ".local", "state")
	}
	path, _ := filepath.Abs(d.Path) // Without a working directory, a relative path cannot be read either.
	owner := sha256.Sum256([]byte(path + "\x00" + d.Cluster))
	return filepath.Join(state, "stampede", fmt.Sprintf("dropped-key-%v-%x", id, owner[:8]))
}

// Read is like the function Read, but leaves out a key that has a mark, and then explains that in ignored. It fails if no
// other key is left.
func (d Drops) Read(path string) (keys []seal.Key, ignored, err error) {
	return d.read(path, os.Geteuid())
}

// Check returns the error with which Read would refuse the key file. But root may check the file of a service that runs as
// another user, whose marks it may not find.
func (d Drops) Check() error {
	keys, _, err := d.read(d.Path, checkingUser())
	clear(keys)
	return err
}

func (d Drops) read(path string, user int) (keys []seal.Key, ignored, err error) {
	if keys, err = read(path, user); err != nil {
		return nil, nil, err
	}
	keys = slices.DeleteFunc(keys, func(k seal.Key) bool {
		mark := d.markOf(k.ID())
		if _, err := os.Lstat(mark); err != nil {
			return false
		}
		ignored = fmt.Errorf("key file %s: the cluster has dropped key %v, and somebody else may know it: "+
			"copy the file from a host that has the new key, or remove %s to use this key again", path, k.ID(), mark)
		return true
	})
	if len(keys) == 0 {
		return nil, nil, ignored
	}
	return keys, ignored, nil
}
