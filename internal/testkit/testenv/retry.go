package testenv

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// RetryLog names the environment variable with the path of a file that gets a line for each failed try. CI prints that
// file, because go test shows nothing of a test that passes.
const RetryLog = "RETRY_LOG"

// maxTries is how often Retry tries.
const maxTries = 8

// Retry calls try until it returns nil, at most eight times, with pauses that double. It is for a cost that the code
// keeps only while the machine does not preempt it, such as a number of system calls. Other checks in try must fail
// the test at once. To wait for something, use rig.Await.
func Retry(t testing.TB, try func() error) {
	t.Helper()
	for n, pause := 1, 50*time.Millisecond; ; n, pause = n+1, 2*pause {
		err := try()
		if err == nil {
			return
		}
		if LogFailedTry(t, n, maxTries, err); n == maxTries || t.Failed() {
			t.Fatalf("no success in %d tries", n)
		}
		time.Sleep(pause)
	}
}

// LogFailedTry writes to the test's log and to RetryLog that try n has failed.
func LogFailedTry(t testing.TB, n, tries int, cause any) {
	t.Helper()
	text := fmt.Sprintf("try %d of %d has failed: %v", n, tries, cause)
	t.Log(text)
	if path := os.Getenv(RetryLog); path != "" {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
		Must(t, err)
		line, _, _ := strings.Cut(text, "\n")
		_, err = fmt.Fprintf(f, "%s %s: %.200s\n", filepath.Base(os.Args[0]), t.Name(), line)
		Must(t, cmp.Or(err, f.Close()))
	}
}
