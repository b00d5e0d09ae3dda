package wire

import "crypto/sha256"

// Profile is a part of what a processor tells members of a new configuration that come
// from another one. For this package, and for the protocol, these are just bytes. With
// Request set, it is the body with which a member asks for the parts from Part on.
//
//	0         20      22    24     26 28
//	|proposal |request|part |parts |0 |bytes
type Profile struct {
	Proposal    ConfigID // ID of the proposed configuration whose members exchange profiles; never zero
	Request     bool
	Part, Parts uint16 // index of this part of the profile, from 0, and the number of parts; in a request, the first missing part, and that plus 1
	Bytes       []byte // this part of the sender's profile; empty in a request; Parse aliases the datagram
}

const (
	ProfileBytes = 28 // encoded size in bytes of a Profile without its field Bytes
	// MaxProfileBytes is the size of the longest profile, in all its parts together.
	MaxProfileBytes = 512 << 10
)

// ProfileDigest returns the number by which an Answer announces a profile. It is 0 only if
// the profile is empty.
func ProfileDigest(profile []byte) uint64 {
	if len(profile) == 0 {
		return 0
	}
	sum := sha256.Sum256(profile)
	return max(le.Uint64(sum[:]), 1)
}

// AppendTo appends the encoded body to dst.
func (p *Profile) AppendTo(dst []byte) []byte {
	request := uint16(0)
	if p.Request {
		request = 1
	}
	dst = le.AppendUint16(AppendConfigID(dst, p.Proposal), request)
	dst = le.AppendUint16(appendPart(dst, p.Part, p.Parts), 0)
	return append(dst, p.Bytes...)
}

// Parse decodes the body b. Bytes alias b.
func (p *Profile) Parse(b []byte) Verdict {
	r := bodyReader{b: b}
	p.Proposal = r.nonzeroConfig()
	request := r.u16()
	p.Request = request == 1
	p.Part, p.Parts = r.part()
	r.zeros(2)
	p.Bytes = r.bytes(len(r.b))
	r.require(request <= 1 && (!p.Request || len(p.Bytes) == 0))
	return r.verdict()
}
