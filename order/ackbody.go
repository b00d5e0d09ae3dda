package order

import (
	"math"

	"stampede/wire"
)

// ackBody writes the bodies of acknowledgements. What does not fit into one comes in the next.
type ackBody struct {
	*setup
	members []member

	ack      wire.Ack
	probe    wire.Congestion // probe or answer for the next acknowledgement
	nextEcho int             // index of the member whose timestamp the next acknowledgement to all echoes first
	scratch  [3][]byte       // buffers for encoding the acknowledgements that a step sends
}

// appendEchoes appends the echoes for the receivers of an acknowledgement: for the member to or, if
// that is -1, for as many as fit into room bytes, at most maxEchoes. The next one to all continues
// with the others.
func (w *ackBody) appendEchoes(now int64, b *wire.Ack, to, room int) {
	first, end := to, to+1
	if to < 0 {
		first, end, room = w.nextEcho, len(w.members), min(room, maxEchoes*wire.EchoBytes)
		w.nextEcho = 0
	}
	for i := first; i < end; i++ {
		m := &w.members[i]
		if m.echo.time == 0 || m.echo.sent {
			continue
		}
		if room -= wire.EchoBytes; room < 0 {
			w.nextEcho = i
			return
		}
		m.echo.sent = true
		held := min((now-m.echo.received)/1000, math.MaxUint32) // in µs
		b.Echoes = append(b.Echoes, wire.Echo{Member: w.ids[i], Sent: m.echo.time, Held: uint32(held)})
	}
}
