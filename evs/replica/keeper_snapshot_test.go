package replica

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
)

// failingKeeper is a keptDiary whose snapshots fail.
type failingKeeper struct {
	*keptDiary
	write func(io.Writer) error
}

func (f failingKeeper) Snapshot(w io.Writer) error { return f.write(w) }

type failingFrozenKeeper struct{ failingKeeper }

func (f failingFrozenKeeper) Freeze() func(io.Writer) error { return f.write }

func failToRead(io.Writer) error { return errors.New("bad page") }

func writeUntilClosed(w io.Writer) (err error) {
	for ; err == nil; time.Sleep(time.Second) {
		_, err = w.Write(make([]byte, 2*paceBytes))
	}
	return errors.New(err.Error()) // a machine need not wrap the error
}

func TestFailedSnapshotCausesRestoreUnlessItsWriterHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		reason string
		write  func(io.Writer) error
	}{
		"error":             {"a failure of the machine", failToRead},
		"panic":             {"a failure of the machine", func(io.Writer) error { panic("bad page") }},
		"error after Close": {"", writeUntilClosed},
		"panic after Close": {"", func(w io.Writer) error { panic(writeUntilClosed(w)) }},
	} {
		for _, freezes := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/freezes=", freezes), func(t *testing.T) {
				withKeepers(t, func(k *keepers) {
					k.crash(3)
					var m Machine = failingKeeper{&k.kept[3], c.write}
					if freezes {
						m = failingFrozenKeeper{m.(failingKeeper)}
					}
					k.check(k.open(3, m))
					k.do(3, "x", "1:2")
					k.replicas[3].machine.queue.requestSnapshot()
					time.Sleep(500 * time.Millisecond)
					k.check(k.replicas[3].Close())
					k.start(3)
					k.wantStart(3, c.reason)
				})
			})
		}
	}
}

func TestKeeperDoesNotApplyALogWithoutASnapshotSilently(t *testing.T) {
	withKeepers(t, func(k *keepers) {
		const warning = "neither a checkpoint nor a snapshot"
		if k.crash(1, 2, 3); strings.Contains(k.log.String(), warning) {
			k.Error("a new service gets the warning")
		}
		k.dir, k.kept[1] = k.TempDir(), keptDiary{}
		k.options.Voters, k.options.MinVersion, k.options.MaxVersion = []evs.ProcessorID{1}, 0, 0
		k.check(k.open(1, struct{ Machine }{failingKeeper{&k.kept[1], failToRead}}))
		k.do(1, "x", "0:1")
		synctest.Wait()
		k.crash(1)

		k.kept[1].recoverErr = errors.New("data without a checkpoint")
		k.start(1)
		if err := k.replicas[1].Wait(k.ctx); !errors.Is(err, errForeign) {
			k.Errorf("the replica ends with %v", err)
		}
		k.replicas[1].Close()

		k.kept[1].recoverErr = nil
		k.start(1)
		k.do(1, "x", "0:2")
		if k.crash(1); !strings.Contains(k.log.String(), warning) {
			k.Errorf("no warning in\n%s", &k.log)
		}
	})
}
