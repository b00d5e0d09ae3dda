package worker

import (
	"encoding/binary"
	"errors"
	"io"
	"math/bits"
	"slices"
	"sync"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Tally is the state machine of a service. It counts the commands of each host, and keeps a hash that depends on their order.
type Tally struct {
	mu    sync.Mutex
	state tallyState
	kept  [][]byte // filler commands, which are stored only to give the service's state a chosen size
	alive []int    // numbers, from 1, of the hosts that submit commands and are not killed

	ordered bool // whether the commands of each host must be applied in the order of their numbers
	mix     Mix

	schedule *Schedule               // nil unless commands are timed
	latency  *hdrhistogram.Histogram // ns from the slot of a command until it is applied
}

// tallyState is what a snapshot has.
type tallyState struct {
	Chain   uint64
	Damaged uint64
	Hosts   [MaxHosts]struct {
		Applied, Sum uint64 // number of one host's commands that were applied, and an order-independent hash of their numbers
		Last         bool   // whether the host's final command, which marks its end, has been applied
		Count        uint64 // number of commands that the host submitted before its final one, as the final one states
	}
}

// NewTally returns an empty state.
func NewTally(s *Plan) *Tally {
	t := &Tally{ordered: s.Stream, mix: s.Mix}
	for host := 1; host <= s.Senders; host++ {
		if host != s.Killed || s.Gateway { // a gateway's commands count as those of host 1
			t.alive = append(t.alive, host)
		}
	}
	return t
}

// Apply implements replica.Machine.
func (t *Tally) Apply(command []byte) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, v := &t.state, beginning(command)
	host, number := v>>hostShift, v<<(64-hostShift)>>(64-hostShift)
	if host == 0 {
		t.kept = append(t.kept, slices.Clone(command))
		return nil
	}
	if len(command) < StampEnd || host > MaxHosts || len(command) >= trailerFrom && binary.LittleEndian.Uint64(command[len(command)-8:]) != v {
		s.Damaged++
		return nil
	}
	h := &s.Hosts[host-1]
	if number == 0 {
		h.Last, h.Count = true, uint64(SlotOf(command))
		return nil
	}
	if h.Applied++; t.ordered && number != h.Applied {
		s.Damaged++
	}
	if t.mix != nil && len(command) != t.mix.bytes(host, number) {
		s.Damaged++
	}
	if slot := SlotOf(command); t.schedule != nil && t.schedule.measures(slot) {
		t.latency.RecordValue(min(max(1, Now()-slot), MaxLatency)) // The clock of another machine may be ahead.
	}
	h.Sum += number * 0x6a09e667f3bcc909
	s.Chain = (bits.RotateLeft64(s.Chain, 23) ^ v) * 0xa54ff53a5f1d36f1
	return nil
}

// startTiming makes Apply time the commands that are due in the measured time.
func (t *Tally) startTiming(schedule *Schedule) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.schedule = schedule
	t.latency = NewHistogram()
}

// times returns the latencies that Apply has recorded.
func (t *Tally) times() Bars {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.schedule == nil {
		return nil
	}
	return BarsOf(t.latency)
}

// Snapshot implements replica.Machine.
func (t *Tally) Snapshot(w io.Writer) error {
	err := binary.Write(w, binary.LittleEndian, &t.state)
	if err == nil {
		err = binary.Write(w, binary.LittleEndian, uint64(len(t.kept)))
	}
	for i := 0; i < len(t.kept) && err == nil; i++ {
		_, err = w.Write(t.kept[i])
	}
	return err
}

// Restore implements replica.Machine.
func (t *Tally) Restore(r io.Reader) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var n uint64
	err := errors.Join(binary.Read(r, binary.LittleEndian, &t.state), binary.Read(r, binary.LittleEndian, &n))
	for t.kept = nil; uint64(len(t.kept)) < n && err == nil; {
		b := make([]byte, keptBytes)
		_, err = io.ReadFull(r, b)
		t.kept = append(t.kept, b)
	}
	return err
}

// appliedOf returns how many commands of a host have been applied.
func (t *Tally) appliedOf(host int) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.Hosts[host-1].Applied
}

// complete reports whether all commands of the surviving hosts have been applied at this replica.
func (t *Tally) complete() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !slices.ContainsFunc(t.alive, func(host int) bool {
		h := &t.state.Hosts[host-1]
		return !h.Last || h.Applied < h.Count
	})
}

func (t *Tally) digest(senders int) Digest {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := Digest{Chain: t.state.Chain, Damaged: t.state.Damaged}
	for _, h := range t.state.Hosts[:senders] {
		d.Senders = append(d.Senders, Seen{Distinct: h.Applied, Chain: h.Sum, Last: h.Applied})
	}
	return d
}
