package replica

import "testing"

func TestNewServiceNeedsNoEarlierVersion(t *testing.T) {
	t.Parallel()
	withDiaries(t, true, 1, 1, func(d *diaries) {
		d.do(1, "a", "1:1")
		if s := d.replicas[1].Status(); s.Version != 1 || s.SnapshotDue {
			d.Errorf("at version %d with the snapshot of entry %d, SnapshotDue is %v", s.Version, s.Snapshot, s.SnapshotDue)
		}
		for id := 1; id <= 3; id++ {
			d.start(id, 1, 2)
		}
		d.until(1, func(s Status) bool { return s.Version == 2 && s.SnapshotDue })
	})
}
