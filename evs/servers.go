package evs

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
)

// servers runs the functions of Handle.Serve on the loop's goroutine.
type servers struct {
	count     atomic.Int32 // number of running calls of Serve
	running   sync.Mutex   // held while one of the functions runs
	goroutine atomic.Value // ID of the loop's goroutine, as a string
}

// run calls the function of each handle that is in Serve. Only the loop calls it.
func (s *servers) run(f *fanout) {
	if s.count.Load() == 0 {
		return
	}
	for _, h := range f.list() {
		if h.server.Load() != nil {
			s.running.Lock()
			h.runServer()
			s.running.Unlock()
		}
	}
}

// await waits until none of the functions is running.
func (s *servers) await() {
	s.running.Lock()
	//lint:ignore SA2001 to pass through is the purpose
	s.running.Unlock()
}

// isCaller reports whether one of the functions is calling.
func (s *servers) isCaller() bool {
	if s.running.TryLock() {
		s.running.Unlock()
		return false
	}
	return goroutineID() == s.goroutine.Load()
}

// goroutineID returns the number of the calling goroutine. The only place where Go tells
// it is the first line of a stack trace: "goroutine 18 [running]:".
func goroutineID() string {
	var trace [64]byte
	n := runtime.Stack(trace[:], false)
	return strings.Fields(string(trace[:n]))[1]
}
