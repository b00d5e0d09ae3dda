package batch

import "stampede/wire"

// A lent message is packed like any other one, but its bytes are not copied. The
// datagram keeps their place free, and refers to the application's memory instead:
//
//	datagram:     | header | frame, keys | (free)  | frame, message … |
//	application:                         | body    |
//
// So frames have the same offsets as in a copied datagram, and the datagrams around
// a lent message are as full as others and in the same train.
//
// The next datagram begins where the free place does, if that is at the end. So a long
// message takes little memory, which stays in the cache:
//
//	chunk:       | header | frame | header | frame | header | frame | …
//	datagram 1:  |----------------- (free) ----------------|
//	datagram 2:                   |----------------- (free) ----------------|

const (
	// DefaultMinLendBytes is the size from which a message is lent instead of copied.
	// On some CPUs, lending can cost less from about 8 kB on (BenchmarkCrossover, which leaves out telling
	// the program that its memory is free). But it gains little, and programs may rely
	// on shorter messages being copied.
	DefaultMinLendBytes = 128 << 10
	// maxLentPieces is the largest number of pieces in one datagram. So a train of
	// MaxSegments datagrams, with memory of their own between the pieces, has at most
	// MaxParts parts.
	maxLentPieces = (MaxParts/MaxSegments - 1) / 2
	// minPieceBytes is the size of the smallest piece that is not copied. Copying 512
	// bytes costs about as much as two more parts (15 ns each).
	minPieceBytes = 512
)

// Piece is a part of a datagram that lies in memory of the application.
type Piece struct {
	At    int // offset in the datagram at which this piece of application memory belongs, in bytes
	Bytes []byte
	loan  *Loan
}

// Loan is the memory of one lent message. The caller of Lend owns the struct
// and may use it again when the loan has ended.
type Loan struct {
	Number uint64 // sequence number of the message that is sent without a copy; set by Lend
	Handle uint32 // the caller's own id of the application to notify when the message's memory is free again

	pieces int // number of references from datagrams to the application's memory; at 0 the application may reuse it

	// list is the memory of Datagram.Pieces for the datagrams that refer to this loan, one after
	// the other. If a datagram has pieces of several messages, the last message's list holds them all.
	list []Piece

	// iov is the part of the message's body that is not packed yet. It is used only during Lend.
	iov [][]byte
	at  int // bytes of iov[0], the current slice of the message's body, that were already packed into datagrams
}

// Outstanding returns the number of pieces that refer to the lent memory. If it is 0
// after Lend, the message was copied and nothing is lent.
func (l *Loan) Outstanding() int { return l.pieces }

// Lend is like Append, but it does not copy the body of the message. The bytes
// that iov refers to must not change until Ended returns loan. The slice iov
// itself and m are read only during the call. Lend sets loan.Number and leaves
// loan.Handle as it is. The errors are those of Append.
//
// Lend copies what would cost more to lend: messages smaller than
// PackerConfig.MinLendBytes, short pieces, and all messages if they are compressed.
// If it copies the whole message, loan.Outstanding returns 0, and Ended never returns
// the loan.
func (p *Packer) Lend(m *Message, iov [][]byte, loan *Loan) (number uint64, err error) {
	n := 0
	for _, part := range iov {
		n += len(part)
	}
	loan.Number, loan.pieces = 0, 0
	if p.stage != nil || n < p.config.MinLendBytes {
		number, err = p.Append(m, iov)
	} else {
		var f wire.Fragment
		if err = p.describe(&f, m, n); err == nil {
			loan.iov, loan.at = append(loan.iov[:0], iov...), 0
			all := loan.iov
			p.lending = loan
			number, err = p.appendPlain(&f, messageReader{keys: m.Keys})
			p.lending = nil
			clear(all)
			loan.iov = all[:0]
		}
	}
	if err == nil {
		loan.Number = number
	}
	return number, err
}

// put writes the next n bytes of a message to the end of the open datagram. It refers
// to pieces of p.lending, unless copying them costs less.
//
// The lent body is not in src: if put kept parts of src, the slices of all messages would
// have to be allocated.
func (p *Packer) put(src *messageReader, n int) {
	at := p.end
	p.end += n
	loan := p.lending
	if loan == nil {
		src.read(p.buf[at:p.end])
		return
	}
	keys := min(src.keyBytes(), n)
	src.read(p.buf[at : at+keys])
	for at += keys; at < p.end; {
		part := loan.next(p.end - at)
		if len(part) < minPieceBytes || len(p.pieces) == maxLentPieces {
			copy(p.buf[at:], part)
		} else {
			p.refer(Piece{at - p.start, part, loan})
		}
		at += len(part)
	}
}

// ownBytes returns the size of d without what is lent at its end.
func ownBytes(d *Datagram) int {
	n := len(d.Bytes)
	for i := len(d.Pieces) - 1; i >= 0 && d.Pieces[i].At+len(d.Pieces[i].Bytes) == n; i-- {
		n = d.Pieces[i].At
	}
	return n
}

// next returns the next bytes of the body, at most n.
func (l *Loan) next(n int) []byte {
	for l.at == len(l.iov[0]) {
		l.iov, l.at = l.iov[1:], 0
	}
	part := l.iov[0][l.at:]
	part = part[:min(n, len(part)):min(n, len(part))]
	l.at += len(part)
	return part
}

// refer adds a piece to the open datagram.
func (p *Packer) refer(piece Piece) {
	l, here := piece.loan, len(p.pieces)
	if here > 0 && p.pieces[here-1].loan != l {
		l.list = append(l.list, p.pieces...)
	}
	l.list = append(l.list, piece)
	p.pieces = l.list[len(l.list)-here-1:]
	l.pieces++
}

// releasePieces ends the references of a datagram to lent memory. The memory of list belongs to the
// loan of the last piece.
func (p *Packer) releasePieces(list []Piece) {
	for i := range list {
		l := list[i].loan
		if l.pieces--; l.pieces == 0 {
			p.ended = append(p.ended, l)
			clear(l.list)
			l.list = l.list[:0]
		}
	}
}

// Ended appends the loans that have ended since the last call to dst: the application
// may change their memory.
func (p *Packer) Ended(dst []*Loan) []*Loan {
	dst = append(dst, p.ended...)
	clear(p.ended)
	p.ended = p.ended[:0]
	return dst
}
