package journal

import (
	"fmt"
	"strings"
	"testing"
)

const (
	nohupNotice   = "nohup: ignoring input\n"
	sampleSummary = "service  kv\nhistory  000000000000004d\nlast     7\nThe backup is complete.\n"
)

func TestOnlyKnownTextMaySurroundABackup(t *testing.T) {
	backup, _ := sampleBackup(t)
	for _, c := range []struct {
		before, after string
		good          bool
	}{
		{after: sampleSummary, good: true},
		{before: nohupNotice, good: true},
		{before: nohupNotice, after: sampleSummary, good: true},
		{before: "hello\n"},
		{before: "nohup: " + strings.Repeat("x", 1<<16) + "\n"},
		{after: sampleSummary + "\n"},
		{after: "\n" + sampleSummary},
		{after: sampleSummary + sampleSummary},
		{after: sampleSummary[:20]},
		{after: strings.Replace(sampleSummary, "7", "8", 1)},
	} {
		file := c.before + string(backup) + c.after
		_, checked := CheckBackup(strings.NewReader(file))
		restored := Restore(strings.NewReader(file), t.TempDir(), "kv", 1, 1)
		if (checked == nil) != c.good || (restored == nil) != c.good {
			t.Errorf("%.30q before and %q after: %v, %v", c.before, c.after, checked, restored)
		}
	}
}

func TestCompressedBackupMustBeUnpacked(t *testing.T) {
	for program, head := range map[string]string{"gzip": "\x1f\x8b\x08\x00", "zstd": "\x28\xb5\x2f\xfd\x04"} {
		_, err := CheckBackup(strings.NewReader(head + strings.Repeat("\x00", 100)))
		if !strings.Contains(fmt.Sprint(err), "unpacked first: use "+program) {
			t.Errorf("%s: %v", program, err)
		}
	}
}
