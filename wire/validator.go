package wire

import "stampede/internal/crc32c"

// Validator validates datagrams that arrive. It is the only place that does:
// code that handles a datagram after Check need not check a length, a count or
// the order of frames again. But it does not know which numbers the protocol
// expects.
//
// A Validator is not safe for concurrent use.
type Validator struct {
	Cluster      uint64 // only datagrams of this cluster are valid
	SkipChecksum bool   // do not compute the CRC-32C, to measure its cost

	front  [atSender]byte // scratch memory: the header up to and including the checksum
	bodies bodies
}

// Check validates the datagram b. If it returns OK, it has decoded the header
// into h; otherwise h is undefined. It does not allocate, modify b or keep a
// reference to it.
func (v *Validator) Check(b []byte, h *Header) Verdict {
	if r := ReadHeader(b, h); r != OK {
		return r
	}
	if r := v.checkHeader(b, h); r != OK {
		return r
	}
	if h.Kind == KindStream {
		return h.checkFrames(b[HeaderBytes:])
	}
	return v.bodies.parse(h.Kind, b[HeaderBytes:])
}

// Join returns the decoded body of the last datagram, if Check has accepted it and it is a Join or
// Beacon. The next Check overwrites it.
func (v *Validator) Join() *Join { return &v.bodies.join }

// checkHeader validates the fixed fields. It begins with those that identify
// foreign traffic.
func (v *Validator) checkHeader(b []byte, h *Header) Verdict {
	switch {
	case b[atVersion] != Version:
		return BadVersion
	case h.Cluster != v.Cluster:
		return BadCluster
	case int(h.Length) != len(b):
		return BadLength
	case h.Flags&FlagSealed != 0:
		return NoKey
	case !v.SkipChecksum && v.checksum(b) != le.Uint32(b[atChecksum:]):
		return BadChecksum
	case h.Flags != 0 || b[atReserved] != 0:
		return BadFlags
	case h.Kind == 0 || h.Kind >= NumKinds:
		return BadKind
	case h.Sender == 0:
		return BadSender
	case h.Kind == KindStream && (h.Seq == 0 || h.Config == 0):
		return BadNumber
	case h.Kind != KindStream && h.First != 0:
		return BadNumber
	}
	return OK
}

// checksum returns the CRC-32C of b with zeros in place of the checksum.
func (v *Validator) checksum(b []byte) uint32 {
	copy(v.front[:atChecksum], b)
	return crc32c.Update(crc32c.Update(0, v.front[:]), b[atSender:])
}

// bodies contains one value for each control body. A Validator parses into
// them, so that the code that decodes a body also validates it, and without
// allocating.
type bodies struct {
	ack       Ack
	nack      Nack
	join      Join
	proposal  Proposal
	answer    Answer
	state     State
	summaries Summaries
	hold      Hold
	install   Install
	leave     Leave
	probe     Probe
	piece     Piece
	challenge Challenge
	profile   Profile
	hello     Hello
}

// parse parses the body b of a control datagram.
func (s *bodies) parse(k Kind, b []byte) Verdict {
	switch k {
	case KindAck:
		return s.ack.Parse(b)
	case KindNack:
		return s.nack.Parse(b)
	case KindJoin, KindBeacon:
		return s.join.Parse(b)
	case KindPropose:
		return s.proposal.Parse(b)
	case KindAnswer, KindState:
		if IsSummaries(b) {
			return s.summaries.Parse(b)
		}
		if k == KindAnswer {
			return s.answer.Parse(b)
		}
		return s.state.Parse(b)
	case KindHold:
		return s.hold.Parse(b)
	case KindInstall:
		return s.install.Parse(b)
	case KindLeave:
		return s.leave.Parse(b)
	case KindProbe:
		return s.probe.Parse(b)
	case KindPiece:
		return s.piece.Parse(b)
	case KindChallenge:
		return s.challenge.Parse(b)
	case KindProfile:
		return s.profile.Parse(b)
	case KindHello:
		return s.hello.Parse(b)
	}
	return BadKind
}

// Verdict is the result of validating a datagram or a body: OK, or the reason
// why it must be dropped.
//
// A Verdict is an error, which can be compared with == and errors.Is. OK in a
// variable of type error is not nil; use Err to convert it.
type Verdict uint8

const (
	OK          Verdict = iota
	Short               // shorter than a header
	BadVersion          // another version of the format, or foreign traffic
	BadCluster          // from another cluster
	BadLength           // the length in the header is not that of the datagram
	BadKind             // unknown kind
	BadFlags            // a reserved bit is set
	NotSealed           // in the clear, although this processor has a key
	NoKey               // sealed with a key that this processor does not have
	BadConfig           // sealed for a configuration in which this processor takes no part
	BadSeal             // the authentication tag is wrong
	Replayed            // an Ack or Nack that arrived before
	BadChecksum         // damaged on the way
	BadSender           // the sender is 0
	BadNumber           // a number is 0, overflows, or contradicts the frames around it
	BadFrame            // unknown type, or the frame exceeds the datagram
	BadOrder            // the frames are in a wrong order
	BadPadding          // the padding contains a byte that is not 0
	BadMessage          // a Message frame breaks one of its own rules
	BadFragment         // likewise
	BadGroupSet         // likewise
	BadStamp            // likewise
	BadHandoff          // likewise
	BadAccept           // likewise
	BadBody             // a control body breaks one of its rules
	NumVerdicts         // the length of arrays indexed by Verdict
)

var verdictNames = [NumVerdicts]string{
	"ok", "short", "bad_version", "bad_cluster", "bad_length", "bad_kind", "bad_flags",
	"not_sealed", "no_key", "bad_config", "bad_seal", "replayed", "bad_checksum", "bad_sender", "bad_number", "bad_frame", "bad_order",
	"bad_padding", "bad_message", "bad_fragment", "bad_group_set", "bad_stamp",
	"bad_handoff", "bad_accept", "bad_body",
}

// String returns the name of v in snake_case, as it appears in statistics.
func (v Verdict) String() string { return nameOf(verdictNames[:], int(v), "verdict ") }

// Error implements the error interface.
func (v Verdict) Error() string { return "wire: " + v.String() }

// Err returns nil if v is OK, and v otherwise.
func (v Verdict) Err() error {
	if v == OK {
		return nil
	}
	return v
}
