package journal

import (
	"context"
	"runtime"
	"time"
)

// reclaimer frees the space of removed files in the background. A file system frees a removed file when it is closed.
// That takes half a second for 1 GB, and if it discards the blocks, the disk finishes no sync meanwhile. So the
// reclaimer keeps the files open, and shortens them in steps.
type reclaimer struct {
	older, latest *removal // the last two removals; nil if there were fewer
}

// removal is a goroutine that frees the files of one call of remove, after those of the call before.
type removal struct {
	hurry context.CancelFunc // makes the goroutine close its files at once
	done  chan struct{}
}

const (
	reclaimBytes = 1 << 20 // bytes that one step frees
	// readerTimeout is how long a file is kept for somebody who still reads it, as a backup does. After that, it is
	// freed at once when the reader closes it.
	readerTimeout = time.Minute
)

// remove removes files, and begins to free them. One earlier removal may be unfinished, because a snapshot often ends
// while the files of the last one are being freed. Older files are freed at once, which bounds the space that waits.
func (r *reclaimer) remove(d disk, names []string) {
	var files []file
	for _, name := range names {
		if runtime.GOOS != "windows" { // which cannot remove an open file
			switch f, err := d.Open(name); {
			case err != nil:
			case len(files) >= maxShortFiles && isShort(f):
				f.Close()
			default:
				files = append(files, f)
			}
		}
		d.Remove(name)
	}
	if r.older != nil {
		r.older.hurry()
	}
	ctx, hurry := context.WithCancel(context.Background())
	older, latest := r.latest, &removal{hurry, make(chan struct{})}
	r.older, r.latest = older, latest
	go func() {
		defer close(latest.done)
		if older != nil {
			<-older.done
		}
		for _, f := range files {
			// If a power failure undid the removal, the next start would find a damaged file.
			if f, ok := f.(osFile); ok && ctx.Err() == nil && d.Sync() == nil {
				shrink(ctx, f)
			}
			f.Close()
		}
	}()
}

// close returns when all files are closed.
func (r *reclaimer) close() {
	if r.older != nil {
		r.older.hurry()
	}
	if r.latest != nil {
		r.latest.hurry()
		<-r.latest.done
	}
}

// shrink empties a removed file, unless somebody can still read it. It leaves the disk to the log half of the time.
func shrink(ctx context.Context, f osFile) {
	for began := time.Now(); ; sleep(ctx, 100*time.Millisecond) {
		private, open := sharing(f.File, 0)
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
