package outbox

import "slices"

// delays measure how long this processor's messages wait in the send queue, and then for their place
// in the order. In each pass, the loop records both delays for the oldest message only. So a flood costs
// no more than a single message. Queue.mu guards the fields.
type delays struct {
	appended int64 // time (ns) since which the oldest message in the send queue has waited; 0 if none waits
	taken    int64 // time (ns) at which the oldest message that this pass took for sending was queued; 0 if it took none

	through uint64 // sequence number of the last message that this processor has sent
	sent    []sent // send times of this processor's messages that are not ordered yet; one entry for each pass of the loop
}

// sent says when the messages up to a number were sent.
type sent struct {
	number uint64
	at     int64
}

// take notes that the loop has taken the oldest messages.
func (d *delays) take() {
	if d.appended != 0 {
		d.taken, d.appended = d.appended, 0
	}
}

// afterPass returns two delays in ns, each -1 without a sample: how long the oldest message taken in this
// pass was queued, and how long the oldest newly ordered message waited for its place. through is the number
// of the last message sent, ordered that of the last message with a place, and more is set if others are queued.
func (d *delays) afterPass(now int64, through, ordered uint64, more bool) (send, order int64) {
	send, order = -1, -1
	if d.taken != 0 {
		send, d.taken = max(0, now-d.taken), 0
	}
	if more && d.appended == 0 {
		d.appended = now // they have waited since then at least
	}
	if through != d.through {
		d.through = through
		d.sent = append(d.sent, sent{through, now})
	}
	n := 0
	for n < len(d.sent) && d.sent[n].number <= ordered {
		n++
	}
	if n > 0 {
		order = now - d.sent[0].at
		d.sent = slices.Delete(d.sent, 0, n)
	}
	return send, order
}
