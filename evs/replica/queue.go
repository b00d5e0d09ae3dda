package replica

import "sync"

// queue passes items to one goroutine. Adding never blocks: the protocol limits how many items there are.
type queue[T any] struct {
	wake  chan struct{} // has a value if items may be waiting
	mu    sync.Mutex
	items []T
}

func (q *queue[T]) add(items ...T) {
	if len(items) == 0 {
		return
	}
	q.mu.Lock()
	q.items = append(q.items, items...)
	q.mu.Unlock()
	notify(q.wake)
}

// take returns all items. The queue goes on in the memory of spare.
func (q *queue[T]) take(spare []T) (items []T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, q.items = q.items, spare[:0]
	return items
}

// notify ends the present or next wait of a goroutine for work.
func notify(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
