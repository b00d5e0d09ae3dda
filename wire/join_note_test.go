package wire

import (
	"net/netip"
	"strings"
	"testing"
)

func TestNoteTravelsInTheOwnRow(t *testing.T) {
	relayed := Row{Owner: 1, Address: netip.MustParseAddrPort("10.0.0.1:5405")}
	for text, note := range map[string]Note{
		" expects 3 list 00000000 ": {Expected: 3},
		" expects 5 list 01020304 ": {Expected: 5, Digest: [4]byte{1, 2, 3, 4}},
		" entry 01020304 ":          {Digest: [4]byte{1, 2, 3, 4}},
	} {
		sent := Join{Rows: []Row{relayed, {Owner: 2, Address: note.Address()}, {Owner: 3}}}
		var j Join
		if v := j.Parse(sent.AppendTo(nil)); v != OK {
			t.Fatal(v)
		}
		if got, ok := j.Note(2); !ok || got != note {
			t.Errorf("got %+v, %v; want %+v", got, ok, note)
		}
		if got, ok := j.Note(3); ok {
			t.Errorf("a row without an address has the note %+v", got)
		}
		var d dump
		d.join(&j, 2)
		if got := d.String(); !strings.Contains(got, text) || !strings.Contains(got, " at 10.0.0.1:5405 ") {
			t.Errorf("no %q in %s", text, got)
		}
	}
}

func TestAbstentionTravelsInSummaries(t *testing.T) {
	members := []SummaryMember{{ID: 1, FailureTimeout: 300, BeaconInterval: 100}, {ID: 2, FailureTimeout: 300, BeaconInterval: 100}, {ID: 3}}
	members[1].Abstain()
	sent := Summaries{Proposal: ConfigID{Epoch: 1, Rep: 1}, List: []Summary{{Members: members}}}
	var s Summaries
	if v := s.Parse(sent.AppendTo(nil)); v != OK {
		t.Fatal(v)
	}
	for _, m := range s.List[0].Members {
		if m.Abstains() != (m.ID == 2) {
			t.Errorf("%+v abstains: %v", m, m.Abstains())
		}
	}
	var d dump
	d.summaries(&s)
	if got := d.String(); !strings.Contains(got, "timeout 300 abstains member 3") || strings.Count(got, "abstains") != 1 {
		t.Error(got)
	}
}
