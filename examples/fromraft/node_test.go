package fromraft

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/keyfile"
	"stampede/internal/testkit/testenv"
)

var (
	allFounders = []evs.ProcessorID{1, 2, 3}
	onlyFirst   = []evs.ProcessorID{1}
)

// start opens a node, and closes it at the end of the test.
func start(t *testing.T, config evs.Config, dir string, founders []evs.ProcessorID) *node {
	t.Helper()
	n, err := open(t.Context(), config, dir, founders)
	testenv.Must(t, err)
	t.Cleanup(func() { n.close(context.Background()) })
	return n
}

// startEmpty starts a node with an empty directory.
func startEmpty(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, founders []evs.ProcessorID) *node {
	t.Helper()
	return start(t, c.Config(id), t.TempDir(), founders)
}

// foundTogether founds a service in the safe way. It has the value "red" for "apple".
func foundTogether(t *testing.T, c *evstest.Cluster) (one, two, three *node) {
	t.Helper()
	one = startEmpty(t, c, 1, allFounders)
	two = startEmpty(t, c, 2, allFounders)
	three = startEmpty(t, c, 3, allFounders)
	testenv.Must(t, one.create(t.Context(), "apple", "red"))
	return one, two, three
}

// foundAlone founds the same service with one voter, and adds the other two.
func foundAlone(t *testing.T, c *evstest.Cluster) (one, two, three *node) {
	t.Helper()
	one = startEmpty(t, c, 1, onlyFirst)
	testenv.Must(t, one.create(t.Context(), "apple", "red"))
	two = startEmpty(t, c, 2, nil)
	three = startEmpty(t, c, 3, nil)
	testenv.Must(t, one.join(t.Context(), 2))
	testenv.Must(t, one.join(t.Context(), 3))
	return one, two, three
}

// wipeFirst crashes node 1, and starts it again with an empty directory.
func wipeFirst(t *testing.T, c *evstest.Cluster, one *node, founders []evs.ProcessorID) *node {
	t.Helper()
	c.Crash(1)
	one.replica.Close()
	return startEmpty(t, c, 1, founders)
}

func wantValue(t *testing.T, n *node, key, want string) {
	t.Helper()
	if got, err := n.get(t.Context(), key); got != want || err != nil {
		t.Fatalf("%s is %q (%v), want %q", key, got, err, want)
	}
}

func wantNoAnswer(t *testing.T, n *node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if got, err := n.get(ctx, "apple"); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("apple is %q (%v), want no answer", got, err)
	}
}

func TestEveryNodeTakesCommandsAndReads(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, two, three := foundTogether(t, c)
		if err := two.create(t.Context(), "apple", "green"); !errors.Is(err, errExists) {
			t.Errorf("a second apple: %v, want %v", err, errExists)
		}
		testenv.Must(t, three.create(t.Context(), "plum", "blue"))
		wantValue(t, three, "apple", "red")
		wantValue(t, one, "plum", "blue")
	})
}

func TestCommandHasLessThanOneMiB(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one := startEmpty(t, c, 1, onlyFirst)
		testenv.Must(t, one.create(t.Context(), "short", strings.Repeat("x", 1<<20-2<<10)))
		if _, err := one.replica.Do(t.Context(), make([]byte, 1<<20)); !errors.Is(err, replica.ErrTooLarge) {
			t.Errorf("a command of 1 MiB: %v, want %v", err, replica.ErrTooLarge)
		}
	})
}

// This is the trap of which the guide warns. The node answers if it starts out of reach of the others.
func TestWipedSoleFounderAnswersFromEmptyState(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, two, _ := foundAlone(t, c)
		one = wipeFirst(t, c, one, onlyFirst)
		wantValue(t, one, "apple", "red")
		c.Partition(1)
		one = wipeFirst(t, c, one, onlyFirst)
		wantValue(t, one, "apple", "")
		testenv.Must(t, one.create(t.Context(), "apple", "green"))
		c.Heal()
		if err := one.replica.Wait(t.Context()); !errors.Is(err, replica.ErrConflict) {
			t.Errorf("node 1 has ended with %v, want %v", err, replica.ErrConflict)
		}
		wantValue(t, two, "apple", "red")
	})
}

func TestWipedFounderWithAllFoundersWaitsForTheState(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, _, _ := foundTogether(t, c)
		c.Partition(1)
		one = wipeFirst(t, c, one, allFounders)
		wantNoAnswer(t, one)
		c.Heal()
		wantValue(t, one, "apple", "red")
	})
}

func TestWipedSoleFounderWithoutFoundersWaitsForTheState(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, _, _ := foundAlone(t, c)
		c.Partition(1)
		one = wipeFirst(t, c, one, nil)
		wantNoAnswer(t, one)
		c.Heal()
		wantValue(t, one, "apple", "red")
	})
}

func TestRunReportsStateThatDiffers(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, _, three := foundTogether(t, c)
		testenv.Must(t, three.replica.Read(t.Context(), func() { three.store["apple"] = "green" }))
		for i := range 100 { // All results are equal.
			testenv.Must(t, one.create(t.Context(), fmt.Sprint(i), ""))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := three.run(ctx); !errors.Is(err, replica.ErrConflict) {
			t.Errorf("node 3 has ended with %v, want %v", err, replica.ErrConflict)
		}
		cancel()
		testenv.Must(t, one.run(ctx))
		if err := one.create(t.Context(), "plum", "blue"); !errors.Is(err, replica.ErrClosed) {
			t.Errorf("a command after the shutdown: %v, want %v", err, replica.ErrClosed)
		}
	})
}

func TestDirectoryOfRaftGivesEmptyStore(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		testenv.Must(t, os.WriteFile(filepath.Join(dir, "log"), []byte(`{"apple":"red"}`), 0o600))
		testenv.Must(t, os.Mkdir(filepath.Join(dir, "snapshots"), 0o700))
		wantValue(t, start(t, c.Config(1), dir, onlyFirst), "apple", "")
	})
}

func TestNewNodeReplacesVoter(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, two, _ := foundTogether(t, c)
		if two.join(t.Context(), 4) == nil {
			t.Fatal("node 4 has become a voter before it runs")
		}
		four := startEmpty(t, c, 4, nil)
		testenv.Must(t, four.join(t.Context(), 4))
		testenv.Must(t, two.remove(t.Context(), 1))
		if got, want := two.replica.Status().Voters, []evs.ProcessorID{2, 3, 4}; !slices.Equal(got, want) {
			t.Errorf("the voters are %v, want %v", got, want)
		}
		testenv.Must(t, one.create(t.Context(), "plum", "blue")) // A removed node runs on without a vote.
		testenv.Must(t, one.close(t.Context()))
		c.Crash(3)
		wantValue(t, four, "plum", "blue")
	})
}

func TestJobRunsAtOneNode(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, two, three := foundTogether(t, c)
		var runs atomic.Int32
		var nodes sync.WaitGroup
		for _, n := range []*node{one, two, three} {
			nodes.Go(func() {
				if err := n.runOnce(t.Context(), "report-1", func() { runs.Add(1) }); err != nil {
					t.Error(err)
				}
			})
		}
		nodes.Wait()
		if runs.Load() != 1 {
			t.Errorf("the job has run %d times, want 1", runs.Load())
		}
	})
}

func TestImportedStateReachesAllNodes(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		testenv.Must(t, importState([]byte(`{"apple":"red"}`), dir, 1))
		one := start(t, c.Config(1), dir, nil)
		two := startEmpty(t, c, 2, nil)
		startEmpty(t, c, 3, nil)
		testenv.Must(t, one.join(t.Context(), 2))
		testenv.Must(t, one.join(t.Context(), 3))
		c.Crash(1)
		wantValue(t, two, "apple", "red")
	})
}

func TestNodesRestartWithoutTheFirstPeer(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	keyFile := filepath.Join(t.TempDir(), "stampede.key")
	_, err := keyfile.Create(keyFile)
	testenv.Must(t, err)
	addresses := testenv.FreePorts(t, "127.0.0.1", 3)
	var peers, dirs []string
	for _, a := range addresses {
		peers = append(peers, a.String())
		dirs = append(dirs, t.TempDir())
	}
	founders := allFounders
	startAt := func(id evs.ProcessorID) *node {
		return start(t, network(id, addresses[id-1], peers, keyFile), dirs[id-1], founders)
	}
	nodes := []*node{startAt(1), startAt(2), startAt(3)}
	testenv.Must(t, nodes[0].create(t.Context(), "apple", "red"))
	for _, n := range nodes {
		wantValue(t, n, "apple", "red")
	}
	founders = nil
	for _, n := range nodes {
		n.close(t.Context()) // On a busy machine, the others may not confirm the departure in time.
	}
	startAt(2)
	wantValue(t, startAt(3), "apple", "red")
}
