package aged

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// backUpVariable names a directory of which the test binary writes a backup to its standard output.
const backUpVariable = "AGED_TEST_BACK_UP"

func TestMain(m *testing.M) {
	dir := os.Getenv(backUpVariable)
	if dir == "" {
		os.Exit(max(testenv.Run(m), reportLeakedGoroutines()))
	}
	err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: maxDescriptors, Max: maxDescriptors})
	if err == nil {
		err = journal.BackUpDirectory(os.Stdout, dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

const maxDescriptors = 72

// limitDescriptors lets the process open only maxDescriptors files until the test ends.
func limitDescriptors(t *testing.T) {
	var old syscall.Rlimit
	testenv.Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &old))
	testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: maxDescriptors, Max: old.Max}))
	t.Cleanup(func() { syscall.Setrlimit(syscall.RLIMIT_NOFILE, &old) })
}

// The start, the catch-up, the backups and the snapshots must all work with fewer descriptors than there are log files.
func TestStalledBackupsOfManyFilesSurviveTwoSnapshots(t *testing.T) {
	testenv.NotShort(t)
	const commands = 8000 // more than the buffers of a backup hold
	limitDescriptors(t)
	for _, files := range []int{8, 80} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			s := newService(t, c.Handle)
			s.logBytes = 1 << 20
			for range files {
				s.age(commands / files)
			}
			oldFile := s.lastLogFile()
			r := s.start(1)
			s.start(2).Close()

			in, out := io.Pipe()
			defer in.Close()
			go func() { out.CloseWithError(r.Backup(t.Context(), out)) }()
			other := exec.Command(os.Args[0])
			other.Env = append(os.Environ(), backUpVariable+"="+s.dir(1))
			other.Stderr = os.Stderr
			_, fromOther := testenv.Pipes(t, other)
			defer other.Wait()
			defer other.Process.Kill()
			backups := map[string]*bufio.Reader{"the replica": bufio.NewReader(in), "another process": fromOther}
			for _, backup := range backups {
				_, err := backup.Peek(1)
				testenv.Must(t, err)
			}

			for range 2 {
				s.compact(r)
				time.Sleep(time.Second) // The replica frees removed files meanwhile.
			}
			if _, err := os.Stat(oldFile); err == nil {
				t.Fatal("the snapshots have not removed the log")
			}
			for name, backup := range backups {
				if info, err := replica.CheckBackup(backup); err != nil || info.Last < commands {
					t.Errorf("the backup of %d files by %s has %d entries: %v", files, name, info.Last, err)
				}
			}
		})
	}
}

// A lease makes each attempt to open the log file wait, until it is given up or the kernel breaks it after 45 s.
func TestCommandsDoNotWaitWhileTheLogIsReadForAnotherReplica(t *testing.T) {
	testenv.Real(t)
	s := newRealService(t)
	s.age(100)
	f, err := os.Open(s.lastLogFile())
	testenv.Must(t, err)
	defer f.Close()
	r := s.start(1)
	if _, _, err := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_SETLEASE, syscall.F_WRLCK); err != 0 {
		t.Skip("the file system grants no lease:", err)
	}
	behind := s.open(2)
	await(t, func() bool {
		lease, _, _ := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_GETLEASE, 0)
		return lease != syscall.F_WRLCK
	})
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	_, err = r.Do(ctx, command)
	testenv.Must(t, err)
	s.commands++
	f.Close()
	s.do(behind)
}

func TestCatchUpSurvivesCompactions(t *testing.T) {
	testenv.Long(t)
	testenv.Real(t)
	for _, fetched := range []uint64{1, 20_000} { // entries after which the compactions begin
		s := newRealService(t)
		s.logBytes = 4 << 20
		s.age(60_000)
		r := s.start(1)
		behind := s.open(2)
		await(t, func() bool {
			s.do(r)
			return behind.Status().Applied >= fetched
		})
		s.compact(r)
		s.compact(r)
		s.do(behind)
	}
}
