package replica

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// The programs of a drawnWorld make these mistakes. Each must be refused, or be harmless.

// otherGroup is a group that has nothing to do with the service.
var otherGroup = evs.GroupNamed("news")

// openHandle opens a handle at a host, and starts its processor if that has crashed.
func (w *drawnWorld) openHandle(h *timedHost, o evs.HandleOptions) *evs.Handle {
	site := &w.sites[h.id]
	if site.processor != nil {
		handle, err := site.processor.Handle(o)
		if !errors.Is(err, evs.ErrClosed) {
			testenv.Must(w.T, err)
			return handle
		}
	}
	var err error
	site.processor, err = evs.New(w.cluster.Config(h.id))
	testenv.Must(w.T, err)
	handle, err := site.processor.Handle(o)
	testenv.Must(w.T, err)
	testenv.Must(w.T, site.processor.Start(w.Context()))
	return handle
}

// discardEvents receives from a handle until that fails.
func discardEvents(h *evs.Handle) operation {
	return func(ctx context.Context) error {
		for _, err := range h.Events(ctx) {
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// drawHandle returns a handle for a replica, which may get other messages, or be in use.
func (w *drawnWorld) drawHandle(h *timedHost) *evs.Handle {
	kind := pick(w.random, "new", "new", "in all groups", "in another group", "used", "receiving")
	w.Logf("the handle of host %d is %s", h.id, kind)
	handle := w.openHandle(h, evs.HandleOptions{AllGroups: kind == "in all groups"})
	switch kind {
	case "in another group":
		testenv.Must(w.T, handle.Join(w.ctx, otherGroup))
	case "used":
		w.try(discardEvents(handle), 50*time.Millisecond)
	case "receiving":
		w.running.Go(func() { discardEvents(handle)(w.ctx) })
		time.Sleep(time.Millisecond)
	}
	return handle
}

// startTwice opens a second replica on a processor, with an empty directory or a copy. It must end before any other
// replica has heard it.
func (w *drawnWorld) startTwice() {
	w.revive(w.hosts)
	h := pick(w.random, w.hosts...)
	o := w.options
	o.Dir = w.dirOf(h) + "-second"
	defer os.RemoveAll(o.Dir)
	if w.random.IntN(2) == 0 {
		synctest.Wait() // No file changes during the copy.
		testenv.Must(w.T, os.CopyFS(o.Dir, os.DirFS(w.dirOf(h))))
	}
	witness := w.openHandle(h, evs.HandleOptions{AllGroups: true})
	defer witness.Close()
	synctest.Wait()
	if h.replica().driver.err() != nil { // The second replica would take its place, without all of its promises.
		return
	}
	w.Logf("host %d starts a second replica", h.id)
	m := &drawnMachine{timedProgram: &timedProgram{host: h, history: &w.history}, events: &w.events}
	handle := w.openHandle(h, evs.HandleOptions{})
	second, err := Open(w.ctx, handle, m, OrInMemory(o))
	testenv.Must(w.T, err)
	defer second.Close()
	if err := w.try(second.Wait, 5*time.Second); !errors.Is(err, ErrConflict) {
		w.Fatalf("the second replica is not refused: %v", err)
	}
	ctx, cancel := context.WithTimeout(w.ctx, 100*time.Millisecond)
	defer cancel()
	for e := range witness.Events(ctx) {
		if e.Kind == evs.Deliver && e.Sender == h.id && e.SenderHandle == handle.ID() {
			w.Fatal("the other replicas can hear the second one")
		}
	}
}

// askStatus returns an operation that waits for the first status, so that the others arrive after it has returned.
func (w *drawnWorld) askStatus(h *evs.Handle) operation {
	return func(ctx context.Context) error {
		_, err := StatusOf(ctx, h, w.options.Name, 1)
		return err
	}
}

// receiveOnReplicasHandle does what a health check may do.
func (w *drawnWorld) receiveOnReplicasHandle() {
	handle := w.sites[pick(w.random, w.hosts...).id].handle
	err := w.try(pick(w.random, w.askStatus(handle), discardEvents(handle)), time.Second)
	if !errors.Is(err, evs.ErrServing) && !errors.Is(err, evs.ErrClosed) {
		w.Fatalf("receiving on the handle of a replica is not refused: %v", err)
	}
}

// sendToOtherGroup sends a message that begins like an operator's order to stop all replicas.
func (w *drawnWorld) sendToOtherGroup() {
	handle := w.openHandle(pick(w.random, w.hosts...), evs.HandleOptions{})
	defer handle.Close()
	w.Log("a message goes to another group")
	testenv.Must(w.T, handle.McastGroups(w.ctx, evs.Agreed, []evs.Group{otherGroup}, []byte("\x00\x02a record of type 2, with a 16-bit tag")))
}

// listen joins the groups of a replica until the processor ends. That must not keep a replica from starting there.
func (w *drawnWorld) listen() {
	h := pick(w.random, w.hosts...)
	w.Logf("a program at host %d listens to the replicas", h.id)
	handle := w.openHandle(h, evs.HandleOptions{})
	testenv.Must(w.T, handle.Join(w.ctx, groupOf(w.options.Name, 0), groupOf(w.options.Name, uint32(h.id))))
	w.running.Go(func() { discardEvents(handle)(w.ctx) })
}

// raisedHandles has each *ownedHandle whose messages all arrive as AGREED.
var raisedHandles sync.Map

// Serve hides the method of the embedded Handle in all tests. The worlds have no daemons, so it labels messages as the
// setting raise-guarantees does. Their order stays as it is.
func (h *ownedHandle) Serve(ctx context.Context, f func([]evs.Event) error) error {
	return h.Handle.Serve(ctx, func(events []evs.Event) error {
		if _, raised := raisedHandles.Load(h); raised {
			for i := range events {
				events[i].Guarantee = evs.Agreed
			}
		}
		return f(events)
	})
}

func (w *drawnWorld) raiseGuarantees() {
	w.Log("the running replicas get all messages as AGREED")
	for _, h := range w.hosts {
		handle := h.replica().handle
		raisedHandles.Store(handle, true)
		w.Cleanup(func() { raisedHandles.Delete(handle) })
	}
}

// shareOperatorsHandle asks through one handle for the status, and then for a voter that does not exist.
func (w *drawnWorld) shareOperatorsHandle() {
	handle := w.openHandle(pick(w.random, w.hosts...), evs.HandleOptions{})
	defer handle.Close()
	w.try(w.askStatus(handle), 300*time.Millisecond)
	at := pick(w.random, w.hosts...).id
	err := w.try(func(ctx context.Context) error {
		_, err := ChangeVotersOf(ctx, handle, w.options.Name, at, []evs.ProcessorID{maxDrawnHosts + 1}, nil)
		return err
	}, 300*time.Millisecond)
	if err == nil {
		w.Fatal("an impossible change of the voters reports success")
	}
}
