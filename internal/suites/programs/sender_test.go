package programs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"stampede/batch"
	"stampede/evs"
)

var le = binary.LittleEndian

// idBytes is the length of the number with which a payload begins.
const idBytes = 4

// message is the record of an attempt to send.
type message struct {
	from      *program
	goroutine int // as in burst
	guarantee evs.Guarantee
	groups    []evs.Group
	content   content
	at        int64  // logical time before the call
	number    uint64 // from the call if that returns it, or else from the first delivery; 0 = unknown
	accepted  bool
	dueAtAll  bool // whether the world has been such that every running host must deliver it
}

// burst says what a program sends in one go.
type burst struct {
	rand       *rand.Rand
	goroutine  int          // tells apart the goroutines that send with one handle at the same time
	count      int          // it ends after so many messages
	bytes      int          // or after so many bytes
	stop       *atomic.Bool // or when this is set; may be nil
	sizes      []int        // lengths of the messages, of which each is random up to that or exact
	guarantees []evs.Guarantee
	inTurn     bool // whether the messages take the guarantees in turn, instead of at random
	drafts     int  // number of messages that have taken their turn
	audiences  [][]evs.Group
	gap        time.Duration
	noise      int  // bytes of each 256 that cannot be compressed
	unnamed    bool // whether each message has a further group of its own, until the processor has no names for such sets left
}

// burstBytes limits a burst, for each host. All bursts together fill less than the eight histories at which any slow handle
// is closed.
const burstBytes = 500_000

var allGuarantees = []evs.Guarantee{evs.Unordered, evs.FIFO, evs.Agreed, evs.Safe}

func drawBurst(r *rand.Rand, shared *evs.Config) burst {
	longest := shared.Limits.MaxMessageBytes
	all := allGuarantees
	mostly := func(g evs.Guarantee, n int) []evs.Guarantee {
		return append(slices.Repeat([]evs.Guarantee{g}, n), all...)
	}
	b := burst{
		rand:       fork(r),
		count:      pick(r, 20, 150, 400),
		bytes:      burstBytes * shared.Expect.Count,
		sizes:      pick(r, []int{3, 8}, []int{64, 200}, []int{3, 64, 3000}, []int{64, 3000, longest}, []int{17_000}, []int{17_000}, []int{longest}),
		guarantees: pick(r, all, []evs.Guarantee{pick(r, all...)}, mostly(pick(r, all...), 30), mostly(evs.FIFO, 8)),
		gap:        pick(r, 0, 0, ms/20, ms/4),
		noise:      pick(r, 4, 4, 64, 256),
		unnamed:    oneIn(r, 8),
	}
	if oneIn(b.rand, 4) {
		b.alternate()
	}
	if longest >= batch.DefaultMinLendBytes && oneIn(r, 4) {
		b.sizes = []int{longest}
	}
	for range pick(r, 1, 2, 8) {
		b.audiences = append(b.audiences, drawGroups(r))
	}
	if oneIn(r, 3) { // The first audience gets nearly all messages.
		b.audiences = append(slices.Repeat(b.audiences[:1], 100), b.audiences...)
	}
	return b
}

// alternate makes the burst send UNORDERED messages in turn with others. Short ones then share datagrams, of which a
// receiver delivers each whole if it can, and otherwise message by message.
func (b *burst) alternate() {
	others := slices.Repeat([]evs.Guarantee{pick(b.rand, evs.FIFO, evs.Agreed, evs.Safe)}, pick(b.rand, 1, 1, 9))
	turn := append(others, evs.Unordered)
	b.guarantees = pick(b.rand, turn, turn, allGuarantees)
	b.inTurn = true
}

// drawGuarantee returns the guarantee of the next message.
func (b *burst) drawGuarantee() evs.Guarantee {
	if !b.inTurn {
		return pick(b.rand, b.guarantees...)
	}
	b.drafts++
	return b.guarantees[b.drafts%len(b.guarantees)]
}

func (b *burst) isStopped() bool { return b.stop != nil && b.stop.Load() }

// startBurst lets the program send, unless it is still sending.
func (g *program) startBurst(b burst) {
	g.startSending(func() error { return g.sendBurst(b) })
}

// startSending runs calls as the program's sending goroutine, unless there still is one.
func (g *program) startSending(calls func() error) {
	if g.sending.Swap(true) {
		return
	}
	g.w.tasks.Go(func() {
		defer g.sending.Store(false)
		err := calls()
		if err != nil && !g.mayEndWith(err) {
			g.w.fault("%v: a call to send, join or leave: %v", g, err)
		}
	})
}

// mayEndWith reports whether the test has given a reason for the error that ends a call.
func (g *program) mayEndWith(err error) bool {
	switch {
	case errors.Is(err, evs.ErrSlow):
		return g.options.WhenFull == evs.OverflowDisconnect && g != g.host.witness
	case errors.Is(err, evs.ErrClosed):
		return g.closed.Load() || g.host.mayBeClosed(err)
	}
	return errors.Is(err, context.Canceled) && g.w.ctx.Err() != nil
}

func (g *program) sendBurst(b burst) error {
	r, to := b.rand, b.audiences[0]
	runLength := pick(r, 1, 1, 30)
	for i, bytes := 0, 0; i < b.count && bytes < b.bytes && !b.isStopped(); i++ {
		if oneIn(r, runLength) {
			to = pick(r, b.audiences...)
		}
		size := min(pick(r, b.sizes...), g.h.MaxMessageBytes())
		size = pick(r, size, size, r.IntN(size+1))
		bytes += size
		if err := g.sendOne(&b, to, size); err != nil {
			return err
		}
		if oneIn(r, 60) {
			if err := g.retry(r, func(ctx context.Context) error { return g.doOther(ctx, r) }); err != nil {
				return err
			}
		}
		time.Sleep(b.gap)
	}
	return nil
}

// retry repeats a call that has been refused for the moment. Some attempts have a short time limit.
func (g *program) retry(r *rand.Rand, call func(context.Context) error) error {
	for {
		ctx, cancel := g.w.ctx, func() {}
		if oneIn(r, 16) {
			ctx, cancel = context.WithTimeout(ctx, ms)
		}
		err := call(ctx)
		cancel()
		if !errors.Is(err, evs.ErrQueueFull) && !errors.Is(err, evs.ErrWouldBlock) && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if err := g.w.ctx.Err(); err != nil {
			return err
		}
		time.Sleep(5 * ms)
	}
}

var noise = func() []byte {
	b := make([]byte, 1<<16)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

// drawPayload returns bytes of which each block of 256 differs from the others, so that no fragment can stand for another.
func (b *burst) drawPayload(size int) []byte {
	payload := make([]byte, size)
	for at := 0; at < size; at += 256 {
		copy(payload[at:], noise[b.rand.IntN(len(noise)-b.noise):][:b.noise])
	}
	return payload
}

// A sendWay is a method of sending.
type sendWay int

const (
	byZeroCopy sendWay = iota
	byConfirmed
	byGroups
	byTryGroups
	byJoined
	byTryJoined
)

// drawWay draws how the program sends a message of a size.
func (g *program) drawWay(b *burst, size int) sendWay {
	switch {
	case size < idBytes: // Only its number identifies such a message.
		return pick(b.rand, byZeroCopy, byConfirmed)
	case size >= batch.DefaultMinLendBytes && oneIn(b.rand, 2):
		return byZeroCopy
	case len(b.audiences) > 1 && len(g.h.Groups()) > 0 && oneIn(b.rand, 4):
		return pick(b.rand, byJoined, byTryJoined)
	}
	return pick(b.rand, byZeroCopy, byConfirmed, byGroups, byGroups, byTryGroups)
}

// sendOne sends a message in a random way.
func (g *program) sendOne(b *burst, to []evs.Group, size int) error {
	d := g.newDraft(b, g.drawWay(b, size), to, size)
	if err := g.retry(b.rand, func(ctx context.Context) error { return g.mcast(ctx, d) }); err != nil {
		return err
	}
	g.noteAccepted(d)
	return nil
}

// draft is a message with all that a call needs to send it.
type draft struct {
	*message
	way     sendWay
	payload []byte
	parts   [][]byte // the payload as a gather list
}

func (g *program) newDraft(b *burst, way sendWay, to []evs.Group, size int) draft {
	r := b.rand
	m := &message{from: g, goroutine: b.goroutine, guarantee: b.drawGuarantee(), groups: to}
	id, payload := g.w.register(m), b.drawPayload(size)
	if size >= idBytes {
		le.PutUint32(payload, id)
	}
	if way == byJoined || way == byTryJoined {
		m.groups = g.h.Groups()
	} else if b.unnamed {
		m.groups = slices.Clone(to)
		for k := range pick(r, 1, 1, 200) {
			m.groups = append(m.groups, evs.GroupNamed(fmt.Sprint(id, ".", k)))
		}
	}
	cut := r.IntN(size + 1)
	parts := pick(r, [][]byte{payload}, [][]byte{payload[:cut], payload[cut:]}, [][]byte{payload[:cut/64], nil, payload[cut/64:]})
	m.content = contentOf(parts, m.groups)
	return draft{message: m, way: way, payload: payload, parts: parts}
}

// noteAccepted records that a call has sent a message.
func (g *program) noteAccepted(d draft) {
	d.accepted = true
	g.mu.Lock()
	g.sent = append(g.sent, d.message)
	g.mu.Unlock()
	g.sentBytes.Add(int64(len(d.payload)))
	if d.way == byZeroCopy {
		g.beginLoan(d.number, d.payload)
	} else {
		clear(d.payload) // The caller may use its memory again.
	}
}

// mcast makes one attempt to send a message.
func (g *program) mcast(ctx context.Context, d draft) (err error) {
	m, parts := d.message, d.parts
	m.at = g.w.clock.Add(1)
	switch d.way {
	case byZeroCopy:
		m.number, err = g.h.McastZeroCopy(ctx, m.guarantee, m.groups, parts)
	case byConfirmed:
		m.number, err = g.h.McastConfirmed(ctx, m.guarantee, m.groups, parts...)
	case byGroups:
		err = g.h.McastGroups(ctx, m.guarantee, m.groups, parts...)
	case byTryGroups:
		err = g.h.TryMcastGroups(m.guarantee, m.groups, parts...)
	case byJoined:
		err = g.h.McastJoined(ctx, m.guarantee, parts...)
	case byTryJoined:
		err = g.h.TryMcastJoined(m.guarantee, parts...)
	}
	return err
}

// register records a message, and returns its id, from 1.
func (w *world) register(m *message) uint32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.messages = append(w.messages, m)
	return uint32(len(w.messages))
}

// beginLoan notes lent memory. The program overwrites it as soon as it may.
func (g *program) beginLoan(number uint64, memory []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, released := g.loans[number]; released {
		clear(memory)
		delete(g.loans, number)
	} else {
		g.loans[number] = memory
	}
}

func (g *program) endLoan(number uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if memory := g.loans[number]; memory != nil {
		clear(memory)
		delete(g.loans, number)
	} else {
		g.loans[number] = nil
	}
}

// hasLoans reports whether an event Released is still to come.
func (g *program) hasLoans() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.loans) > 0
}

// membership is the time for which a handle has joined a group. Its fields are logical times around Join and Leave.
type membership struct {
	group                   evs.Group
	beforeJoin, afterJoin   int64
	beforeLeave, afterLeave int64 // math.MaxInt64 until the handle leaves
}

// doOther makes a call that sends no message of the program.
func (g *program) doOther(ctx context.Context, r *rand.Rand) error {
	switch r.IntN(3) {
	case 0:
		return g.join(ctx, drawGroups(r))
	case 1:
		return g.leave(ctx, drawGroups(r))
	}
	return g.h.Flush(ctx)
}

func (g *program) join(ctx context.Context, list []evs.Group) error {
	had, before := g.h.Groups(), g.w.clock.Add(1)
	if err := g.h.Join(ctx, list...); err != nil {
		return err
	}
	after := g.w.clock.Add(1)
	for _, group := range list {
		if !slices.Contains(had, group) {
			g.memberships = append(g.memberships, &membership{
				group: group, beforeJoin: before, afterJoin: after, beforeLeave: math.MaxInt64, afterLeave: math.MaxInt64,
			})
		}
	}
	return nil
}

func (g *program) leave(ctx context.Context, list []evs.Group) error {
	before := g.w.clock.Add(1)
	if err := g.h.Leave(ctx, list...); err != nil {
		return err
	}
	after := g.w.clock.Add(1)
	for _, m := range g.memberships {
		if m.afterLeave == math.MaxInt64 && slices.Contains(list, m.group) {
			m.beforeLeave, m.afterLeave = before, after
		}
	}
	return nil
}
