package network

import (
	"fmt"
	"io"
	"slices"
	"time"

	"stampede/internal/diagnose/fabric"
	"stampede/internal/remote/fleet"
	"stampede/internal/text/webpage"
)

// writePage writes a result as a page, with a heat map for each figure of the pairs.
func writePage(w io.Writer, r *fabric.Result, machines []*fleet.Machine) error {
	p := webpage.Page{Title: "The network between hosts", Summary: r.Verdict(), Bad: len(r.Findings) > 0}
	p.Facts = []webpage.Fact{{Name: "command", Value: r.Command}, {Name: "time", Value: r.Time.Format(time.RFC3339)}, {Name: "version", Value: r.Version}}
	for _, line := range r.NoteLines() {
		p.Facts = append(p.Facts, webpage.Fact{Name: "note", Value: line})
	}
	pairs := webpage.Section{Title: "Pairs of hosts", Text: "a row for each sender, a column for each receiver"}
	lost := func(tests ...fabric.Test) func(from, to int) float64 {
		return func(from, to int) float64 {
			sent, received := 0, 0
			for _, test := range tests {
				sent += r.Tests[test][from][to].Sent
				received += r.Tests[test][from][to].Received
			}
			return 100 * float64(sent-received) / float64(max(1, sent))
		}
	}
	for _, m := range []struct {
		title string
		of    func(from, to int) float64
		bad   bool
	}{
		{"Multicast lost, %", lost(fabric.MulticastFull, fabric.MulticastSingle), true},
		{"Single datagrams lost, %", lost(fabric.UnicastSingle), true},
		{"Lost when all send to one, %", lost(fabric.Incast), true},
		{"Rate, Gbit/s", func(from, to int) float64 { return r.Tests[fabric.UnicastTrains][from][to].Rate / 1e9 }, false},
		{"Rate of multicast, Gbit/s", func(from, to int) float64 { return r.Tests[fabric.MulticastTrains][from][to].Rate / 1e9 }, false},
		{"Shortest round trip, µs", func(from, to int) float64 { return r.Tests[fabric.UnicastShort][from][to].TripUS }, false},
	} {
		pairs.Tables = append(pairs.Tables, heatMap(r.Hosts, m.title, m.of, m.bad))
	}
	all := webpage.Table{Head: []string{"", "address", "longest datagram, B", "dropped itself", "received damaged", "machine"}}
	for _, h := range r.Hosts {
		about := "this one"
		if i := slices.IndexFunc(machines, func(m *fleet.Machine) bool { return m.Name == h.Name }); i >= 0 {
			about = machines[i].System().String()
		}
		var cells []webpage.Cell
		for _, v := range []any{h.Name, h.Address.Addr(), h.Datagram, h.Dropped, h.Errors, about} {
			cells = append(cells, webpage.Cell{Text: fmt.Sprint(v)})
		}
		all.Rows = append(all.Rows, cells)
	}
	p.Sections = []webpage.Section{pairs, {Title: "Hosts", Tables: []webpage.Table{all}}}
	return p.Write(w)
}

// heatMap returns a map of a figure. Any loss has a shade that shows, however small it is.
func heatMap(hosts []fabric.HostResult, title string, of func(from, to int) float64, bad bool) webpage.Table {
	t := webpage.Table{Title: title, Map: true, Head: []string{""}}
	most := 0.
	for i, h := range hosts {
		t.Head = append(t.Head, h.Name)
		for j := range hosts {
			if i != j {
				most = max(most, of(i, j))
			}
		}
	}
	for from, h := range hosts {
		cells := []webpage.Cell{{Text: h.Name}}
		for to := range hosts {
			v, c := of(from, to), webpage.Cell{Bad: bad}
			switch {
			case from == to:
				cells = append(cells, webpage.Cell{})
				continue
			case bad && v > 0:
				c.Shade = min(1, 0.3+0.7*v/10)
			case !bad && most > 0:
				c.Shade = 0.7 * v / most
			}
			if c.Text = fmt.Sprintf("%.2g", v); v >= 10 {
				c.Text = fmt.Sprintf("%.0f", v)
			}
			cells = append(cells, c)
		}
		t.Rows = append(t.Rows, cells)
	}
	return t
}
