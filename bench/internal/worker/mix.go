package worker

// Mix is the sizes of the messages of a run that has several. check.c does the same in C.
type Mix []MixedSize

// MixedSize is one size of a mix.
type MixedSize struct {
	Bytes  int
	Weight int // the share of the messages that have this size is Weight divided by the sum of all weights
}

// Limits of a Mix.
const (
	MaxMixedSizes = 8
	MaxWeight     = 1_000_000
	MinMixedBytes = trailerFrom // so that each message is timed, is checked at both ends, and differs from a marker
)

// index returns the index of the size of a message. It depends only on the sender and the sequence number, so
// receivers can check the length.
//
// Multiples of the golden ratio spread evenly, even if only every nth is taken. So each group and the timed messages
// of a flood get the whole mix, which a repeating pattern would not ensure. The sender shifts the phase, so that the
// hosts do not all send their long messages at once.
func (m Mix) index(sender, sequence uint64) int {
	var total uint64
	for _, p := range m {
		total += uint64(p.Weight)
	}
	fraction := (sequence*0x9e3779b97f4a7c15 + sender*0x6a09e667f3bcc909) >> 32
	rest, i := int(fraction*total>>32), 0
	for ; rest >= m[i].Weight; i++ {
		rest -= m[i].Weight
	}
	return i
}

// bytes returns the size of a message.
func (m Mix) bytes(sender, sequence uint64) int { return m[m.index(sender, sequence)].Bytes }

// Largest returns the size of the longest message.
func (w *Workload) Largest() int {
	largest := w.Size
	for _, p := range w.Mix {
		largest = max(largest, p.Bytes)
	}
	return largest
}
