package capture

import (
	"bufio"
	"encoding/binary"
	"math"
)

// pcapngMagic is the type of the block that begins each section of a pcapng file.
const pcapngMagic = "\x0a\x0d\x0d\x0a"

// pcapngBlocks passes on a pcapng file, and changes the version of its sections from 1.2 to 1.0. Both have the same
// format, but package pcapgo reads only the latter.
type pcapngBlocks struct {
	r     *bufio.Reader
	order binary.ByteOrder // byte order of the present section
	left  int64            // bytes of the present block that have not been read
}

func (p *pcapngBlocks) Read(b []byte) (int, error) {
	if p.left == 0 {
		p.left = p.beginBlock()
	}
	n, err := p.r.Read(b[:min(int64(len(b)), p.left)])
	p.left -= int64(n)
	return n, err
}

// beginBlock returns the length of the next block, and corrects its version in the buffer. It passes on the whole rest of
// a damaged file, so that the parser reports the damage.
func (p *pcapngBlocks) beginBlock() (length int64) {
	const lengthAt, orderAt, majorAt, minorAt, sectionBytes, shortestBlock = 4, 8, 12, 14, 16, 12
	head, _ := p.r.Peek(shortestBlock) // The next read returns the error.
	if len(head) < shortestBlock {
		return math.MaxInt64
	}
	if string(head[:lengthAt]) == pcapngMagic {
		head, _ = p.r.Peek(sectionBytes)
		if len(head) < sectionBytes {
			return math.MaxInt64
		}
		p.order = binary.LittleEndian
		if head[orderAt] == 0x1a {
			p.order = binary.BigEndian
		}
		if p.order.Uint16(head[majorAt:]) == 1 && p.order.Uint16(head[minorAt:]) == 2 {
			p.order.PutUint16(head[minorAt:], 0)
		}
	}
	length = int64(p.order.Uint32(head[lengthAt:]))
	if length < shortestBlock {
		return math.MaxInt64
	}
	return length
}
