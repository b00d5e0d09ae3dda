package replication

// transfer limits how much of a snapshot or of the log is on its way to one peer. Commands share queues with these
// data, so the window follows the queueing delay, as in LEDBAT (RFC 6817). Each message makes the peer send a Want,
// which acknowledges all that has arrived. A place is an offset in the snapshot, or an index of the log.
type transfer struct {
	content  content
	flights  []flight // messages that are not acknowledged, oldest first
	bytes    int      // length of all flights together
	lastSent int64    // time at which the last message was sent
	lastAck  int64    // time at which a flight was last acknowledged
	patience int64    // how long the next acknowledgement may take: twice the longest recent round trip

	window int   // no message is sent while this many bytes are in flight
	limit  int   // greatest window
	floor  int   // least window; it grows on a fast path, so that other traffic cannot starve the transfer
	base   int64 // shortest round trip so far, in ns

	logged int64 // log.appended at the last call of noteLogGrowth
	debt   int64 // bytes by which the transfer is behind twice the growth of the log
	lagged bool  // whether the transfer has ever lagged

	streak   streak
	reported int64 // time of the last report
}

// A streak is a part of a transfer during which messages are in flight without a break. A wait for the peer's disk or
// state machine ends it, so its figures are those of the network.
type streak struct {
	bytes      int   // length of the messages that were acknowledged
	unreported int   // the part of that which was not reported
	patience   int64 // like transfer.patience, but only from the round trips of the streak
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
	// hurriedDelay replaces targetDelay if the transfer must hurry. It suffices for a fair share of the link, and a longer
	// queue would only delay the supplier's other messages.
	hurriedDelay = 100e6
	// transferTimeout is the time without a message after which a transfer counts as ended, in ns.
	transferTimeout = 5e9
	// reportInterval is the shortest time between two reports, in ns.
	reportInterval = 2e6
)

func newTransfer(now int64, partBytes int, logged int64) transfer {
	limit := maxParts * partBytes
	return transfer{
		lastSent: now, window: min(initialWindow, limit), limit: limit, floor: min(minWindow, limit/2),
		base: never, logged: logged,
	}
}

// noteLogGrowth takes the size of all entries that were appended to the log so far.
func (t *transfer) noteLogGrowth(logged int64) {
	t.debt = min(t.debt+transferRatio*(logged-t.logged), 4*int64(t.limit))
	t.logged = logged
	t.lagged = t.lagged || t.lags()
}

// lags reports whether the peer might never catch up at this pace.
func (t *transfer) lags() bool { return t.debt > int64(t.limit) }

// acknowledge notes that the peer has c up to a place, and returns the place at which to continue. If the peer has got
// no further, and nothing has happened for timeout ns, the flights count as lost. The group loses no messages, so that
// is rare. They are more likely to wait behind commands, so the timeout grows with the round trip, and with each repetition.
func (t *transfer) acknowledge(now int64, c content, place uint64, timeout int64, hurry bool) (next uint64) {
	n := 0
	for ; c == t.content && n < len(t.flights) && t.flights[n].end <= place; n++ {
		t.bytes -= t.flights[n].bytes
		t.streak.bytes += t.flights[n].bytes
		t.streak.unreported += t.flights[n].bytes
	}
	if n > 0 {
		roundTrip := now - t.flights[n-1].sent
		t.adapt(t.flights[n-1].total, roundTrip, hurry)
		t.flights = t.flights[n:]
		t.lastAck = now
		t.patience = nextPatience(t.patience, roundTrip)
		t.streak.patience = nextPatience(t.streak.patience, roundTrip)
	} else if silence := now - max(t.lastSent, t.lastAck); c != t.content || silence >= max(timeout, t.patience) {
		if c == t.content && t.inFlight() {
			t.patience = 2 * silence
		}
		t.content, t.flights, t.bytes = c, nil, 0
	}
	if len(t.flights) == 0 {
		t.streak = streak{}
		return place
	}
	return t.flights[len(t.flights)-1].end
}

// nextPatience returns the patience after another round trip. It rises at once, and falls in steps.
func nextPatience(patience, roundTrip int64) int64 { return max(2*roundTrip, patience-patience/8) }

// takeReport returns how many more bytes have arrived, and how long the next report may take. It returns 0 bytes unless
// floods of commands are to yield to the transfer.
//
// They yield only if the network limits the transfer. Then each message is acknowledged while others are on their way.
// A peer that waits for its own disk or machine sends no Want meanwhile, and later acknowledges the whole window at once.
func (t *transfer) takeReport(now int64) (bytes int, next int64) {
	s := &t.streak
	if !t.lagged || s.bytes <= max(t.window, t.bytes) {
		s.unreported = 0
	}
	if s.unreported == 0 || now-t.reported < reportInterval {
		return 0, 0
	}
	bytes = s.unreported
	s.unreported = 0
	t.reported = now
	return bytes, s.patience
}

// adapt takes the round trip that was measured with some bytes in flight. The window rises at once and falls in steps,
// because a host that was busy makes a single round trip longer, and nothing makes it shorter.
func (t *transfer) adapt(bytes int, roundTrip int64, hurry bool) {
	t.base = min(t.base, roundTrip)
	delay, target := roundTrip-t.base, targetDelay+t.base/4
	if hurry {
		target += hurriedDelay - targetDelay
	}
	fits := 2 * bytes
	if delay > target/2 {
		fits = int(int64(bytes) * (t.base + target) / roundTrip)
	}
	if fits = min(fits, t.limit); !hurry {
		t.floor = max(t.floor, fits/8)
	}
	if fits > t.window {
		t.window = fits
	} else if delay > target {
		t.window = max(t.floor, t.window-(t.window-fits)/4)
	}
}

// room returns the length of the next message, or 0 if the window is full. A window has several messages, so that the
// path does not run empty. A transfer that has lagged may always have two in flight, however long its entries are.
func (t *transfer) room() int {
	if t.bytes >= t.window && (!t.lagged || len(t.flights) >= 2) {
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
