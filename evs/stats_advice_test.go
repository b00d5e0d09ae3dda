package evs

import (
	"net/netip"
	"strings"
	"testing"
	"time"
	"unsafe"

	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/sock"
)

// TestAdvice: each cause why a processor is missing has its advice.
func TestAdvice(t *testing.T) {
	eth := sock.Info{Local: netip.MustParseAddrPort("10.0.0.1:5501"), Group: netip.MustParseAddrPort("239.192.7.1:5500")}
	lo := sock.Info{Local: netip.MustParseAddrPort("127.0.0.1:5501"), Group: eth.Group, Loopback: true}
	others := func(link member.Contact) Stats {
		return Stats{Expected: 2, Present: 1, Others: []OtherProcessor{{ID: 2, Expected: true, contact: link}}}
	}
	foreign := hints{refusal: core.Refusal{Text: "10.0.0.2: it is foreign"}}
	for name, c := range map[string]struct {
		s     Stats
		f     sock.Info
		hints hints
		want  string // "" = none
	}{
		"all are there":             {Stats{Expected: 1, Present: 1}, eth, foreign, ""},
		"nothing expected":          {Stats{Others: []OtherProcessor{{ID: 2, Present: true}}}, eth, hints{}, ""},
		"alone":                     {Stats{Others: []OtherProcessor{{ID: 2}}}, eth, hints{}, "start the others"},
		"just started":              {Stats{}, eth, hints{isNew: true}, "wait a moment, because this processor has just started; then start the others"},
		"nothing arrives":           {others(member.Silent), eth, hints{}, "UDP ports 5501 and 5500"},
		"one way":                   {others(member.Deaf), eth, hints{}, "let UDP ports"},
		"ignored by the others":     {Stats{hasNodelist: true, Others: []OtherProcessor{{ID: 2, contact: member.Unanswered}}}, eth, hints{}, "gives this host the address 10.0.0.1"},
		"between others":            {Stats{Expected: 3, Present: 2, Others: []OtherProcessor{{ID: 2, Expected: true, contact: member.Sound, apart: true}}}, eth, hints{}, "let UDP ports"},
		"it has left":               {Stats{Expected: 2, Present: 1, Others: []OtherProcessor{{ID: 2, Expected: true, left: true}}}, eth, hints{}, "start processor 2 again"},
		"one of two waits":          {Stats{Expected: 3, Present: 1, Others: []OtherProcessor{{ID: 2, Expected: true, contact: member.Sound}, {ID: 3, Expected: true}}}, eth, hints{}, "start processor 3;"},
		"other settings":            {Stats{Others: []OtherProcessor{{ID: 2, refused: "is strange"}}}, eth, hints{}, "processor 2 at invalid AddrPort is strange"},
		"refused":                   {others(member.Silent), eth, foreign, "10.0.0.2: it is foreign"},
		"a member with another key": {Stats{Expected: 2, Present: 1, Others: []OtherProcessor{{ID: 2, Expected: true, LastHeard: time.Unix(1, 0), left: true}}}, eth, hints{refusal: core.Refusal{Text: "it has another key", Ours: true}}, "it has another key"},
		"another cluster's key":     {Stats{Expected: 2, Present: 1, Others: []OtherProcessor{{ID: 2, Expected: true, LastHeard: time.Unix(1, 0), left: true}}}, eth, hints{refusal: core.Refusal{Text: "10.0.0.7: it has another key", Ours: true, Stranger: true}}, "start processor 2 again; if it runs at a new address, it may be the sender at 10.0.0.7: it has another key"},
		"two addresses":             {Stats{Expected: 2, Present: 1, Others: []OtherProcessor{{ID: 2, Expected: true, second: lo.Local}}}, eth, hints{}, "also answers at 127.0.0.1:5501, so the cluster can fail at each start"},
		"two addresses, a member":   {Stats{Expected: 2, Present: 2, Others: []OtherProcessor{{ID: 2, Present: true, second: lo.Local}}}, eth, hints{}, "no NAT"},
		"no multicast":              {others(member.Silent), eth, hints{}, "replace multicast by peers if they are in a cloud or in Kubernetes, raise ttl"},
		"IGMP is dropped":           {Stats{Others: []OtherProcessor{{ID: 2, Present: true, copies: true}}}, eth, hints{}, "a firewall must let the group pass, and IGMP. Across routers, raise ttl"},
		"MLD is dropped":            {others(member.Deaf), sock.Info{Local: eth.Local, Group: netip.MustParseAddrPort("[ff12::7]:5500")}, hints{}, "in both directions, also MLD"},
		"all are lost":              {Stats{Expected: 3, Present: 1, Others: []OtherProcessor{{ID: 2, Expected: true, LastHeard: time.Unix(1, 0)}, {ID: 3, Expected: true, LastHeard: time.Unix(1, 0)}}}, eth, hints{}, "look at the network of this host"},
		"multicast fails":           {Stats{Expected: 2, Present: 2, Others: []OtherProcessor{{ID: 2, Expected: true, Present: true, copies: true}}}, eth, hints{}, "repair the multicast: that of processor 2 does not arrive"},
		"settings differ":           {Stats{Expected: 2, Present: 2, Others: []OtherProcessor{{ID: 2, Expected: true, Present: true, differs: "has detect = 2s"}}}, eth, hints{}, "processor 2 has detect = 2s"},
		"own id is used twice":      {others(member.Silent), eth, hints{duplicate: "id 1 is used at"}, "id 1 is used at"},
		"wrong interface":           {others(member.Silent), eth, hints{}, "check that 10.0.0.1 is this host's address in their network (bind or interface, or the nodelist in corosync.conf), check that they have the same multicast address, 239.192.7.1:5500, let UDP"},
		"refused, but lost":         {Stats{Others: []OtherProcessor{{ID: 2, LastHeard: time.Unix(1, 0)}}}, eth, foreign, "start the others"},
		"loopback":                  {others(member.Silent), lo, hints{}, "set bind"},
		"no key":                    {others(member.Silent), lo, hints{noKey: true}, "start processor 2; without a key, processors find each other on one host only"},
		"nobody can find this one":  {Stats{}, sock.Info{Local: eth.Local}, hints{}, "set multicast or peers"},
		"peers":                     {others(member.Silent), sock.Info{Local: eth.Local, Peers: 1}, hints{}, "UDP port 5501"},
	} {
		if got := c.s.advise(&c.f, c.hints); !strings.Contains(got, c.want) || got != "" && c.want == "" {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestAdviceSaysWhatBecameOfAMember(t *testing.T) {
	eth := sock.Info{Local: netip.MustParseAddrPort("10.0.0.9:5501"), Peers: 2}
	lo := sock.Info{Local: netip.MustParseAddrPort("127.0.0.1:5509"), Peers: 2, Loopback: true}
	listed := hints{noKey: true, listsAll: true, silentPeers: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:5501")}}
	then := time.Unix(1, 0)
	crashed := func(id ProcessorID) OtherProcessor { return OtherProcessor{ID: id, LastHeard: then, crashed: true} }
	silent := func(id ProcessorID) OtherProcessor { return OtherProcessor{ID: id, LastHeard: then} }
	expected := func(o OtherProcessor) OtherProcessor { o.Expected = true; return o }
	for _, c := range []struct {
		expected int
		others   []OtherProcessor
		f        sock.Info
		hints    hints
		want     string // the beginning of the advice
	}{
		{2, []OtherProcessor{crashed(1)}, lo, listed, "processor 1 has crashed: start it again"},
		{0, []OtherProcessor{crashed(1)}, eth, hints{isNew: true}, "processor 1 has crashed: start it again"},
		{3, []OtherProcessor{crashed(1), crashed(2)}, eth, hints{}, "processors 1 and 2 have crashed: start them again"},
		{2, []OtherProcessor{expected(silent(1))}, lo, listed, "processor 1 is silent: start processor 1; no other processor answers at 127.0.0.1:5501"},
		{2, []OtherProcessor{expected(silent(1))}, eth, hints{}, "processor 1 is silent: start processor 1; if processors do not find each other, let UDP"},
		{3, []OtherProcessor{crashed(1), silent(2)}, lo, listed, "processor 1 has crashed, and processor 2 is silent: start 2 more"},
		{3, []OtherProcessor{expected(crashed(1)), {ID: 2, Expected: true}}, eth, hints{}, "processor 1 has crashed: start processors 1 and 2;"},
		{2, []OtherProcessor{{ID: 1, Expected: true}, crashed(7)}, lo, listed, "start processor 1;"},
		{2, nil, lo, hints{noKey: true, mostMembers: 2}, "a former member has left, has crashed or is silent: start one more processor"},
	} {
		s := Stats{Expected: c.expected, Present: 1, Others: c.others}
		got := s.advise(&c.f, c.hints)
		if !strings.HasPrefix(got, c.want) || strings.Contains(got, "in peers") || strings.Contains(got, "key") || strings.Contains(got, "set bind") {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

func TestAdviceNamesTheSilentPeers(t *testing.T) {
	address := func(host byte) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, host}), 5501)
	}
	peers := func(hosts ...byte) (list []netip.AddrPort) {
		for _, host := range hosts {
			list = append(list, address(host))
		}
		return list
	}
	var link sock.LinkInfo
	link.Local = address(2)
	third := []OtherProcessor{{ID: 3, Present: true, Address: address(3)}}
	for name, c := range map[string]struct {
		config Config
		others []OtherProcessor
		want   string // "" = peers are not mentioned
	}{
		"the only peer":     {Config{Peers: peers(1)}, nil, "answers at 10.0.0.1:5501: list all hosts in peers"},
		"its own address":   {Config{Peers: peers(1, 2)}, nil, "answers at 10.0.0.1:5501:"},
		"a name":            {Config{PeerNames: []string{"seed:5501"}}, nil, "answers at 10.0.0.1:5501:"},
		"one of two":        {Config{Peers: peers(3, 1), PeerNames: []string{"seed:5501"}}, third, "answers at 10.0.0.1:5501:"},
		"many":              {Config{Peers: peers(3, 4, 5, 6, 7, 8, 9)}, nil, "10.0.0.7:5501 and 2 more; if"},
		"all are listed":    {Config{Peers: peers(1, 2, 3, 4)}, third, "answers at 10.0.0.1:5501, 10.0.0.4:5501; if"},
		"all but one":       {Config{Peers: peers(1, 2, 3), PeerNames: []string{"seed:5501"}}, third, "list all hosts in peers"},
		"all peers answer":  {Config{Peers: peers(3)}, third, ""},
		"multicast is used": {Config{Peers: peers(1), Multicast: netip.MustParseAddrPort("239.192.7.1:5500")}, nil, ""},
	} {
		s := Stats{Expected: 4, Present: 1 + len(c.others), Others: c.others}
		links := []sock.LinkInfo{link}
		h := hints{silentPeers: s.silentPeers(&c.config, peers(1), links), listsAll: s.listsAll(&c.config, peers(1), links)}
		got := s.advise(&sock.Info{Local: link.Local, Peers: 1}, h)
		if !strings.Contains(got, c.want) || c.want == "" && strings.Contains(got, "peers") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestLastHeardAfterTheClockWasSet: hosts often start with a wrong clock, and set it a minute later.
func TestLastHeardAfterTheClockWasSet(t *testing.T) {
	begin := time.Now()
	*(*uint64)(unsafe.Pointer(&begin)) -= 3600 << 30 // an hour of the wall clock; the monotonic clock stays
	if d := time.Now().Round(0).Sub(begin.Round(0)); d < time.Hour {
		t.Fatalf("the clock was set by %v only: has time.Time another layout?", d)
	}
	s := &published{clock: &clock{begin}, others: []member.Status{{ID: 2, LastHeard: 1}}}
	others, _ := s.otherProcessors()
	if d := time.Now().Round(0).Sub(others[0].LastHeard.Round(0)).Abs(); d > time.Minute {
		t.Errorf("by the present clock it was heard %v ago", d)
	}
}

// While the network interface is down, nothing else matters.
func TestAdviceNamesHost(t *testing.T) {
	s := Stats{Expected: 2, Present: 1}
	if got := s.advise(&sock.Info{}, hints{host: "eth0 is down", duplicate: "id 1 is used twice", unknownPeer: "unknown"}); got != "eth0 is down" {
		t.Errorf("%q", got)
	}
}

// TestAbsence: there is one warning for each cause that lasts.
func TestAbsence(t *testing.T) {
	var a absence
	now, got := time.Unix(1, 0), ""
	for cause := range strings.SplitSeq("a aaaaabbbbbbbbbbb a    bbb   ", "") { // one each second
		switch warn, over := a.look(now, strings.TrimSpace(cause)); {
		case warn:
			got += cause
		case over:
			got += "."
		default:
			got += "_"
		}
		now = now.Add(time.Second)
	}
	if want := "____a_________b_______.___b__."; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestAbsenceDoesNotCountAPauseOfTheHost(t *testing.T) {
	var a absence
	for _, second := range []int64{100, 110, 111, 112} {
		if warn, _ := a.look(time.Unix(second, 0), "a"); warn != (second == 112) {
			t.Errorf("at %d s: warning %v", second, warn)
		}
	}
}

// With rare Beacons, a cause must last for several of them, after the Joins that confirm a processor.
func TestAbsenceWaitsForBeacons(t *testing.T) {
	a := absence{beacon: 3 * time.Second, join: time.Second / settleJoins}
	for second := range int64(20) {
		if warn, _ := a.look(time.Unix(100+second, 0), "a"); warn != (second == 3*settleBeacons+1) {
			t.Errorf("after %d s: warning %v", second, warn)
		}
	}
}
