package poll

import "testing"

// The sleep of this test lasts until Wake is called.
func TestDoorbell(t *testing.T) {
	written := make(chan struct{}, 1)
	d := &Doorbell{Wake: func() {
		select {
		case written <- struct{}{}:
		default:
		}
	}}
	if d.Reset() {
		t.Error("pressed from the start")
	}
	d.Press()
	if d.PrepareSleep() {
		t.Error("may sleep although press was called")
	}
	if !d.PrepareSleep() {
		t.Error("may not sleep although nothing happened since")
	}
	d.Press()
	d.Press()
	select {
	case <-written:
	default:
		t.Error("press did not wake the loop")
	}
	if !d.Reset() || d.Reset() {
		t.Error("reset does not report a press once")
	}
	if n := d.Wakes.Load(); n != 1 {
		t.Errorf("%d writes, want 1", n)
	}
	freed := 0
	if !d.Close(func() { freed++ }) || d.Close(func() { freed++ }) || freed != 1 {
		t.Errorf("closed twice, freed %d times", freed)
	}
	d.Press()
	if len(written) != 0 {
		t.Error("wrote after close")
	}
}
