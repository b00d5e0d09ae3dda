package batching

import "math"

// Every replica keeps the results of the commands that are under way, and a short command can have a long result. So a
// stream submits only as many commands as are likely to have streamBytes of results. The others wait in its lane.

const (
	// streamBytes limits the unanswered commands of a stream, and their results.
	streamBytes = 16 << 20
	// firstLimit is how many commands a stream submits before it has seen a result.
	firstLimit = 256
)

// resultLimit limits the commands of one lane in this way. The zero value sets no limit, and its counts mean nothing.
type resultLimit struct {
	limit        int // limit for underWay
	underWay     int // number of submitted commands without results
	unreceived   int // number of commands whose results the program has not taken
	commandBytes int // size of the commands without results
	resultBytes  int // size of the results that the program has not taken

	draining bool // whether the program waits for all commands without taking results; see Lane.Drain
}

func (r *resultLimit) noteAdded(count, bytes int) {
	r.unreceived += count
	r.commandBytes += bytes
}

// room returns how many more commands may be submitted.
func (r *resultLimit) room() int {
	if r.limit == 0 {
		return math.MaxInt
	}
	return r.limit - r.underWay
}

// exhausted reports whether there is no room for further results. Results that the program has not taken do not count
// while Lane.Full blocks it. Otherwise a program that sends all its commands before it receives would deadlock.
func (r *resultLimit) exhausted() bool {
	return r.room() <= 0 || r.resultBytes >= streamBytes && r.commandBytes < streamBytes && !r.draining
}

// Drain is for a stream that gets no more commands. Its last ones then wait neither for more, nor for the program to take results.
func (l *Lane[T]) Drain() {
	l.results.draining = true
	l.Release()
	l.update()
}

// Full reports whether a stream has so many unanswered commands that it must add no more.
func (l *Lane[T]) Full() bool { return l.results.commandBytes >= streamBytes }

// NoteResults takes the results of a stream's batch. The limit falls at once. It grows as in TCP's slow start, and only
// while the program uses it, because a few short results say little about the next ones.
func (b *Batch[T]) NoteResults(results [][]byte) {
	size := 0
	for _, result := range results {
		size += len(result)
	}
	r := &b.lane.results
	if r.unreceived > r.limit/2 {
		r.limit += len(results)
	}
	r.limit = min(r.limit, 1+streamBytes/(1+size/max(1, len(results))))
	r.underWay -= b.count
	r.commandBytes -= b.bytes
	r.resultBytes += size
	b.lane.update()
}

// NoteReceived notes that the program of a stream has taken results. It reports whether that may change the result of
// Scheduler.Next.
func (l *Lane[T]) NoteReceived(count, bytes int) (changed bool) {
	l.results.unreceived -= count
	l.results.resultBytes -= bytes
	return l.state == resultsFull && l.update()
}
