package replica

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"sync"
	"time"
	"weak"
)

// origin is the state of a Machine before its first command. A program may open a replica again with the Machine that it has, for
// instance when its daemon runs again. The log is applied from the beginning then, so the Machine must begin there, too.
type origin struct {
	copied bool            // whether the Machine has no address to recognize it by, as when passed by value; its initial state is then not kept
	user   context.Context // context of the last replica that was given the Machine; ends with that replica
	busy   sync.Mutex      // held while a replica may call the Machine
	lock   stateLock
	views  views

	known bool
	state bytes.Buffer
	err   error // reason why the Machine's initial state could not be saved; nil if it could
}

// origins has an origin for each Machine that a replica of this program has used, as long as the Machine is in memory.
var origins struct {
	sync.Mutex
	of map[weak.Pointer[byte]]*origin
}

// originOf returns the origin of a Machine that is a pointer or a map. Others get one that keeps nothing: they are copied when they are
// given to Open, and nothing tells whether two copies share a state.
func originOf(m Machine) *origin {
	v := reflect.ValueOf(m)
	if k := v.Kind(); k != reflect.Map && k != reflect.Pointer || v.IsNil() || k == reflect.Pointer && v.Type().Elem().Size() == 0 {
		return &origin{copied: true}
	}
	p := (*byte)(v.UnsafePointer())
	key := weak.Make(p)
	origins.Lock()
	defer origins.Unlock()
	o := origins.of[key]
	if o == nil {
		if origins.of == nil {
			origins.of = map[weak.Pointer[byte]]*origin{}
		}
		o = new(origin)
		origins.of[key] = o
		runtime.AddCleanup(p, forgetOrigin, key)
	}
	return o
}

func forgetOrigin(key weak.Pointer[byte]) {
	origins.Lock()
	defer origins.Unlock()
	delete(origins.of, key)
}

// take reserves the Machine for a replica that ends with the context stopped. Unless it fails, o.busy must be unlocked.
func (o *origin) take(ctx, stopped context.Context) error {
	origins.Lock()
	used := o.user != nil && o.user.Err() == nil
	if !used {
		o.user = stopped
	}
	origins.Unlock()
	if used {
		return errors.New("another replica uses this Machine: close it first, or give each replica a Machine of its own")
	}
	// The last replica has ended, but may still be in a call.
	return pollUntil(ctx, func(time.Duration) bool { return o.busy.TryLock() })
}

// keep notes the state of a Machine that is about to change. The function of a Freezer joins running.
func (o *origin) keep(m Machine, running *sync.WaitGroup) {
	if _, keeps := m.(Keeper); keeps || o.known || o.copied { // a Keeper may have data from earlier programs
		return
	}
	o.known = true
	defer guardMachine().end(&o.err)
	f, ok := m.(Freezer)
	if !ok {
		o.save(m.Snapshot)
		return
	}
	write := f.Freeze()
	o.views.add()
	running.Go(func() {
		defer o.views.done()
		defer guardMachine().end(&o.err)
		o.save(write)
	})
}

func (o *origin) save(snapshot func(io.Writer) error) {
	w := bufio.NewWriter(o) // Flush returns an error that snapshot has ignored
	o.err = cmp.Or(snapshot(w), w.Flush())
}

// mostOrigin is the size in bytes of the largest initial state that is kept.
const mostOrigin = 1 << 20

// Write takes a part of the state.
func (o *origin) Write(b []byte) (int, error) {
	if o.state.Len()+len(b) > mostOrigin {
		return 0, fmt.Errorf("it needs more than %d bytes", mostOrigin)
	}
	return o.state.Write(b)
}

// lockWithoutViews locks the state at a time when no view is open, so that it can be replaced. It fails if ctx ends first.
func (o *origin) lockWithoutViews(ctx context.Context) error {
	for {
		if err := o.lock.acquire(ctx); err != nil {
			return err
		}
		if !o.views.any() {
			return nil
		}
		o.lock.state.Unlock() // Peek goes on meanwhile, and a query that was under way may open another view.
		if err := o.views.wait(ctx); err != nil {
			return err
		}
	}
}

// restore gives a Machine that was used before the state that it had at first.
func (o *origin) restore(ctx context.Context, m Machine) (err error) {
	if err := o.lockWithoutViews(ctx); err != nil {
		return err
	}
	defer o.lock.state.Unlock()
	if !o.known {
		return nil
	}
	if o.err != nil {
		return fmt.Errorf("a replica has used this Machine before, and the state that it had at first is not known: %w; give Open a new Machine", o.err)
	}
	defer guardMachine().end(&err)
	return m.Restore(bytes.NewReader(bytes.Clone(o.state.Bytes()))) // The reader's WriteTo hands out its memory.
}
