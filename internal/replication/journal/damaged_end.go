package journal

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"

	"stampede/internal/replication"
)

// A broken last record leaves a doubt, which the other voters resolve. A sole voter has no others. It must go on if a
// power failure has torn the record, and must not if the record was synced and damaged later, because then its commands
// may have been answered. So after each sync, it writes a receipt behind the record's end mark:
//
//	record | end mark 8 | receipt 8
//
// The receipt is not synced, and the next record overwrites it. If it is there, the record's sync has ended. If it is
// not, nothing follows: a power failure can lose it, and so can the damage.

// receiptSalt returns the salt of receipts. Like the other marks, a receipt is its own offset XORed with a salt, so it can
// be found although the damage has taken the frames of several records.
func receiptSalt(salt uint64) uint64 { return salt ^ 0x5555555555555555 }

// writeReceipt is called when the record at j.offset is synced. An error only costs the receipt, and is ignored.
func (j *Journal) writeReceipt(length int64) {
	at := j.offset + length + markBytes
	j.current.WriteAt(binary.LittleEndian.AppendUint64(nil, receiptSalt(j.salt)^uint64(at)), at)
}

// isDamaged reports whether a torn end has something that no power failure leaves. A power failure leaves each byte as it
// was or as it was to become, so the record then begins with bytes of its mark and of the previous end mark.
func (r *reader) isDamaged() (bool, error) {
	rest := make([]byte, r.size-r.offset)
	n, err := r.file.ReadAt(rest, r.offset)
	if err != nil && err != io.EOF {
		return false, err
	}
	first := rest[:min(n, markBytes)]
	payload := rest[min(n, frameBytes):n] // The frame may still have the receipt of the last valid record.
	endMark := appendEndMark(nil, r.salt, r.offset)
	for i, b := range first {
		if b != endMark[i] && b != ^endMark[i] {
			return true, nil
		}
	}
	return hasMark(payload, receiptSalt(r.salt), r.offset+frameBytes), nil
}

// checkEnd returns an error if the directory is that of a sole voter, and has lost a record that may have been confirmed.
func (c *contents) checkEnd(d disk, s *replication.Stored) error {
	if !c.torn || !c.isOnlyVoter(s) {
		return nil
	}
	if isDamaged, err := c.hasDamagedEnd(d); err != nil || !isDamaged {
		return err
	}
	return fmt.Errorf("the end of %s is damaged from byte %d on, and this replica is the only voter, so answered commands may be lost. "+
		"Keep a copy of the directory. To go on without them, run 'stampede replica override' with this directory, "+
		"or with that of a replica that does not vote, if it has more entries", c.lastFile().name(), c.valid)
}

// isOnlyVoter reports whether the directory's replica is the only voter at the end of s.
func (c *contents) isOnlyVoter(s *replication.Stored) bool {
	service, _, _ := strings.Cut(c.service, "#")
	_, _, voters := s.End()
	return len(voters) == 1 && c.service == replication.GroupOf(service, voters[0])
}

func (c *contents) lastFile() logFile { return c.files[len(c.files)-1] }

// hasDamagedEnd is reader.isDamaged for the torn end of the log.
func (c *contents) hasDamagedEnd(d disk) (bool, error) {
	r, _, err := openReader(d, c.lastFile())
	if err != nil {
		return false, err
	}
	defer r.file.Close()
	r.offset = c.valid
	return r.isDamaged()
}

// Override makes the directory of a replica the beginning of a new history, with that replica as the only voter; see
// replication.Override, also for random. Unlike Open, it accepts the loss of a damaged last record.
func Override(path, service string, processor uint32, random uint64) error {
	j, stored, err := openPath(context.Background(), path, replication.GroupOf(service, processor), acceptLoss)
	if err != nil {
		return err
	}
	w, err := replication.Override(&stored, []uint32{processor}, random)
	if err == nil {
		err = j.markOverridden()
	}
	if err == nil {
		err = j.Write([]replication.Write{w})
	}
	return cmp.Or(err, j.Close())
}

// An endCheck decides whether a directory may be opened.
type endCheck func(*contents, disk, *replication.Stored) error

func acceptLoss(*contents, disk, *replication.Stored) error { return nil }
