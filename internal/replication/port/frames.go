// Package port defines the frames between a replica and its clients outside the cluster. docs/port.md specifies the protocol.
package port

import (
	"encoding/binary"
	"fmt"
	"strings"
	"time"
	"unicode"
)

// Limits of the protocol. Those of frames apply to the length field.
const (
	Version  = 1
	MaxHello = 4096    // maximum length in bytes of a frame during the handshake, up to and including the welcome
	MaxFrame = 1 << 30 // maximum length in bytes of a frame that a replica sends after the handshake
	Window   = 16384   // maximum number of unanswered commands in one client session
	MaxQuery = 1 << 16 // maximum length in bytes of a query, without the type of its frame

	// HelloTimeout is how long a replica waits for the TLS handshake and the hello.
	HelloTimeout = 5 * time.Second

	// NumberedOverhead is what a command or result adds to the length field.
	NumberedOverhead = 9
)

// Type is the type of a frame.
type Type uint8

// The types of frames.
const (
	TypeHello Type = iota + 1
	TypeCommand
	TypeAck
	TypeWelcome
	TypeHeartbeat
	TypeResult
	TypeEvent
	TypeData
	TypeError
	TypeQuery
	TypeEnd
	TypeBatch
	TypeRefusal
	TypeCut
)

// fixedBytes is the length of the fields of fixed size, by type.
var fixedBytes = [...]int{
	TypeHello: 52, TypeCommand: 8, TypeAck: 8, TypeWelcome: 44, TypeHeartbeat: 12, TypeResult: 8, TypeEvent: 20,
	TypeError: 1, TypeEnd: 12, TypeRefusal: 1, TypeCut: 0,
}

// Frame is a frame that a Reader has returned. It has at least the fixed fields of its type.
type Frame struct {
	Type   Type
	fields []byte
}

var le = binary.LittleEndian

// Number returns the number of a command, acknowledgement, heartbeat, result, event or end.
func (f Frame) Number() uint64 { return le.Uint64(f.fields) }

// Sum returns the checksum of a heartbeat, event or end.
func (f Frame) Sum() uint32 { return le.Uint32(f.fields[8:]) }

// Topic returns the topic of an event.
func (f Frame) Topic() uint64 { return le.Uint64(f.fields[12:]) }

// Body returns what follows the fixed fields of a frame of a known type.
func (f Frame) Body() []byte { return f.fields[fixedBytes[f.Type]:] }

// FrameBytes returns the size of the frame at the start of b, including its length field.
func FrameBytes(b []byte) int { return 4 + int(le.Uint32(b)) }

func appendHead(b []byte, t Type, bodyBytes int) []byte {
	return append(le.AppendUint32(b, uint32(1+fixedBytes[t]+bodyBytes)), byte(t))
}

// AppendNumbered appends a command, acknowledgement or result.
func AppendNumbered(b []byte, t Type, number uint64, body []byte) []byte {
	return append(le.AppendUint64(appendHead(b, t, len(body)), number), body...)
}

// AppendHeartbeat appends a heartbeat with a follower's position, which is 0 for other clients.
func AppendHeartbeat(b []byte, number uint64, sum uint32) []byte {
	return le.AppendUint32(le.AppendUint64(appendHead(b, TypeHeartbeat, 0), number), sum)
}

// AppendEvent appends an event.
func AppendEvent(b []byte, number uint64, sum uint32, topic uint64, event []byte) []byte {
	b = le.AppendUint32(le.AppendUint64(appendHead(b, TypeEvent, len(event)), number), sum)
	return append(le.AppendUint64(b, topic), event...)
}

// AppendData appends a part of an answer or a backup. An empty part marks the end of a backup.
func AppendData(b, data []byte) []byte { return append(appendHead(b, TypeData, len(data)), data...) }

// AppendQuery appends a query.
func AppendQuery(b, query []byte) []byte {
	return append(appendHead(b, TypeQuery, len(query)), query...)
}

// AppendEnd appends the end of an answer, with the position of the last event that the queried state includes.
func AppendEnd(b []byte, number uint64, sum uint32) []byte {
	return le.AppendUint32(le.AppendUint64(appendHead(b, TypeEnd, 0), number), sum)
}

// Purpose is what a connection is for.
type Purpose uint8

// The purposes of connections.
const (
	Commands Purpose = iota + 1
	Retire
	Follow
	Backup
	Queries
)

// Session identifies a session. The zero value asks for a new one.
type Session struct {
	ID     uint64
	Secret [16]byte
}

func (s Session) append(b []byte) []byte { return append(le.AppendUint64(b, s.ID), s.Secret[:]...) }
func parseSession(b []byte) Session      { return Session{le.Uint64(b), [16]byte(b[8:])} }

// Hello is a client's first frame.
type Hello struct {
	Purpose Purpose
	Service string // name of the service that the client expects, at most 255 bytes; empty matches any service
	History uint64 // ID of the service's log history, which a restore from backup or an override changes; 0 matches any history
	Session Session
	Number  uint64   // number of the last result (purpose Commands) or event (Follow) that the client has; the replica resumes after it
	Sum     uint32   // checksum of all output events up to the one at which a following client resumes; 0 = not checked. Other purposes have flags here
	Topics  []uint64 // topics whose events a following client wants; empty = all topics that the client may see
}

// lastResort is a flag in Hello.Sum. That field was free, and replicas refuse a hello with additional bytes.
const lastResort = 1

// MarkLastResort lets h say that the client has found no better replica. It leaves a follower's hello as it is, because
// that needs Sum, and a replica that cannot send serves followers anyway.
func (h *Hello) MarkLastResort() {
	if h.Purpose != Follow {
		h.Sum |= lastResort
	}
}

// IsLastResort reports whether the client has found no better replica.
func (h *Hello) IsLastResort() bool { return h.Purpose != Follow && h.Sum&lastResort != 0 }

const magic = "STPR"

// MaxTopics is the number of topics that fit into any hello.
const MaxTopics = 400

// ErrNoHello is the answer to a connection that does not begin with a hello.
var ErrNoHello = Errorf(Invalid, "this is the port of a Stampede replica, and the connection does not begin with a hello: see docs/port.md")

// Append appends h as a frame.
func (h *Hello) Append(b []byte) []byte {
	b = append(appendHead(b, TypeHello, len(h.Service)+8*len(h.Topics)), magic...)
	b = append(le.AppendUint16(b, Version), byte(h.Purpose), byte(len(h.Service)))
	b = h.Session.append(le.AppendUint64(b, h.History))
	b = append(le.AppendUint32(le.AppendUint64(b, h.Number), h.Sum), h.Service...)
	for _, topic := range h.Topics {
		b = le.AppendUint64(b, topic)
	}
	return b
}

// Hello parses the first frame of a client.
func (f Frame) Hello() (Hello, error) {
	b := f.fields
	if f.Type != TypeHello || string(b[:4]) != magic {
		return Hello{}, ErrNoHello
	}
	if v := le.Uint16(b[4:]); v != Version {
		return Hello{}, Errorf(Invalid, "the client speaks version %d of the protocol, and the replica version %d: upgrade the older one", v, Version)
	}
	h := Hello{Purpose: Purpose(b[6]), History: le.Uint64(b[8:]), Session: parseSession(b[16:]), Number: le.Uint64(b[40:]), Sum: le.Uint32(b[48:])}
	n, rest := int(b[7]), f.Body()
	if h.Purpose < Commands || h.Purpose > Queries || n > len(rest) || (len(rest)-n)%8 != 0 {
		return Hello{}, Errorf(Invalid, "the hello has an unknown purpose, or its length does not fit its fields: see docs/port.md")
	}
	for h.Service, rest = string(rest[:n]), rest[n:]; len(rest) > 0; rest = rest[8:] {
		h.Topics = append(h.Topics, le.Uint64(rest))
	}
	return h, nil
}

// Welcome is a replica's answer to a hello that it accepts.
type Welcome struct {
	History    uint64
	Session    Session
	Last       uint64 // sequence number of the session's last applied command, if the client asked to retire (close) the session; TakesBatches for queries; otherwise 0
	MaxCommand uint32
}

// Append appends w as a frame.
func (w *Welcome) Append(b []byte) []byte {
	b = w.Session.append(le.AppendUint64(appendHead(b, TypeWelcome, 0), w.History))
	return le.AppendUint32(le.AppendUint64(b, w.Last), w.MaxCommand)
}

// Welcome parses a frame of TypeWelcome.
func (f Frame) Welcome() Welcome {
	b := f.fields
	return Welcome{le.Uint64(b), parseSession(b[8:]), le.Uint64(b[32:]), le.Uint32(b[40:])}
}

// Code classifies an Error.
type Code uint8

// The codes of errors. A client tries again only after Unavailable.
const (
	Unavailable Code = iota + 1
	Invalid
	Denied
	Conflict
	Forgotten
)

// Error is the reason why a connection ends.
type Error struct {
	Code Code
	Text string
}

// Errorf returns an *Error. The text may quote the peer, so characters that a terminal would not print are replaced.
func Errorf(code Code, format string, args ...any) error {
	printable := func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}
	return &Error{code, strings.Map(printable, fmt.Sprintf(format, args...))}
}

func (e *Error) Error() string { return e.Text }

// Append appends e as a frame, which is short enough to precede the welcome.
func (e *Error) Append(b []byte) []byte { return e.appendAs(b, TypeError) }

func (e *Error) appendAs(b []byte, t Type) []byte {
	text := e.Text[:min(len(e.Text), MaxHello-2)]
	return append(append(appendHead(b, t, len(text)), byte(e.Code)), text...)
}

// Err parses a frame of TypeError or TypeRefusal. An unknown code counts as Invalid.
func (f Frame) Err() error {
	code := Code(f.fields[0])
	if code < Unavailable || code > Forgotten {
		code = Invalid
	}
	return Errorf(code, "%s", f.Body()[:min(len(f.Body()), MaxHello)])
}
