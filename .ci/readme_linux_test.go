package ci

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// TestREADME pastes the commands of the README and the first steps into a shell, as an ordinary user in an empty directory.
// Its go test leaves the tests that run in real time or need root to TestPostponed.
func TestREADME(t *testing.T) {
	testenv.NeedRoot(t)
	r := newReader(t)
	r.paste(t, ".", []string{"git clone https://git.example.com/you/stampede\n"})
	r.paste(t, "stampede", commands(t, "README.md", "", "sh")) // Its program is examples/news, which has a test.
	r.paste(t, ".", commands(t, "docs/start.md", "sh", "go"))
	r.paste(t, "stampede", commands(t, "docs/libevs.md", "sh")[:1]) // only the first program
}

// fenced matches a code block of a document: its language and its lines.
var fenced = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// commands returns what a reader does with the code blocks of a document that are in the given languages.
// Go programs are saved as main.go, and the other blocks are commands.
func commands(t *testing.T, document string, languages ...string) (list []string) {
	text, err := os.ReadFile(filepath.Join(root, document))
	testenv.Must(t, err)
	for _, m := range fenced.FindAllStringSubmatch(string(text), -1) {
		language, block := m[1], m[2]
		if !slices.Contains(languages, language) {
			continue
		}
		if language == "go" {
			block = "cat >main.go <<\\END\n" + block + "END\n"
		}
		list = append(list, block)
	}
	if list == nil {
		t.Fatalf("%s has no commands", document)
	}
	return list
}

// nobody is the reader's user and group.
const nobody = "65534"

// A reader is a user without privileges, for whom git.example.com/you/stampede is this repository.
type reader struct {
	scratch string   // holds the home directory, and what the reader may only read
	env     []string // the reader's environment
	mounts  string   // the path of the reader's mount namespace
}

func (r *reader) path(name string) string { return filepath.Join(r.scratch, name) }

// scratch returns the directory that the steps of one run share.
func scratch(t *testing.T) string {
	dir := os.Getenv("CI_SCRATCH")
	if dir == "" {
		t.Fatal("run this test with .ci/run readme")
	}
	return dir
}

// newReader makes a reader's home directory, unless an earlier step has done so. It moves the calling goroutine to a
// mount namespace of its own.
func newReader(t *testing.T) *reader {
	r := &reader{scratch: scratch(t)}
	run(t, r.scratch, "mkdir", "-p", "proxy", "memory/built", "memory/work", "home/tmp", "home/reader", "home/cache")

	// The reader's build cache begins with all that was built here, which saves minutes if GOFLAGS has -trimpath.
	runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
	testenv.Must(t, syscall.Unshare(syscall.CLONE_NEWNS))
	r.mounts = fmt.Sprintf("/proc/%d/task/%d/ns/mnt", os.Getpid(), syscall.Gettid())
	run(t, "/", "mount", "--make-rprivate", "/")
	goEnv := func(name string) string { return run(t, root, "go", "env", name) }
	mount(t, r.path("home/cache"), "-t", "overlay", "overlay", "-o",
		"metacopy=on,lowerdir="+goEnv("GOCACHE")+
			",upperdir="+r.path("memory/built")+",workdir="+r.path("memory/work"))
	mount(t, r.path("proxy"), "--bind", "-o", "ro", filepath.Join(goEnv("GOMODCACHE"), "cache/download"))
	repository := r.path("home/git/stampede")
	if _, err := os.Stat(repository); err != nil {
		commit := cmp.Or(run(t, root, "git", "stash", "create"), "HEAD")
		run(t, root, "git", "init", "-q", "--bare", "--initial-branch", "main", repository)
		run(t, root, "git", "push", "-q", repository, commit+":refs/heads/main")
		run(t, r.scratch, "chown", "-R", nobody+":"+nobody, "home")
	}

	r.env = append(os.Environ(), testenv.RequireAll+"=",
		testenv.PostponeReal+"=1", testenv.PostponeTo+"="+r.path("postponed"),
		"GOFLAGS="+goEnv("GOFLAGS")+" -count=1 -timeout=60m "+os.Getenv("READER_GOFLAGS"),
		"HOME="+r.path("home"), "TMPDIR="+r.path("home/tmp"), "PATH="+r.path("home/go/bin")+":"+os.Getenv("PATH"),
		"GOPATH="+r.path("home/go"), "GOMODCACHE="+r.path("memory/modules"), "GOCACHE="+r.path("home/cache"),
		"GOPROXY=file://"+r.path("proxy")+","+goEnv("GOPROXY"),
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+r.path("home/git")+"/.insteadOf", "GIT_CONFIG_VALUE_0=https://git.example.com/you/")
	return r
}

// launcher returns the words that run a command as the reader, in a directory.
func (r *reader) launcher(dir string) []string {
	return []string{"nsenter", "--mount=" + r.mounts,
		"setpriv", "--reuid=" + nobody, "--regid=" + nobody, "--clear-groups", "--no-new-privs", "env", "-C", dir}
}

// mount mounts a file system at dir until the test ends.
func mount(t *testing.T, dir string, args ...string) {
	run(t, "/", append(append([]string{"mount"}, args...), dir)...)
	t.Cleanup(func() { testenv.Must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
}

// paste runs commands in one shell, in a directory of the reader. The shell prints each command before it runs it.
func (r *reader) paste(t *testing.T, dir string, commands []string) {
	t.Helper()
	script := r.path("script")
	testenv.Must(t, os.WriteFile(script, []byte(strings.Join(commands, "")), 0o644))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	command := append(r.launcher(filepath.Join(r.path("home/reader"), dir)), "bash", "-euv", script)
	shell := exec.CommandContext(ctx, command[0], command[1:]...)
	shell.Env, shell.Stdout, shell.Stderr = r.env, os.Stdout, os.Stdout
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	testenv.Must(t, shell.Start())
	defer shell.Cancel() // ends what the commands have left running
	if err := shell.Wait(); err != nil {
		t.Errorf("the last command above has failed: %v", cmp.Or(ctx.Err(), err))
	}
}
