package replica

import "slices"

// Every replica keeps the results of the commands that are under way, and a short command can have a long result. So a
// stream submits only as many commands as are likely to have maxStreamBytes of results. Send accepts the others, and
// they wait in the lane.

// firstLimit is how many commands a stream submits before it has seen a result.
const firstLimit = 256

// adaptLimit counts the results of a batch. The limit falls at once. It grows as in TCP's slow start, and only while
// the program uses it, because a few short results say little about the next ones.
func (w *streamWindow) adaptLimit(results [][]byte) {
	size := 0
	for _, r := range results {
		size += len(r)
	}
	if int(w.sent-w.received) > w.limit/2 {
		w.limit += len(results)
	}
	w.limit = min(w.limit, 1+maxStreamBytes/(1+size/max(1, len(results))))
	w.resultBytes += size
}

// throttle stops the lane while there is no room for further results, and reports whether it has resumed it. Results
// that wait for Receive do not stop it if Send waits for answers: a program may send Window commands before it receives.
func (w *streamWindow) throttle() (resumed bool) {
	stopped := w.underWay >= w.limit || w.resultBytes >= maxStreamBytes && w.bytes < maxStreamBytes
	if stopped == w.lane.stopped {
		return false
	}
	w.lane.stopped = stopped
	w.lane.schedule()
	return !stopped
}

// split leaves n commands in a batch that is being submitted, and returns the others to the front of the lane.
func (w *streamWindow) split(b *batch[streamPart], n int) {
	rest := *b
	b.data.body, rest.data.body, b.bytes = b.data.body.Split(n)
	b.count, rest.count, rest.bytes = n, rest.count-n, rest.bytes-b.bytes
	w.lane.waiting = slices.Insert(w.lane.waiting, 0, &rest)
}
