package replica_test

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// withoutRoot calls f with an ordinary user's access to files. Setfsuid affects one thread, and does nothing for a user
// other than root.
func withoutRoot(f func()) {
	const nobody = 65534
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	syscall.Setfsuid(nobody)
	defer syscall.Setfsuid(os.Geteuid())
	f()
}

func TestRecommendedLayoutsFailWithoutTheirVolume(t *testing.T) {
	for path, cure := range map[string]string{
		"link":     "create the directory",
		"link/sub": "create the directory",
		"mount/kv": "let the user",
	} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			top := t.TempDir()
			testenv.Must(t, os.Mkdir(top+"/mount", 0o555))
			testenv.Must(t, os.Symlink("mount/kv", top+"/link"))
			o, h := alone(top+"/"+path), c.Handle(1)
			var err error
			open := func() { _, err = replica.Open(t.Context(), h, counters{}, o) }
			if path == "mount/kv" {
				testenv.Must(t, os.Chmod(top+"/..", 0o755))
				withoutRoot(open)
			} else {
				open()
			}
			if !strings.Contains(fmt.Sprint(err), "is its volume mounted? If so, "+cure) {
				t.Errorf("%s: Open returns %v", path, err)
			}
			testenv.Must(t, os.Remove(top+"/mount")) // This fails unless the mount point is still empty.
			testenv.Must(t, os.MkdirAll(top+"/mount/kv", 0o700))
			r := openAt(t, c, 1, o)
			defer r.Close()
			countA(t, r, "1")
		})
	}
}

func TestDirectoryThatCannotBeMadeIsNotBlamedOnALink(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		_, err := replica.Open(t.Context(), c.Handle(1), counters{}, alone("/proc/x/y"))
		if text := fmt.Sprint(err); strings.Contains(text, "symbolic link") || !strings.Contains(text, "If so, ") {
			t.Errorf("Open returns %v", err)
		}
	})
}
