package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"
)

func TestFullDiskUnderARunningKeeperCausesNoRestore(t *testing.T) {
	full := fmt.Errorf("the disk is full: %w", errors.ErrUnsupported)
	for _, failing := range []string{"Commit", "Step"} {
		t.Run(failing, func(t *testing.T) {
			withKeepers(t, func(k *keepers) {
				k.crash(3)
				k.kept[3].commitErr = full
				k.check(k.open(3, slowDiary{&k.kept[3], func(method string) {
					if method == "Step" && failing == "Step" {
						panic(full)
					}
				}}))
				k.do(1, "x", "1:2")
				if err := k.replicas[3].Wait(k.ctx); !errors.Is(err, full) {
					k.Errorf("the replica ends with %v", err)
				}
				k.crash(3)
				k.kept[3].commitErr = nil
				k.start(3)
				k.wantStart(3, "")
			})
		})
	}
}

// unreadableDiary is a Verifier with one method that fails although the data are sound.
type unreadableDiary struct {
	*keptDiary
	failing string
	err     error
}

func (u unreadableDiary) Digest() uint64 { return 0 }

func (u unreadableDiary) Verify() func(context.Context) (uint64, error) {
	return func(context.Context) (uint64, error) {
		if u.failing == "Verify" {
			time.Sleep(time.Second)
			return 0, u.err
		}
		return 0, nil
	}
}

func (u unreadableDiary) Snapshot(w io.Writer) error {
	if u.failing == "Snapshot" {
		return u.err
	}
	return u.keptDiary.Snapshot(w)
}

func TestLockDuringACheckOrSnapshotCausesNoRestore(t *testing.T) {
	locked := fmt.Errorf("the file is locked: %w", errors.ErrUnsupported)
	for _, failing := range []string{"Verify", "Snapshot"} {
		t.Run(failing, func(t *testing.T) {
			withKeepers(t, func(k *keepers) {
				k.crash(3)
				k.do(1, "x", "1:2")
				k.check(k.open(3, unreadableDiary{&k.kept[3], failing, locked}))
				time.Sleep(5 * time.Second)
				k.replicas[3].machine.queue.requestSnapshot()
				if err := k.replicas[3].Wait(k.ctx); !errors.Is(err, locked) {
					k.Fatalf("the replica ends with %v", err)
				}
				k.crash(3)
				k.start(3)
				k.wantStart(3, "")
			})
		})
	}
}
