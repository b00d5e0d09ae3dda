package evs

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"stampede/internal/protocol/member"
	"stampede/wire"
)

// Expected says which processors a cluster should have. The zero value expects nothing.
type Expected struct {
	// IDs lists all of them, this processor included.
	IDs []ProcessorID
	// Count is their number. It is enough if their IDs are not known in advance. Default:
	// the number of IDs.
	Count int
}

func (e *Expected) validate(c *Config) error {
	const field = "Config.Expect"
	if most := member.MaxMembers(c.datagram()); e.Count < 0 || e.Count > most {
		return invalid(field, "%d processors are not within 0 to %d, the most that one configuration can have "+
			"(an MTU below 1280 allows fewer): use several clusters", e.Count, most)
	}
	if len(e.IDs) == 0 && c.OnlyExpected {
		return invalid(field, "OnlyExpected needs the IDs of the processors")
	}
	if len(e.IDs) == 0 {
		return nil
	}
	sorted := slices.Sorted(slices.Values(e.IDs))
	for i, id := range sorted {
		if id == 0 {
			return invalid(field, "0 is not the ID of a processor")
		}
		if i > 0 && id == sorted[i-1] {
			return invalid(field, "processor %d is listed twice", id)
		}
	}
	if !slices.Contains(e.IDs, c.ID) {
		return invalid(field, "this processor, %d, is missing", c.ID)
	}
	if e.Count != len(e.IDs) {
		return invalid(field, "the number %d contradicts the list of %d processors", e.Count, len(e.IDs))
	}
	if list := (&Expected{IDs: sorted}).wireIDs(); !member.CanName(list, c.datagram()) {
		return invalid(field, "a datagram cannot name %d processors whose IDs are so far apart: give them IDs close to each other", e.Count)
	}
	return nil
}

// SetExpected replaces Config.Expect, because the cluster gets or loses a machine. Call it at each
// processor. The memory that New has reserved stays the same, and so does what Config returns.
func (p *Processor) SetExpected(e Expected) error {
	e.Count = cmp.Or(e.Count, len(e.IDs))
	if err := e.validate(&p.cfg); err != nil {
		return err
	}
	e.IDs = slices.Clone(e.IDs)
	p.stats.mu.Lock()
	p.stats.expect = e
	p.stats.mu.Unlock()
	p.requestCall(func() {
		p.stats.mu.Lock()
		defer p.stats.mu.Unlock()
		latest := &p.stats.expect // of several calls at the same time, one wins
		p.loop.core.SetExpected(latest.wireIDs(), latest.Count)
		p.copyOthers(p.now())
	})
	return nil
}

// wireIDs returns IDs as the protocol takes them.
func (e *Expected) wireIDs() (ids []wire.ProcessorID) {
	for _, id := range e.IDs {
		ids = append(ids, wire.ProcessorID(id))
	}
	return ids
}

// OtherProcessor is what a processor knows of another one.
type OtherProcessor struct {
	ID ProcessorID `json:"id"`
	// Present is set if it is a member of the present configuration. Before the first one,
	// it is set if the two processors hear each other.
	Present bool `json:"present"`
	// Expected is set if Config.Expect lists it.
	Expected bool `json:"expected"`
	// Address is where it was last found. It is not valid if that is not known.
	Address netip.AddrPort `json:"address,omitzero"`
	// LastHeard is when a datagram last arrived from it. It is the zero time if none has.
	LastHeard time.Time `json:"last_heard,omitzero"`
	// Trouble says why it is not present, or what is wrong although it is, as far as is known.
	Trouble string `json:"trouble,omitempty"`
	Measured

	link    member.Contact
	refused string // reason why this processor cannot work with the other processor; empty if it can
	apart   bool   // whether the other processor and some member lack two-way contact, which keeps it out of the configuration
	copies  bool   // whether the other processor's multicast fails to arrive, so that it sends unicast copies
	differs string // description of a timing setting in which the other processor differs from this one; empty if none does
	left    bool   // whether the other processor has announced that it leaves the cluster
}

// Measured is what a processor has measured of the way to another member, since the present
// configuration began.
type Measured struct {
	// RoundTrip is the time until the member has answered a datagram, smoothed. It is 0 until it
	// was measured.
	RoundTrip time.Duration `json:"round_trip_ns,omitempty"`
	// Datagrams is how many datagrams the member has sent that must arrive: messages and their
	// order. Lost is how many of them did not come in time, and were requested.
	Datagrams uint64 `json:"datagrams,omitempty"`
	Lost      uint64 `json:"lost,omitempty"`
	// Lag is the number of datagrams that the member lacks, or whose messages its applications
	// have not taken yet. If it stays high, the others wait for this member.
	Lag uint64 `json:"lag,omitempty"`
}

// String returns the ID and what else is known, like "3 (last heard 12 s ago, from 10.0.0.3)".
func (o OtherProcessor) String() string {
	text := fmt.Sprintf("%d (never heard", o.ID)
	if !o.LastHeard.IsZero() {
		text = fmt.Sprintf("%d (last heard %s ago, from %v", o.ID, inWords(time.Since(o.LastHeard)), o.Address.Addr())
	}
	if o.Trouble != "" {
		text += "; " + o.Trouble
	}
	return text + ")"
}

// inWords returns a duration in its largest unit: "12 s", "5 min", "3 h".
func inWords(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(0, d/time.Second))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%d h", d/time.Hour)
}

// Missing returns the expected processors that are not present. If only their number is
// expected, Missing returns those that were heard and are not present.
func (s *Stats) Missing() (missing []OtherProcessor) {
	if s.Present >= s.Expected {
		return nil
	}
	isExpected := func(o OtherProcessor) bool { return o.Expected }
	listed := slices.ContainsFunc(s.Others, isExpected)
	for _, o := range s.Others {
		if !o.Present && (o.Expected || !listed && !o.LastHeard.IsZero()) {
			missing = append(missing, o)
		}
	}
	return missing
}

// unexpected names the members that are not in Expected.IDs, if there are such IDs.
func (s *Stats) unexpected() string {
	var ids []string
	all := 1
	for _, o := range s.Others {
		if o.Present {
			all++
			if !o.Expected {
				ids = append(ids, fmt.Sprint(o.ID))
			}
		}
	}
	if ids == nil || all == s.Present { // each one counts
		return ""
	}
	return processors(ids)
}

// Summary returns who is there in a few words, like
// "2 of 3 members, missing 3 (last heard 12 s ago, from 10.0.0.3)".
func (s *Stats) Summary() string {
	if s.Expected == 0 {
		if s.Present == 1 {
			return "1 member"
		}
		return fmt.Sprintf("%d members", s.Present)
	}
	if s.Present > s.Expected {
		return fmt.Sprintf("%d members, %d expected", s.Present, s.Expected)
	}
	text := fmt.Sprintf("%d of %d members", s.Present, s.Expected)
	for i, o := range s.Missing() {
		if i == 0 {
			text += ", missing " + o.String()
		} else {
			text += ", " + o.String()
		}
	}
	if extra := s.unexpected(); extra != "" {
		text += "; expect does not list " + extra
	}
	return text
}
