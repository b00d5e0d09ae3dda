package member_test

import (
	"slices"
	"strings"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/member"
	"stampede/wire"
)

// forgeInConfig gives processor to a datagram of the current configuration that claims to be
// from another processor.
func (w *world) forgeInConfig(to, from int, k wire.Kind, body []byte, change func(h *wire.Header)) {
	w.t.Helper()
	b := append(make([]byte, wire.HeaderBytes), body...)
	h := wire.Header{
		Kind: k, Length: uint16(len(b)), Sender: wire.ProcessorID(from + 1), Cluster: 3,
		Config: w.nodes[from].Session().Tag(),
	}
	change(&h)
	wire.PutHeader(b, &h)
	wire.PutChecksum(b)
	w.receive(to, batch.Received{Bytes: b, From: address(from)})
}

// forgedMessage returns the frames of a datagram with one message.
func forgedMessage() []byte {
	return append(wire.AppendInline(nil, wire.Agreed, 0, 0, 6), "forged"...)
}

// TestForgedDatagramSeparatesMembersForAMoment forges the first datagram of processor 2 for the
// others. All must be in one configuration again soon after, and nobody may restart.
func TestForgedDatagramSeparatesMembersForAMoment(t *testing.T) {
	for _, receivers := range [][]int{{0}, {1}, {2}, {0, 2}, {0, 1, 2}} {
		w := three(t)
		first := w.nodes[0].last().ID
		for _, to := range receivers {
			w.forgeInConfig(to, 1, wire.KindStream, forgedMessage(), func(h *wire.Header) { h.Seq, h.First = 1, 1 })
		}
		w.run(3_000*ms, nil)
		if !w.together(0, 1, 2) {
			w.fatal("they are not together 3 s later")
		}
		if slices.Contains(receivers, 1) {
			if w.nodes[0].last().ID == first {
				t.Errorf("%v: processor 2 has not left a configuration in which others may have a false datagram of it", receivers)
			}
			problems := w.nodes[1].Problems()
			if !slices.ContainsFunc(problems, func(p member.Problem) bool { return strings.Contains(p.What, "in the name of") }) {
				t.Errorf("%v: it reports %v", receivers, problems)
			}
		}
	}
}

// TestIsolatedProcessorJoinsAgain checks the events of all processors when one isolates itself.
func TestIsolatedProcessorJoinsAgain(t *testing.T) {
	w := three(t)
	w.forgeInConfig(2, 2, wire.KindStream, forgedMessage(), func(h *wire.Header) { h.Seq, h.First = 1, 1 })
	w.run(3_000*ms, nil)
	w.want("TR{1,2}-{3}+{} RG{1,2,3}-{}+{3}", 0, 1)
	w.want("TR{3}-{1,2}+{} RG{3}-{1,2}+{} TR{3}-{}+{} RG{1,2,3}-{}+{1,2}", 2)
}
