package replication

// transfer limits how much of a snapshot or of the log is on its way to one peer. Commands share queues with these
// data, so the window follows the queueing delay, as in LEDBAT (RFC 6817). Each message makes the peer send a Want,
// which acknowledges all that has arrived. A place is an offset in the snapshot, or an index of the log.
type transfer struct {
	content  content
	flights  []flight // messages that are not acknowledged, oldest first
	bytes    int      // length of all flights together
	lastSent int64    // time at which the last message was sent

	window int   // no message is sent while this many bytes are in flight
	limit  int   // greatest window
	floor  int   // least window; it grows on a fast path, so that other traffic cannot starve the transfer
	base   int64 // shortest round trip so far, in ns

	logged int64 // log.appended at the last call of lags
	debt   int64 // bytes by which the transfer is behind twice the growth of the log
}

// content is what a transfer carries in an epoch: the snapshot with an index and a checksum, or the log if both are 0.
type content struct{ epoch, snapshot, sum uint64 }

type flight struct {
	end   uint64 // place after the message
	bytes int    // length of the message's data
	total int    // bytes that were in flight when the message had been sent
	sent  int64  // time at which the message was sent
}

const (
	maxParts      = 8 // the greatest window, in units of Config.PartBytes
	minWindow     = 16 << 10
	initialWindow = 32 << 10
	// targetDelay is the queueing delay that a transfer may cause, in ns. A quarter of the round trip is added for the
	// jitter of long paths.
	targetDelay = 4e6
	// transferTimeout is the time without a message after which a transfer counts as ended, in ns.
	transferTimeout = 5e9
)

func newTransfer(now int64, partBytes int, logged int64) transfer {
	limit := maxParts * partBytes
	return transfer{
		lastSent: now, window: min(initialWindow, limit), limit: limit, floor: min(minWindow, limit/2),
		base: never, logged: logged,
	}
}

// lags accounts for the growth of the log, and reports whether the peer might never catch up at this pace.
func (t *transfer) lags(logged int64) bool {
	t.debt, t.logged = min(t.debt+2*(logged-t.logged), 4*int64(t.limit)), logged
	return t.debt > int64(t.limit)
}

// acknowledge notes that the peer has c up to a place, and returns the place at which to continue. If the peer has got
// no further, and nothing was sent for timeout ns, the flights count as lost. With hurry, the delay is ignored.
func (t *transfer) acknowledge(now int64, c content, place uint64, timeout int64, hurry bool) (next uint64) {
	n := 0
	for ; c == t.content && n < len(t.flights) && t.flights[n].end <= place; n++ {
		t.bytes -= t.flights[n].bytes
	}
	if n > 0 {
		t.adapt(t.flights[n-1].total, now-t.flights[n-1].sent, hurry)
		t.flights = t.flights[n:]
	} else if c != t.content || now-t.lastSent >= timeout {
		t.content, t.flights, t.bytes = c, nil, 0
	}
	if len(t.flights) == 0 {
		return place
	}
	return t.flights[len(t.flights)-1].end
}

// adapt takes the round trip that was measured with some bytes in flight. The window rises at once and falls in steps,
// because a host that was busy makes a single round trip longer, and nothing makes it shorter.
func (t *transfer) adapt(bytes int, roundTrip int64, hurry bool) {
	t.base = min(t.base, roundTrip)
	delay, target := roundTrip-t.base, targetDelay+t.base/4
	fits := 2 * bytes
	if !hurry && delay > target/2 {
		fits = int(int64(bytes) * (t.base + target) / roundTrip)
	}
	if fits = min(fits, t.limit); !hurry {
		t.floor = max(t.floor, fits/8)
	}
	if fits > t.window {
		t.window = fits
	} else if !hurry && delay > target {
		t.window = max(t.floor, t.window-(t.window-fits)/4)
	}
}

// room returns the length of the next message, or 0 if the window is full. A window has several messages, so that the
// path does not run empty.
func (t *transfer) room() int {
	if t.bytes >= t.window {
		return 0
	}
	return min(t.window/4, t.limit/maxParts)
}

// add notes a message with the data up to the place end.
func (t *transfer) add(now int64, end uint64, bytes int) {
	t.bytes, t.debt, t.lastSent = t.bytes+bytes, max(0, t.debt-int64(bytes)), now
	t.flights = append(t.flights, flight{end, bytes, t.bytes, now})
}

func (t *transfer) inFlight() bool { return len(t.flights) > 0 }
