package journal

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// reclaimer frees the space of removed files in the background. A file system frees a removed file when it is closed.
// That takes half a second for 1 GB, and if it discards the blocks, the disk finishes no sync meanwhile. So the
// reclaimer keeps the files open, and shortens them in steps.
type reclaimer struct {
	hurry   context.CancelFunc // makes the latest goroutine close its files at once; nil before the first
	running sync.WaitGroup
}

const (
	reclaimBytes = 1 << 20 // bytes that one step frees
	// readerTimeout is how long a file is kept for somebody who still reads it, as a backup does. After that, it is
	// freed at once when the reader closes it.
	readerTimeout = time.Minute
)

// remove removes files, and begins to free them. What is left of earlier ones is freed at once, so that the space that
// waits to be freed is bounded.
func (r *reclaimer) remove(d disk, names []string) {
	var files []file
	for _, name := range names {
		if runtime.GOOS != "windows" { // which cannot remove an open file
			if f, err := d.Open(name); err == nil {
				files = append(files, f)
			}
		}
		d.Remove(name)
	}
	r.stop()
	ctx, hurry := context.WithCancel(context.Background())
	r.hurry = hurry
	r.running.Go(func() {
		for _, f := range files {
			// If a power failure undid the removal, the next start would find a damaged file.
			if f, ok := f.(osFile); ok && ctx.Err() == nil && d.Sync() == nil {
				shrink(ctx, f)
			}
			f.Close()
		}
	})
}

func (r *reclaimer) stop() {
	if r.hurry != nil {
		r.hurry()
	}
}

// close returns when all files are closed.
func (r *reclaimer) close() {
	r.stop()
	r.running.Wait()
}

// shrink empties a removed file, unless somebody can still read it. It leaves the disk to the log half of the time.
func shrink(ctx context.Context, f osFile) {
	for began := time.Now(); ; sleep(ctx, 100*time.Millisecond) {
		private, open := sharing(f.File)
		if private {
			break
		}
		if !open || ctx.Err() != nil || time.Since(began) > readerTimeout {
			return
		}
	}
	for size, err := f.Size(); err == nil && size > 0 && ctx.Err() == nil; {
		began := time.Now()
		size = max(0, size-reclaimBytes)
		err = f.Truncate(size)
		sleep(ctx, time.Since(began))
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
