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

// compressions are the usual programs that compress a backup, with the start of their output and the suffix of their files.
var compressions = []struct{ program, magic, suffix string }{
	{"gzip", "\x1f\x8b", ".gz"},
	{"zstd", "\x28\xb5\x2f\xfd", ".zst"},
	{"xz", "\xfd7zXZ\x00", ".xz"},
	{"bzip2", "BZh", ".bz2"},
}

// unpackedName returns the name that a file has when it is not compressed.
func unpackedName(name string) string {
	for _, c := range compressions {
		if unpacked, ok := strings.CutSuffix(name, c.suffix); ok {
			return unpacked
		}
	}
	return name
}

// notABackup returns the error for a file that begins with head instead of BackupMagic.
func notABackup(head []byte) error {
	for _, c := range compressions {
		if bytes.HasPrefix(head, []byte(c.magic)) {
			return fmt.Errorf("it is compressed with %s, and must be unpacked first: use %[1]s -d", c.program)
		}
	}
	return errors.New("it is not a backup of a replicated service")
}
