package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"math/rand/v2"
)

// tokenName is the file with the 8 bytes of replication.Checkpoint.Token. A release without checkpoints may change the
// database and leave its checkpoint in place. Such releases take this name for that of an incomplete snapshot, and
// remove the file durably before they call the machine.
const tokenName = "snapshot-token" + incomplete

// Token returns the directory's token, or 0 if it has none.
func (j *Journal) Token() (uint64, error) {
	f, err := j.disk.Open(tokenName)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer f.Close()
	var b [8]byte
	if size, err := f.Size(); err != nil || size != int64(len(b)) { // a crash has interrupted NewToken
		return 0, err
	}
	_, err = f.ReadAt(b[:], 0)
	return binary.LittleEndian.Uint64(b[:]), err
}

// NewToken gives the directory a new token, durably.
func (j *Journal) NewToken() (uint64, error) {
	f, err := j.disk.Create(tokenName)
	if err != nil {
		return 0, err
	}
	token := rand.Uint64() | 1
	_, err = f.WriteAt(binary.LittleEndian.AppendUint64(nil, token), 0)
	return token, cmp.Or(err, f.Sync(), f.Close(), j.disk.Sync())
}

// RemoveToken makes all checkpoints invalid. A power failure can undo that: see RevokeToken.
func (j *Journal) RemoveToken() error {
	if err := j.disk.Remove(tokenName); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// RevokeToken is like RemoveToken, but waits until the removal is durable.
func (j *Journal) RevokeToken() error { return cmp.Or(j.RemoveToken(), j.disk.Sync()) }
