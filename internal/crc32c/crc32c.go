// Package crc32c computes CRC-32C (RFC 3720, appendix B.4) like hash/crc32, but in about half the
// time on x86-64.
package crc32c

import "hash/crc32"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A method is a way to compute the checksum. All give the same result.
type method int

const (
	standard method = iota // compute the checksum with the standard library's hash/crc32
	parts                  // compute the checksum of three parts of the buffer in parallel, with the CRC32 instruction
	folding                // compute three parts of the buffer with the CRC32 instruction, and in parallel a fourth with VPCLMULQDQ
)

// Update returns the checksum of a buffer that consists of b and the bytes before it. crc is the
// checksum of those, or 0 if there are none.
func Update(crc uint32, b []byte) uint32 { return update(crc, b, best) }

// A Sum is the checksum of the bytes that were written to it.
type Sum uint32

func (s *Sum) Write(b []byte) (int, error) {
	*s = Sum(Update(uint32(*s), b))
	return len(b), nil
}
