package replication

import (
	"container/heap"
	linked "container/list"
)

// owners groups sessions by their identity, so that a full table finds the session to evict without a search.
type owners struct {
	byIdentity map[string]*owner
	ranking    ranking
	uses       uint64 // number of calls of add and use so far
}

// owner is an identity that has at least one session.
type owner struct {
	sessions linked.List // least recently used first
	used     uint64      // session.used of the first session
	rank     int         // index in the ranking
}

func (o *owner) oldest() *session { return o.sessions.Front().Value.(*session) }

// add adds c as the most recently used session.
func (s *owners) add(c *session) {
	c.owner = s.byIdentity[c.identity]
	if c.owner == nil {
		c.owner = new(owner)
		s.byIdentity[c.identity] = c.owner
		heap.Push(&s.ranking, c.owner)
	}
	c.place = c.owner.sessions.PushBack(c)
	s.use(c)
}

// use makes c the most recently used session.
func (s *owners) use(c *session) {
	s.uses++
	c.used = s.uses
	c.owner.sessions.MoveToBack(c.place)
	s.rerank(c.owner)
}

func (s *owners) remove(c *session) {
	o := c.owner
	c.owner = nil
	o.sessions.Remove(c.place)
	if o.sessions.Len() > 0 {
		s.rerank(o)
		return
	}
	heap.Remove(&s.ranking, o.rank)
	delete(s.byIdentity, c.identity)
}

// rerank must follow each change of the sessions of o.
func (s *owners) rerank(o *owner) {
	o.used = o.oldest().used
	heap.Fix(&s.ranking, o.rank)
}

// victim returns the least recently used session among those of the identities that have most.
func (s *owners) victim() *session { return s.ranking[0].oldest() }

// ranking is a heap whose first element is the owner of the victim.
type ranking []*owner

func (r ranking) Len() int { return len(r) }

func (r ranking) Less(i, j int) bool {
	if a, b := r[i].sessions.Len(), r[j].sessions.Len(); a != b {
		return a > b
	}
	return r[i].used < r[j].used
}

func (r ranking) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].rank, r[j].rank = i, j
}

func (r *ranking) Push(x any) {
	o := x.(*owner)
	o.rank = len(*r)
	*r = append(*r, o)
}

func (r *ranking) Pop() any {
	last := len(*r) - 1
	o := (*r)[last]
	*r = (*r)[:last]
	return o
}
