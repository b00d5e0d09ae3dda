package sim

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/wire"
)

var update = flag.Bool("update", false, "write the transcripts again")

// TestTranscripts checks that the transcripts say what processors send. Each one belongs to a script, and begins where that says
// begin.
func TestTranscripts(t *testing.T) {
	scripts, _ := filepath.Glob("transcripts/*.sim")
	if len(scripts) == 0 {
		t.Fatal("there are no scripts")
	}
	for _, name := range scripts {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		got := transcribe(t, string(text))
		file := strings.TrimSuffix(name, ".sim") + ".txt"
		if *update {
			if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, _ := os.ReadFile(file); string(want) != got {
			t.Errorf("%s is not what processors send now: read it after go test -run Transcripts -update. Now it would be\n%s", file, got)
		}
	}
}

// transcript describes what happens in a world: each datagram in a line, between the comments of the script.
type transcript struct {
	strings.Builder
	w       *world
	begins  int                      // the line of the script after which it begins
	line    int                      // up to which it has the comments
	since   int64                    // when it began
	configs map[wire.ConfigID]string // names for them

	// The last datagram, which may go to several processors:
	sent     []byte
	at       int64
	from     *node
	to, lost []string
}

func transcribe(t *testing.T, script string) string {
	var r Runner
	s := parse(t, script)
	x := &transcript{w: &r.w, configs: map[wire.ConfigID]string{}}
	x.begins = 1 + slices.IndexFunc(s.Lines, func(l Line) bool { return l.Text == "begin" })
	for _, l := range s.Lines[:slices.IndexFunc(s.Lines, func(l Line) bool { return !strings.HasPrefix(l.Text, "#") })] {
		x.WriteString(l.Text + "\n")
	}
	res := r.Run(s, Options{Log: x.event, datagram: x.datagram})
	if res.Failure != nil {
		t.Fatal(res.Failure)
	}
	x.flush()
	return x.String()
}

// has reports whether the transcript has begun. It writes the comments that the script has reached. They come before the
// last datagram: if the script waited for one, the comments are about it.
func (x *transcript) has() bool {
	if x.w.line <= x.begins {
		x.line, x.since = x.begins, x.w.Now
		return false
	}
	for ; x.line < x.w.line; x.line++ {
		if text := x.w.script.Lines[x.line].Text; strings.HasPrefix(text, "#") {
			if !strings.HasPrefix(x.w.script.Lines[x.line-1].Text, "#") {
				x.WriteString("\n")
			}
			x.WriteString(text + "\n")
		}
	}
	return true
}

func (x *transcript) write(at int64, format string, args ...any) {
	fmt.Fprintf(x, "%5.1f ms  %s\n", time.Duration(at-x.since).Seconds()*1000, fmt.Sprintf(format, args...))
}

// event writes what a processor does beside sending.
func (x *transcript) event(line string) {
	_, what, _ := strings.Cut(strings.TrimSpace(line), " ")
	what, ok := strings.CutPrefix(what, "processor ")
	if !x.has() || !ok {
		return
	}
	x.flush()
	what, _, _ = strings.Cut(what, " from ") // the configuration before
	for id, name := range x.configs {
		what = strings.ReplaceAll(what, id.String(), name)
	}
	x.write(x.w.Now, "%s", what)
}

// datagram notes that a datagram is on its way to a processor, or lost.
func (x *transcript) datagram(from, to *node, b []byte, lost bool) {
	if !x.has() || !to.up {
		return
	}
	if x.from != from || &x.sent[0] != &b[0] {
		x.flush()
		x.from, x.sent, x.at = from, b, x.w.Now
	}
	if x.to = append(x.to, fmt.Sprint(to.id)); lost {
		x.lost = append(x.lost, fmt.Sprint(to.id))
	}
}

// flush writes the last datagram.
func (x *transcript) flush() {
	if x.from == nil {
		return
	}
	text := x.describe(x.sent)
	if x.lost != nil {
		text += "   LOST on the way to " + strings.Join(x.lost, " and ")
	}
	x.write(x.at, "%d → %-4s %s", x.from.id, strings.Join(x.to, ","), text)
	x.from, x.to, x.lost = nil, nil, nil
}

// config returns a short name for a configuration.
func (x *transcript) config(id wire.ConfigID) string {
	if id == (wire.ConfigID{}) {
		return "none"
	}
	if x.configs[id] == "" {
		x.configs[id] = string(rune('A' + len(x.configs)))
	}
	return x.configs[id]
}

// describe returns what a datagram says, without the fields that do not matter to a first reader.
func (x *transcript) describe(b []byte) string {
	var h wire.Header
	wire.ReadHeader(b, &h)
	body, what := b[wire.HeaderBytes:], ""
	add := func(format string, args ...any) {
		if what != "" {
			what += ", "
		}
		what += fmt.Sprintf(format, args...)
	}
	switch h.Kind {
	case wire.KindStream:
		add("datagram %d of %d", h.Seq, h.Sender)
		it := wire.NewFrameReader(body, h.First)
		for f := (wire.Frame{}); it.Next(&f); {
			switch f.Type {
			case wire.FrameMessage:
				add("message %d (%v)", f.Number, f.Guarantee)
			case wire.FrameStamp:
				add("next in the order: %s", datagrams(f.Member, f.First, f.Count))
			}
		}
	case wire.KindAck:
		add("aru %d, stable %d, released %d", h.Aru, h.Stable, h.Released)
	case wire.KindNack:
		var n wire.Nack
		n.Parse(body)
		for _, r := range n.Ranges {
			add("asks %d for %s", r.Asked, datagrams(r.Stream, r.First, uint32(r.Count)))
		}
	case wire.KindJoin, wire.KindBeacon:
		var j wire.Join
		j.Parse(body)
		add("configuration %s", x.config(j.Config))
		for _, r := range j.Rows {
			add("%d hears %s", r.Owner, inBraces(r.Hears))
		}
	case wire.KindPropose:
		var p wire.Proposal
		p.Parse(body)
		ids := make([]wire.ProcessorID, len(p.Members))
		for i := range ids {
			ids[i] = p.Members[i].ID
		}
		add("%s = %s", x.config(p.Config), inBraces(ids))
	case wire.KindAnswer, wire.KindState:
		var s wire.Summaries
		s.Parse(body)
		add("for %s", x.config(s.Proposal))
		for i := range s.List {
			add("%s", x.holds(&s.List[i]))
		}
	case wire.KindHold:
		var o wire.Hold
		o.Parse(body)
		add("ready for %s", x.config(o.Proposal))
	case wire.KindInstall:
		var i wire.Install
		i.Parse(body)
		add("%s begins", x.config(i.Config))
	}
	return fmt.Sprintf("%-8v %s", h.Kind, what)
}

// holds returns what members hold of their old configuration. In these worlds, the stream with
// index i is that of processor i+1.
func (x *transcript) holds(s *wire.Summary) string {
	text := "of " + x.config(s.Old) + ":"
	for _, r := range s.Runs {
		text += fmt.Sprintf(" %d holds %s;", r.Holder, datagrams(wire.ProcessorID(r.Stream+1), r.First, uint32(r.Count)))
	}
	return strings.TrimSuffix(text, ";")
}

// datagrams names some datagrams of a stream.
func datagrams(of wire.ProcessorID, first uint64, count uint32) string {
	if count == 1 {
		return fmt.Sprintf("datagram %d of %d", first, of)
	}
	return fmt.Sprintf("datagrams %d to %d of %d", first, first+uint64(count)-1, of)
}

func inBraces(ids []wire.ProcessorID) string {
	return "{" + strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ","), "[]") + "}"
}
