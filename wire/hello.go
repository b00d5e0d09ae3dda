package wire

// Hello is the body with which a member shows that one of its links works, and tells the other
// members which of their links to use. The header has the number of the sender's newest datagram,
// and no positions.
//
//	0       8     9  10     12
//	|number |link |0 |lists |lists ...|zeros ...
type Hello struct {
	Number uint64 // sequence number of the Hello in the configuration, from 1; its copies on all links share it
	Link   uint8  // index, in the sender's Join.Addresses, of the network link that carries this Hello
	// Lists has a byte for each member, ascending by id. Bit i is set if the sender receives well
	// from that member's link i. 0 asks the member to use all its links. Lists aliases the datagram.
	//
	// A single byte marks a directed Hello, which tests whether unicast and GSO batches reach one member. Its
	// Number is twice that of the Hellos sent with it, plus 1 if it is sent in a GSO batch.
	Lists   []byte
	Padding int // number of zero bytes at the end of the datagram, which test whether the link carries long datagrams
}

// AppendTo appends the encoded body to dst.
func (h *Hello) AppendTo(dst []byte) []byte {
	dst = append(le.AppendUint64(dst, h.Number), h.Link, 0)
	dst = append(le.AppendUint16(dst, uint16(len(h.Lists))), h.Lists...)
	return appendZeros(dst, h.Padding)
}

// Parse decodes the body b. Lists aliases b.
func (h *Hello) Parse(b []byte) Verdict {
	r := bodyReader{b: b}
	h.Number, h.Link = r.u64(), r.u8()
	r.zeros(1)
	h.Lists = r.bytes(int(r.u16()))
	h.Padding = len(r.b)
	r.zeros(h.Padding)
	r.require(h.Number != 0 && h.Link < MaxAddresses && len(h.Lists) > 0)
	return r.verdict()
}
