package journal

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

var shutdowns = flag.Int("shutdowns", 0, "how often TestShutdownOfTheFileSystemLosesNothing tries each file system and load")

// volume is a file system on a loop device.
type volume struct {
	*testing.T
	image, dir string
}

func newVolume(t *testing.T, kind string) *volume {
	testenv.NeedCommand(t, "mkfs."+kind)
	v := &volume{T: t, image: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	testenv.Output(t, exec.Command("truncate", "-s", "512M", v.image))
	testenv.Output(t, exec.Command("mkfs."+kind, "-q", v.image))
	v.mount()
	t.Cleanup(v.unmount)
	return v
}

func (v *volume) mount()   { testenv.Output(v.T, exec.Command("mount", "-o", "loop", v.image, v.dir)) }
func (v *volume) unmount() { testenv.Must(v.T, unix.Unmount(v.dir, 0)) }

// shutDown stops the file system as a power failure does, except that the device finishes the writes that it has got.
func (v *volume) shutDown() {
	const shutdown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN
	f, err := os.Open(v.dir)
	testenv.Must(v.T, err)
	defer f.Close()
	var own, parent unix.Stat_t
	testenv.Must(v.T, unix.Fstat(int(f.Fd()), &own))
	testenv.Must(v.T, unix.Stat(filepath.Dir(v.dir), &parent))
	if own.Dev == parent.Dev {
		v.Fatal("the volume is not mounted, so the host's own file system would stop")
	}
	flags := uint32(withoutFlush)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), shutdown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		v.Fatal(errno)
	}
}

// writeUntilError writes records without a pause, and counts those that are acknowledged. It closes warm when the log is in
// its steady state. With reuse, a snapshot replaces each full file, and the steady state begins in a spare.
func writeUntilError(j *Journal, recordBytes int, reuse bool, warm chan<- struct{}, count *atomic.Uint64) {
	const warmRecords = 20 // Then the average length decides about zeros as it does later.
	body := make([]byte, recordBytes)
	for i := range body {
		body[i] = byte(rand.Uint32())
	}
	defer func() {
		if warm != nil {
			close(warm)
		}
	}()
	for {
		acknowledged := count.Load()
		head := replication.Head{Lineage: 7, Promised: 1, Counts: true, Committed: acknowledged}
		entries := []replication.Entry{{Epoch: 1, Kind: replication.Commands, Body: body}}
		if j.Write([]replication.Write{{Head: head, First: acknowledged + 1, Entries: entries}}) != nil {
			return
		}
		acknowledged = count.Add(1)
		if reuse && len(j.files) > 1 && compactAt(j, acknowledged) != nil {
			return
		}
		size, _ := j.current.Size()
		inSpare := size >= fileBytes && j.offset < fileBytes/2
		if warm != nil && acknowledged >= warmRecords && (inSpare || !reuse) {
			close(warm)
			warm = nil
		}
	}
}

func compactAt(j *Journal, index uint64) error {
	w, err := j.CreateSnapshot(index)
	if err != nil {
		return err
	}
	w.Write([]byte("state"))
	info := replication.SnapshotInfo{Index: index, Epoch: 1}
	info.Bytes, info.Sum = w.Written()
	if err := w.Finish(); err != nil {
		return err
	}
	return j.Compact(info)
}

// The test also reports how often an ordinary failure leaves a doubt, which is the price of noticing damage.
func TestShutdownOfTheFileSystemLosesNothing(t *testing.T) {
	if *shutdowns == 0 {
		t.Skip("needs root and loop devices: run it with -shutdowns 50")
	}
	testenv.NeedRoot(t)
	set(t, &fileBytes, 8<<20)
	for _, kind := range []string{"ext4", "xfs"} {
		for _, load := range []struct {
			bytes int
			reuse bool
		}{{100, false}, {20_000, false}, {200_000, false}, {200_000, true}} {
			t.Run(fmt.Sprintf("%s,%d bytes,reuse=%v", kind, load.bytes, load.reuse), func(t *testing.T) {
				v := newVolume(t, kind)
				doubts := 0
				for range *shutdowns {
					if v.failOnce(load.bytes, load.reuse) {
						doubts++
					}
				}
				t.Logf("%d of %d shutdowns leave a doubt", doubts, *shutdowns)
			})
		}
	}
}

// failOnce shuts the volume down under a new journal, and checks what remains.
func (v *volume) failOnce(recordBytes int, reuse bool) (inDoubt bool) {
	path := filepath.Join(v.dir, "replica")
	j, _, err := Open(v.Context(), path, "service")
	testenv.Must(v.T, err)
	var count atomic.Uint64
	var writer sync.WaitGroup
	warm := make(chan struct{})
	writer.Go(func() { writeUntilError(j, recordBytes, reuse, warm, &count) })
	<-warm
	time.Sleep(rand.N(10 * time.Millisecond))
	// On ext4, a sync that overlaps the shutdown can succeed without its effect. A machine without power answers nobody.
	acknowledged := count.Load()
	v.shutDown()
	writer.Wait()
	j.Close()
	v.unmount()
	v.mount()
	j, stored, err := Open(v.Context(), path, "service")
	testenv.Must(v.T, err)
	testenv.Must(v.T, j.Close())
	if _, last, _ := stored.End(); last < acknowledged || acknowledged == 0 {
		v.Errorf("the log ends at entry %d, and %d were acknowledged", last, acknowledged)
	}
	testenv.Must(v.T, os.RemoveAll(path))
	return stored.InDoubt()
}
