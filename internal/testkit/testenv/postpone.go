package testenv

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// With these environment variables, CI runs each test once, at the right time and as the right user.
const (
	// PostponeReal, set to 1, skips the tests that run in real time.
	PostponeReal = "POSTPONE_REAL_TESTS"
	// PostponeTo names a directory that gets a Job with the tests that PostponeReal or Skip has skipped.
	PostponeTo = "POSTPONE_TESTS_TO"
)

// Real marks a test that runs against the wall clock, because its subject is the kernel, spinning or another process.
// Call it before the test does any work. A subtest or a helper may call it, too.
func Real(t testing.TB) {
	t.Helper()
	if postponed.real {
		postponed.skip(t, "runs in real time, and "+PostponeReal+"=1")
	}
	t.Cleanup(useRuntimeDir())
}

// RealPackage is Real for all tests of a package. Call it in TestMain. It ends the process if they are postponed.
func RealPackage() {
	if !postponed.real {
		return
	}
	if err := postponed.add(); err != nil {
		panic(err)
	}
	os.Exit(0)
}

// A Job says how to run the tests that one process has postponed.
type Job struct {
	Program   string // a copy of the test binary, because the go command removes the original
	Args, Env []string
	Dir       string
	User      int
	Tests     []string // full names of tests and subtests; nil means all that Args select
}

// Jobs returns the jobs in a directory that PostponeTo has named.
func Jobs(t testing.TB, dir string) []Job {
	t.Helper()
	entries, err := os.ReadDir(dir)
	Must(t, err)
	jobs := make([]Job, len(entries))
	for i, e := range entries {
		text, err := os.ReadFile(filepath.Join(dir, e.Name(), jobFile))
		Must(t, err)
		Must(t, json.Unmarshal(text, &jobs[i]))
	}
	return jobs
}

const jobFile = "job.json"

// A backlog collects the tests that this process postpones.
type backlog struct {
	real bool
	dir  string // "" if the tests are only skipped

	mu  sync.Mutex
	job Job
}

var postponed = newBacklog()

// newBacklog removes its variables from the environment: a test that starts other tests needs their results now.
func newBacklog() *backlog {
	take := func(name string) string {
		defer os.Unsetenv(name)
		return os.Getenv(name)
	}
	b := &backlog{real: take(PostponeReal) == "1", dir: take(PostponeTo)}
	wd, _ := os.Getwd()
	b.job = Job{Args: slices.Clone(os.Args[1:]), Env: os.Environ(), Dir: wd, User: os.Geteuid()}
	return b
}

func (b *backlog) skip(t testing.TB, reason string) {
	t.Helper()
	Must(t, b.add(t.Name()))
	t.Skip(reason)
}

// add adds tests to the job, and writes it.
func (b *backlog) add(tests ...string) (err error) {
	if b.dir == "" {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.job.Program == "" {
		if b.job.Program, err = keepProgram(b.dir); err != nil {
			return err
		}
	}
	b.job.Tests = append(b.job.Tests, tests...)
	text, err := json.Marshal(b.job)
	return cmp.Or(err, os.WriteFile(filepath.Join(filepath.Dir(b.job.Program), jobFile), text, 0o600))
}

// keepProgram copies the running program into a new subdirectory of dir, and returns the path of the copy.
func keepProgram(dir string) (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	code, err := os.ReadFile(self)
	if err != nil {
		return "", err
	}
	if dir, err = os.MkdirTemp(dir, ""); err != nil {
		return "", err
	}
	path := filepath.Join(dir, filepath.Base(self))
	return path, cmp.Or(os.Chmod(dir, 0o755), os.WriteFile(path, code, 0o755))
}
