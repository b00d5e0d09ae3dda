package evs_test

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/evs"
)

// A program that recovers from reading a mapped file that has become shorter can go on sending.
func TestMessageInAShortenedFile(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		const size = 300_000
		f, err := os.Create(filepath.Join(t.TempDir(), "f"))
		must(t, err)
		must(t, f.Truncate(size))
		defer f.Close()
		b, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
		must(t, err)
		defer unix.Munmap(b)
		must(t, f.Truncate(size/2))
		_, hs := cluster(t, 1, multicast)
		for what, send := range map[string]func() error{
			"McastJoined": func() error { return hs[0].McastJoined(testContext(t), evs.Agreed, b) },
			"McastZeroCopy": func() error {
				_, err := hs[0].McastZeroCopy(testContext(t), evs.Agreed, []evs.Group{testGroup}, [][]byte{b})
				return err
			},
		} {
			func() {
				defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
				defer func() {
					if recover() == nil {
						t.Errorf("%s has not panicked", what)
					}
				}()
				t.Errorf("%s: %v", what, send())
			}()
			exchangeAlone(t, hs[0])
		}
	})
}
