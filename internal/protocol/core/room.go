package core

import (
	"math/bits"
	"slices"

	"stampede/batch"
	"stampede/wire"
)

// Room decides which messages a send queue accepts, so that no sender starves:
//
//   - The longest message does not count against the limit. So a queue that is not full takes a message of any length,
//     and shorter ones can follow it.
//   - A sender that has waited gets a promise. Promised bytes count as queued, so nobody takes them while it wakes.
//   - A sender that is refused and cannot wait leaves a claim, which is granted once the queue is not full. Its next try
//     then succeeds, even if others have filled the queue again. It may never try again, so a granted claim does not count as
//     queued, but against a budget of its own.
//
// Room is not safe for concurrent use.
type Room struct {
	queue      *batch.Queue
	limit      int
	maxMessage int
	promised   int // packed bytes of the messages whose senders have a promise

	longest       int    // length of the longest message that is queued or promised; 0 once it is sent
	longestNumber uint64 // number of that message

	claims       []claim // the granted ones, and then the others, oldest first
	granted      int     // number of claims that are granted
	grantedBytes int
}

// Claimant is a sender that can leave claims: one for each size class, so that its short messages cannot use up the
// claim of a long one. The zero value has none.
type Claimant struct{ classes uint32 }

type claim struct {
	of      *Claimant
	class   uint32
	triedAt int64 // time (ns) of the last refusal
}

const (
	// claimTimeout is how long, in ns, a claim holds up later ones after its sender's last try.
	claimTimeout = 1_000_000_000
	// minClass is the smallest size class. It limits the number of granted claims.
	minClass = 256
	// shortBudget is the part of the claims' budget that even the longest message does not need.
	shortBudget = batch.ChunkBytes
)

// classOf returns the size class of a message: the next power of two above its length.
func classOf(size int) uint32 { return max(uint32(1)<<bits.Len(uint(size)), minClass) }

// packed estimates how many bytes of the queue a message takes, with the headers of its datagrams.
func packed(size int) int { return size + size/8 }

// claimBudget returns the bytes of all granted claims together: one longest message, and some short ones.
func claimBudget(maxMessage int) int { return maxMessage + shortBudget }

// QueueCapacity returns the batch.PackerConfig.QueueBytes of a queue that holds all that a Room admits.
func QueueCapacity(limit, maxMessage int) int {
	return limit + packed(maxMessage+wire.MaxSetKeys*wire.GroupBytes+claimBudget(maxMessage))
}

// NewRoom returns the Room of q, which is full with limit bytes. The sizes that its methods get must not exceed maxMessage.
func NewRoom(q *Queue, limit, maxMessage int) Room {
	return Room{queue: q.Queue, limit: limit, maxMessage: maxMessage}
}

// Free returns the bytes that are left until the queue is full. The result may be negative.
func (r *Room) Free() int { return r.limit - r.promised - r.queue.Queued() }

// Fits reports whether a message of size bytes may be queued without a promise or a claim.
func (r *Room) Fits(size int) bool { return r.Free()+packed(max(r.longest-size, 0)) > 0 }

// NoteQueued notes that the queue has accepted a message.
func (r *Room) NoteQueued(number uint64, size int) {
	if size >= r.longest {
		r.longest = size
		r.longestNumber = number
	}
}

// Promise keeps room for a message that fits, until EndPromise. next is the number of the next message to be queued.
func (r *Room) Promise(next uint64, size int) {
	r.promised += packed(size)
	r.NoteQueued(next, size)
}

// EndPromise ends a promise, because its sender queues the message now or has given up.
func (r *Room) EndPromise(size int) { r.promised -= packed(size) }

// Claim makes or renews the claim for a message that does not fit. If it is granted, the message may be queued.
func (r *Room) Claim(now int64, c *Claimant, size int) (granted bool) {
	class := classOf(size)
	if c.classes&class == 0 {
		c.classes |= class
		r.claims = append(r.claims, claim{of: c, class: class, triedAt: now})
		return false
	}
	i := r.index(c, class)
	r.claims[i].triedAt = now
	return i < r.granted
}

// HasClaims reports whether c has any claim.
func (c *Claimant) HasClaims() bool { return c.classes != 0 }

// EndClaim ends the claim, if there is one, for a message that the queue has accepted.
func (r *Room) EndClaim(c *Claimant, size int) {
	if class := classOf(size); c.classes&class != 0 {
		r.remove(r.index(c, class))
	}
}

// Forget ends all claims of a sender that is gone.
func (r *Room) Forget(c *Claimant) {
	for c.HasClaims() {
		r.remove(r.index(c, c.classes))
	}
}

// Update grants the claims whose turn has come. It must be called after datagrams were taken from the queue, before any
// sender can fill it again.
func (r *Room) Update(now int64) {
	if r.longestNumber <= r.queue.Sent() {
		r.longest = 0
	}
	for r.granted < len(r.claims) && r.Free() > 0 {
		if total := r.grantedBytes + r.claimBytes(r.granted); total <= claimBudget(r.maxMessage) {
			r.grantedBytes = total
			r.granted++
			continue
		}
		abandoned := slices.IndexFunc(r.claims[:r.granted], func(c claim) bool { return now-c.triedAt > claimTimeout })
		if abandoned < 0 {
			r.grantShort()
			return
		}
		r.remove(abandoned)
	}
}

// grantShort lets short claims pass one that waits for the budget, which can take claimTimeout. Together they stay
// within shortBudget, so they cannot starve it.
func (r *Room) grantShort() {
	left := shortBudget
	for i := range r.granted {
		if size := r.claimBytes(i); size <= shortBudget {
			left -= size
		}
	}
	left = min(left, claimBudget(r.maxMessage)-r.grantedBytes)
	for i := r.granted; i < len(r.claims); i++ {
		size := r.claimBytes(i)
		if size > left {
			continue
		}
		passing := r.claims[i]
		copy(r.claims[r.granted+1:], r.claims[r.granted:i])
		r.claims[r.granted] = passing
		r.granted++
		r.grantedBytes += size
		left -= size
	}
}

// index returns the place of the first claim that a sender has in one of the classes.
func (r *Room) index(of *Claimant, classes uint32) int {
	return slices.IndexFunc(r.claims, func(c claim) bool { return c.of == of && c.class&classes != 0 })
}

func (r *Room) claimBytes(i int) int { return min(int(r.claims[i].class), r.maxMessage) }

func (r *Room) remove(i int) {
	if i < r.granted {
		r.grantedBytes -= r.claimBytes(i)
		r.granted--
	}
	r.claims[i].of.classes &^= r.claims[i].class
	r.claims = slices.Delete(r.claims, i, i+1)
}
