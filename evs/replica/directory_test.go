package replica_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// A Machine that keeps its state over a restart, as a database file does, gets no command twice. The test uses a value
// type, because Open resets a map or a pointer by itself.
func TestKeptState(t *testing.T) {
	type kept struct{ counters }
	for name, newDirectory := range map[string]bool{"all restart": false, "one loses its directory": true} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				dir, voters := t.TempDir(), ids{1, 2, 3}
				machines := []kept{{counters{}}, {counters{}}, {counters{}}}
				var rs [3]*replica.Replica
				open := func(i int, name string) {
					r, err := replica.Open(t.Context(), c.Handle(voters[i]), machines[i], replica.Options{Name: "counters", Voters: voters, Dir: fmt.Sprint(dir, "/", name, i)})
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { r.Close() })
					rs[i] = r
				}
				for i := range rs {
					open(i, "first")
				}
				countA(t, rs[0], "1")
				time.Sleep(time.Second)
				if newDirectory {
					rs[0].Close()
					open(0, "second")
				} else {
					for _, r := range rs {
						r.Close()
					}
					for i := range rs {
						open(i, "first")
					}
				}
				countA(t, rs[0], "2")
			})
		})
	}
}

func TestRemovedDirectory(t *testing.T) {
	remove := func(name string) func(string) error {
		return func(dir string) error { return os.RemoveAll(filepath.Join(dir, name)) }
	}
	for _, x := range []struct {
		name   string
		damage func(dir string) error
		idle   bool
	}{
		{"directory", remove(""), false},
		{"directory of an idle replica", remove(""), true},
		{"moved", func(dir string) error { return os.Rename(dir, dir+".old") }, false},
		{"log", remove("log-1"), false},
		{"replaced log", func(dir string) error {
			return errors.Join(remove("log-1")(dir), os.WriteFile(filepath.Join(dir, "log-1"), nil, 0o600))
		}, false},
		{"snapshot", remove("snapshot-1"), true},
		{"lock", remove("lock"), true},
	} {
		t.Run(x.name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				dir := filepath.Join(t.TempDir(), "data")
				r := openAt(t, c, 1, replica.Options{Voters: ids{1}, Dir: dir})
				defer r.Close()
				countA(t, r, "1")
				if err := x.damage(dir); err != nil {
					t.Fatal(err)
				}
				if x.idle {
					time.Sleep(2 * time.Second)
				} else if _, err := r.Do(t.Context(), []byte("a")); err == nil {
					t.Error("a command that is on no disk was answered")
				}
				for _, part := range []string{"service counters on processor 1", dir, "was removed", "empty directory"} {
					if p := r.Status().Problem; !strings.Contains(p, part) {
						t.Errorf("no %q in %q", part, p)
					}
				}
			})
		})
	}
}

func TestDirectoryErrors(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		openAt(t, c, 1, replica.Options{Dir: dir}).Close()
		for path, cure := range map[string]string{dir: "on processor 1: start the replica with that ID", filepath.Join(dir, "lock"): "name a directory"} {
			_, err := replica.Open(t.Context(), c.Handle(2), counters{}, replica.Options{Name: "counters", Dir: path})
			if err == nil || !strings.Contains(err.Error(), "service counters on processor 2: "+path) || !strings.Contains(err.Error(), cure) {
				t.Errorf("%s: %v", path, err)
			}
		}
	})
}

// Override is suggested only if so many voters have lost their data that the others cannot be a majority.
func TestAdviceToOverride(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		rs, end := openCounters(t, c, 3)
		defer end()
		rs[2].Close()
		rs[3].Close()
		rs[3] = openAt(t, c, 3, replica.Options{})
		time.Sleep(500 * time.Millisecond)
		if p := rs[1].Status().Problem; strings.Contains(p, "override") || !strings.Contains(p, "; 2 run no replica") || !strings.Contains(p, "3 began without data") {
			t.Errorf("while 2 may still have its data: %q", p)
		}
		rs[2] = openAt(t, c, 2, replica.Options{})
		time.Sleep(500 * time.Millisecond)
		if p := rs[1].Status().Problem; !strings.Contains(p, "override") || !strings.Contains(p, ": 2, 3 have lost") {
			t.Errorf("when 2 has lost it, too: %q", p)
		}
	})
}

// slowSnapshot is a Machine whose snapshots take some simulated time.
type slowSnapshot struct{ counters }

func (m slowSnapshot) Snapshot(w io.Writer) error {
	time.Sleep(200 * time.Microsecond)
	return m.counters.Snapshot(w)
}

// A service begins even if its replicas end again and again while they found it and take their first snapshots.
func TestInterruptedFounding(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for round := range 8 {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			dir, voters := t.TempDir(), ids{1, 2, 3}
			for _, id := range voters {
				c.Handle(id).Close()
			}
			time.Sleep(time.Second)
			var rs [3]*replica.Replica
			for life := range 3 {
				for i, id := range voters {
					r, err := replica.Open(t.Context(), c.Handle(id), slowSnapshot{counters{}}, replica.Options{Name: "counters", Voters: voters, Dir: fmt.Sprint(dir, "/", id)})
					if err != nil {
						t.Fatal(err)
					}
					defer r.Close()
					rs[i] = r
				}
				if life < 2 {
					time.Sleep(time.Duration(round*100+c.Rand.IntN(100)) * time.Microsecond)
					for _, r := range rs {
						r.Close()
					}
				}
			}
			for i, r := range rs {
				countA(t, r, fmt.Sprint(i+1))
			}
		})
	}
}

// interrupted is a Machine that ends the context of Open when it is restored, and then reads on.
type interrupted struct {
	counters
	cancel func()
	read   *error
}

func (m interrupted) Restore(r io.Reader) error {
	m.cancel()
	time.Sleep(time.Second)
	_, *m.read = r.Read(make([]byte, 1))
	return *m.read
}

func TestOpenStopsReadingWhenItsContextEnds(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := alone(t.TempDir())
		r := openAt(t, c, 1, o)
		countA(t, r, "1")
		r.Close()

		ctx, cancel := context.WithCancel(t.Context())
		var read error
		_, err := replica.Open(ctx, c.Handle(1), interrupted{counters{}, cancel, &read}, o)
		if !errors.Is(err, context.Canceled) || read != context.Canceled {
			t.Errorf("in the snapshot: Open returns %v, and the machine's read %v", err, read)
		}
		read = nil
		_, err = replica.Open(ctx, c.Handle(1), interrupted{counters{}, cancel, &read}, o)
		if !errors.Is(err, context.Canceled) || read != nil {
			t.Errorf("in the log: Open returns %v, and the machine's read %v", err, read)
		}

		r = openAt(t, c, 1, o)
		defer r.Close()
		countA(t, r, "2")
	})
}
