package keyfile

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"stampede/internal/protocol/seal"
)

// A key that was dropped can stay in a host's key file, which the processor may not write. Only the members remember the
// drop, so a restart of all of them would make the key valid again. Therefore such a host leaves a mark: an empty file
// in its user's state directory. Hosts whose files are right store nothing.

// Drops has the marks of one cluster's key file.
type Drops struct {
	Path    string // of the key file
	Cluster string
}

// markOf returns the path of a key's mark. Its name is a stored format, and must not change.
func (d Drops) markOf(id seal.ID) (string, error) {
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("set XDG_STATE_HOME: %w", err)
		}
		state = filepath.Join(home, ".local", "state")
	}
	path, err := filepath.Abs(d.Path)
	owner := sha256.Sum256([]byte(path + "\x00" + d.Cluster))
	return filepath.Join(state, "stampede", fmt.Sprintf("dropped-key-%v-%x", id, owner[:8])), err
}

// isMarked reports whether a key has a mark, and returns its path.
func (d Drops) isMarked(id seal.ID) (mark string, found bool) {
	mark, err := d.markOf(id)
	if err == nil {
		_, err = os.Lstat(mark)
	}
	return mark, err == nil
}

// Marked returns the keys that have a mark, whether or not they are still in the key file.
func (d Drops) Marked() (ids []seal.ID) {
	some, err := d.markOf(0)
	if err != nil {
		return nil
	}
	entries, _ := os.ReadDir(filepath.Dir(some)) // Most hosts have no such directory.
	for _, e := range entries {
		var id seal.ID
		fmt.Sscanf(e.Name(), "dropped-key-%8x", &id) // The comparison below rejects all other names.
		if mark, _ := d.markOf(id); filepath.Base(mark) == e.Name() {
			ids = append(ids, id)
		}
	}
	return ids
}

// Mark makes all later calls of Read leave out a key, also after a power failure.
func (d Drops) Mark(id seal.ID) error {
	if _, found := d.isMarked(id); found {
		return nil
	}
	mark, err := d.markOf(id)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(mark), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(mark, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if dir, err := os.Open(filepath.Dir(mark)); err == nil {
		dir.Sync() // Not all systems can do that.
		dir.Close()
	}
	return errors.Join(f.Sync(), f.Close())
}

// Read is like the function Read, but returns only the IDs of the keys that have a mark. It fails if no other key is left.
func (d Drops) Read() (keys []seal.Key, dropped []seal.ID, err error) {
	all, err := Read(d.Path)
	if err != nil {
		return nil, nil, err
	}
	defer clear(all)
	for i := range all {
		id := all[i].ID()
		mark, found := d.isMarked(id)
		if !found {
			keys = append(keys, all[i])
			continue
		}
		dropped = append(dropped, id)
		if len(dropped) == len(all) {
			return nil, nil, fmt.Errorf("key file %s: the cluster has dropped key %v, and somebody else may know it: "+
				"copy the file from a host that has the new key, or remove %s to use this key again", d.Path, id, mark)
		}
	}
	return keys, dropped, nil
}
