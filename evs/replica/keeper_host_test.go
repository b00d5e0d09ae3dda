//go:build !exported

package replica

import (
	"errors"
	"fmt"
	"testing"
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
