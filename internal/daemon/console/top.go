package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/text/printable"
	"stampede/internal/text/table"
)

// Counters returns all counters of a daemon: its own, whose names begin with daemon_, and
// those of its processor.
func Counters(s *daemon.Stats) map[string]uint64 {
	all := map[string]uint64{"daemon_clients": uint64(s.Clients)}
	for name, n := range s.Server {
		all["daemon_"+name] = n
	}
	maps.Copy(all, s.Processor)
	return all
}

// isDrop reports whether a counter counts what was dropped or refused.
func isDrop(name string) bool {
	for _, prefix := range []string{"sock_dropped_", "loop_verdicts_bad_", "loop_verdicts_short"} {
		if strings.HasPrefix(name, prefix) {
			return name != "sock_dropped_own"
		}
	}
	return slices.Contains(drops, name)
}

var drops = []string{
	"daemon_busy", "daemon_denied", "daemon_bad_version", "daemon_malformed", "daemon_slow", "daemon_refused", "daemon_interrupted",
	"sock_overruns", "queues_card_drops", "order_overrun", "order_no_memory", "order_strangers", "order_invalid", "order_undecodable",
	"member_no_room", "member_refused", "member_impossible",
}

// Sample is the state of a daemon at one moment.
type Sample struct {
	Status  daemon.Status
	Stats   daemon.Stats
	Clients []daemon.Client
	Latency Latencies
}

// Latencies are round-trip times. A time is 0 if it was not measured, or was longer than longestLatency.
type Latencies struct {
	Agreed time.Duration `json:"agreed_ns,omitempty"` // round-trip time in ns of a message in agreed order; absent if not measured or above a second
	Safe   time.Duration `json:"safe_ns,omitempty"`   // time in ns from sending a safe ping to receiving it here; absent if not measured, or if it and the agreed ping took over 1 s

	measured bool
}

// Take asks a daemon for a sample, and measures round trips if p is not nil.
func Take(ctx context.Context, c *daemon.Control, p *Pinger) (*Sample, error) {
	s := &Sample{}
	for what, into := range map[string]any{"status": &s.Status, "stats": &s.Stats, "clients": &s.Clients} {
		if err := c.Query(ctx, what, into); err != nil {
			return nil, err
		}
	}
	if p == nil {
		return s, nil
	}
	s.Latency.measured = true
	short, cancel := context.WithTimeout(ctx, longestLatency)
	defer cancel()
	var err error
	if s.Latency.Agreed, err = p.Ping(short, evs.Agreed); err == nil {
		s.Latency.Safe, err = p.Ping(short, evs.Safe)
	}
	if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		err = nil // without a round trip, the other figures matter all the more
	}
	return s, err
}

// longestLatency is how long a sample waits for its round trips.
const longestLatency = time.Second

// Frame is one screen of top: a daemon, and what has happened since the sample before.
// Its JSON is one line of top --json.
type Frame struct {
	Time    time.Time  `json:"time"`
	Seconds float64    `json:"seconds"` // seconds since the previous sample, over which the rates are averaged
	Version string     `json:"version"`
	Started time.Time  `json:"started"` // time at which the daemon started
	Cluster string     `json:"cluster"`
	Self    evs.Member `json:"self"`
	Members Members    `json:"configuration"`
	// Rates are per second: "messages" and "message_bytes" from clients, "events" and
	// "event_bytes" to clients, "datagrams_out", "bytes_out", "datagrams_in", "bytes_in", missing
	// datagrams ("gaps"), "retransmits" and "configurations".
	Rates   map[string]float64 `json:"rates"`
	Latency Latencies          `json:"latency"`
	// Queues has what is not sent yet ("send_bytes", "send_datagrams"), the senders that are
	// "waiting", what is not passed to clients yet ("events", "event_bytes"), and what these have
	// not read yet ("client_bytes").
	Queues  map[string]uint64 `json:"queues"`
	Drops   []Drop            `json:"drops"`   // the counters of dropped or refused things that are not 0
	Clients []ClientRates     `json:"clients"` // rates of the connected programs that have a handle, and so can send and receive
}

// figure is a number of a frame and the counter that it is from.
type figure struct{ name, counter string }

var (
	rates = []figure{
		{"messages", "daemon_messages"}, {"message_bytes", "daemon_bytes"}, {"events", "daemon_events"}, {"event_bytes", "daemon_event_bytes"},
		{"datagrams_out", "sock_sent_datagrams"}, {"bytes_out", "sock_sent_bytes"}, {"datagrams_in", "sock_received_datagrams"}, {"bytes_in", "sock_received_bytes"},
		{"gaps", "order_gaps"}, {"retransmits", "order_retransmits"}, {"configurations", "member_configs"},
	}
	queues = []figure{
		{"send_bytes", "queues_bytes"}, {"send_datagrams", "queues_backlog"}, {"waiting", "queues_waiting"},
		{"events", "queues_events"}, {"event_bytes", "queues_event_bytes"}, {"client_bytes", ""},
	}
)

// Drop is a counter of what was dropped or refused.
type Drop struct {
	Name   string  `json:"name"`
	Total  uint64  `json:"total"`
	Second float64 `json:"per_second"`
}

// ClientRates is a connected program, with what it did per second.
type ClientRates struct {
	ID           uint64  `json:"id"`
	PID          int     `json:"pid"`
	Groups       int     `json:"groups"`
	Messages     float64 `json:"messages"`      // messages that the program sent per second
	MessageBytes float64 `json:"message_bytes"` // payload bytes that the program sent per second
	Events       float64 `json:"events"`        // events that the daemon passed to the program per second
	QueuedBytes  int     `json:"queued_bytes"`
	LimitBytes   int     `json:"limit_bytes"`
	Behind       uint64  `json:"behind"` // number of times since the program connected that events began to wait because its socket or ring was full
	Name         string  `json:"name"`
}

// NewFrame compares two samples of a daemon.
func NewFrame(before, now *Sample) *Frame {
	st, seconds := &now.Status, now.Stats.Now.Sub(before.Stats.Now).Seconds()
	f := &Frame{
		Time: now.Stats.Now, Seconds: seconds, Version: st.Version, Started: st.Started, Cluster: st.Cluster,
		Self: st.Self, Members: MembersOf(st), Latency: now.Latency,
		Rates: map[string]float64{}, Queues: map[string]uint64{}, Drops: []Drop{}, Clients: []ClientRates{},
	}
	rate := func(before, now uint64) float64 {
		if now >= before { // else the counter has started again
			now -= before
		}
		if seconds <= 0 {
			return 0
		}
		return float64(now) / seconds
	}
	was, is := Counters(&before.Stats), Counters(&now.Stats)
	for _, r := range rates {
		f.Rates[r.name] = rate(was[r.counter], is[r.counter])
	}
	for _, q := range queues {
		f.Queues[q.name] = is[q.counter]
	}
	for name, n := range is {
		if n > 0 && isDrop(name) {
			f.Drops = append(f.Drops, Drop{name, n, rate(was[name], n)})
		}
	}
	slices.SortFunc(f.Drops, func(a, b Drop) int { return strings.Compare(a.Name, b.Name) })
	for _, c := range now.Clients {
		f.Queues["client_bytes"] += uint64(c.QueuedBytes)
		if c.Control {
			continue
		}
		var b daemon.Client
		if i := slices.IndexFunc(before.Clients, func(b daemon.Client) bool { return b.ID == c.ID }); i >= 0 {
			b = before.Clients[i]
		}
		f.Clients = append(f.Clients, ClientRates{
			ID: c.ID, Name: c.Name, PID: c.PID, Groups: c.Groups,
			Messages: rate(b.Sent, c.Sent), MessageBytes: rate(b.SentBytes, c.SentBytes), Events: rate(b.Events, c.Events),
			QueuedBytes: c.QueuedBytes, LimitBytes: c.LimitBytes, Behind: c.Behind,
		})
	}
	return f
}

// Write writes the frame as text, with the names of the JSON.
func (f *Frame) Write(w io.Writer) error {
	fmt.Fprintf(w, "cluster %s, processor %d, configuration %s, members: %d, up %s\n\n", printable.Line(f.Cluster), f.Self.ID,
		ConfigID(f.Members.Epoch, f.Members.Representative.ID), len(f.Members.Members), Age(f.Time.Sub(f.Started)))
	f.Members.Write(w)
	var t table.Table
	block := func(title string, cells []any) {
		for line := range slices.Chunk(cells, 3) {
			t.Row(append([]any{title}, line...)...)
			title = ""
		}
	}
	var cells []any
	for _, r := range rates {
		cells = append(cells, r.name+" "+cell(r.name, f.Rates[r.name]))
	}
	block("per second", cells)
	cells = nil
	for _, q := range queues {
		cells = append(cells, q.name+" "+cell(q.name, f.Queues[q.name]))
	}
	block("queues", cells)
	if f.Latency.measured {
		latency := func(took time.Duration) string {
			if took == 0 {
				return fmt.Sprintf("more than %v", longestLatency)
			}
			return Latency(took)
		}
		block("latency", []any{"agreed " + latency(f.Latency.Agreed), "safe " + latency(f.Latency.Safe)})
	}
	fmt.Fprintf(w, "\n%v\n", &t)
	err := WriteTable(w, f.Clients, "id", "pid", "groups", "messages", "events", "queued_bytes", "behind", "name")
	if len(f.Drops) > 0 {
		fmt.Fprintln(w, "\ndropped or refused")
		err = WriteTable(w, f.Drops, "name", "total", "per_second")
	}
	return err
}
