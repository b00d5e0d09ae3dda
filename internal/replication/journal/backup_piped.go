package journal

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// This file recognizes what can happen to a backup that was written to standard output. It may be compressed, and if
// standard error was joined to it, there may be a known text before or after it.

// skipNohupNotice skips the line that nohup prints before it runs a command, such as "nohup: ignoring input".
func skipNohupNotice(r *bufio.Reader) error {
	const prefix = "nohup: "
	head, err := r.Peek(len(prefix))
	if string(head) == prefix {
		_, err = r.ReadSlice('\n')
	}
	if err == io.EOF || err == bufio.ErrBufferFull {
		return notABackup(nil)
	}
	return err
}

// appendedSummary returns what stampede replica backup of release 0.9.0 prints to standard error after the backup b.
func appendedSummary(b *Backup) []byte {
	quoted := strconv.Quote(b.Service)
	service := strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
	return fmt.Appendf(nil, "service  %s\nhistory  %016x\nlast     %d\nThe backup is complete.\n", service, b.Lineage, b.Last)
}

// notABackup returns the error for a file that begins with head instead of BackupMagic.
func notABackup(head []byte) error {
	for program, magic := range map[string]string{"gzip": "\x1f\x8b", "zstd": "\x28\xb5\x2f\xfd", "xz": "\xfd7zXZ\x00", "bzip2": "BZh"} {
		if bytes.HasPrefix(head, []byte(magic)) {
			return fmt.Errorf("it is compressed with %s, and must be unpacked first: use %[1]s -d", program)
		}
	}
	return errors.New("it is not a backup of a replicated service")
}
