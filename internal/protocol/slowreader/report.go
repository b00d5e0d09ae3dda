package slowreader

import (
	"encoding/binary"
	"math"

	"stampede/wire"
)

// ControlReport is the first byte of a control message that has the records of a Report.
const ControlReport = 4

// An ID names a reader: a handle of some member.
type ID struct {
	Processor wire.ProcessorID
	Handle    uint16
}

// A Report is what a processor tells all members after a check of its backlogs. Its control messages consist of these records:
//
//	notice      |1 |handle u16 |all groups u8 |window u32 |first u32 |last u32 |debts u8 |waits u8 |debt ... |reader ...
//	wait        |2 |reader |lasts u8
//	send queue  |3 |bytes u32
//
//	debt        |member u32 |bytes u32 |through u64
//	reader      |member u32 |handle u16
type Report struct {
	Notices   []Notice
	Waits     []Wait
	SendQueue int // size of the processor's send queue in bytes; 0 if the report does not say
}

// A Notice says what the members owe a reader whose queue is full. It replaces the last notice about that reader, and
// one without debts says that the reader has caught up.
type Notice struct {
	Handle    uint16
	AllGroups bool   // whether the reader gets the messages of all groups
	Window    int    // bytes that each member may owe, besides the size of its own send queue
	Debts     []Debt // ascending by member
	WaitsFor  []ID   // readers for which the program itself waits, so that it cannot read

	// A notice with many debts travels in parts. Each speaks only of the members from First to Last, so that it is true
	// without the others. Messages sets these fields.
	First, Last wire.ProcessorID
}

// A Debt is what a member has sent to a reader beyond its queue.
type Debt struct {
	Member  wire.ProcessorID
	Bytes   int
	Through uint64 // Bytes includes the member's messages up to this number
}

// A Wait says that a reader has held the processor's messages back during the last Period.
type Wait struct {
	Reader ID
	Lasts  bool // whether it has done so for some seconds, so that operators should know
}

const (
	recordNotice = iota + 1
	recordWait
	recordSendQueue
)

const (
	noticeBytes = 18 // with the record's type, but without its debts and readers
	debtBytes   = 16
	idBytes     = 6
	waitBytes   = 1 + idBytes + 1

	// maxMessageBytes is the length of the longest control message. Each processor accepts messages of this length.
	maxMessageBytes = 1 << 10

	// maxWaitsFor limits Notice.WaitsFor, so that it leaves room for debts in each part.
	maxWaitsFor = 100

	// maxBytes limits each number of bytes in a record, so that the sum of three fits an int of 32 bits.
	maxBytes = 1 << 29
)

var le = binary.LittleEndian

// Messages returns the control messages of the report, which are none if it is empty.
func (r *Report) Messages() [][]byte {
	var m messages
	for i := range r.Notices {
		m.addNotice(&r.Notices[i])
	}
	for _, w := range r.Waits {
		b := m.begin(recordWait, waitBytes)
		*b = appendBool(appendID(*b, w.Reader), w.Lasts)
	}
	if r.SendQueue > 0 {
		b := m.begin(recordSendQueue, 1+4)
		*b = appendBytes(*b, r.SendQueue)
	}
	return m
}

type messages [][]byte

// begin starts a record of a size, and returns the message that has room for its rest.
func (m *messages) begin(record byte, size int) *[]byte {
	if len(*m) == 0 || len((*m)[len(*m)-1])+size > maxMessageBytes {
		*m = append(*m, []byte{ControlReport})
	}
	b := &(*m)[len(*m)-1]
	*b = append(*b, record)
	return b
}

// addNotice adds a notice in as many parts as it needs.
func (m *messages) addNotice(n *Notice) {
	part := *n
	part.First = 0
	part.WaitsFor = n.WaitsFor[:min(len(n.WaitsFor), maxWaitsFor)]
	fixed := noticeBytes + len(part.WaitsFor)*idBytes
	most := (maxMessageBytes - 1 - fixed) / debtBytes
	for rest := n.Debts; ; part.First = part.Last + 1 {
		part.Debts = rest[:min(len(rest), most)]
		rest = rest[len(part.Debts):]
		part.Last = math.MaxUint32
		if len(rest) > 0 {
			part.Last = rest[0].Member - 1
		}
		b := m.begin(recordNotice, fixed+len(part.Debts)*debtBytes)
		*b = part.appendTo(*b)
		if len(rest) == 0 {
			return
		}
	}
}

func (n *Notice) appendTo(b []byte) []byte {
	b = appendBool(le.AppendUint16(b, n.Handle), n.AllGroups)
	b = appendBytes(b, n.Window)
	b = le.AppendUint32(b, uint32(n.First))
	b = le.AppendUint32(b, uint32(n.Last))
	b = append(b, byte(len(n.Debts)), byte(len(n.WaitsFor)))
	for _, d := range n.Debts {
		b = le.AppendUint32(b, uint32(d.Member))
		b = appendBytes(b, d.Bytes)
		b = le.AppendUint64(b, d.Through)
	}
	for _, id := range n.WaitsFor {
		b = appendID(b, id)
	}
	return b
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendBytes(b []byte, n int) []byte { return le.AppendUint32(b, uint32(min(n, maxBytes))) }

func appendID(b []byte, id ID) []byte {
	return le.AppendUint16(le.AppendUint32(b, uint32(id.Processor)), id.Handle)
}

// Parse decodes one result of Messages, which may have come from the network. It reports whether that is well-formed.
func (r *Report) Parse(b []byte) (ok bool) {
	*r = Report{}
	if len(b) == 0 || len(b) > maxMessageBytes || b[0] != ControlReport {
		return false
	}
	for b = b[1:]; len(b) > 0; {
		size := recordSize(b)
		if size > len(b) {
			return false
		}
		switch b[0] {
		case recordNotice:
			r.Notices = append(r.Notices, parseNotice(b))
		case recordWait:
			r.Waits = append(r.Waits, Wait{Reader: parseID(b[1:]), Lasts: b[1+idBytes] != 0})
		case recordSendQueue:
			r.SendQueue = parseBytes(b[1:])
		}
		b = b[size:]
	}
	return true
}

// recordSize returns the size of the record that begins b. That exceeds len(b) if the record is cut off, or unknown.
func recordSize(b []byte) int {
	switch {
	case b[0] == recordNotice && len(b) >= noticeBytes:
		return noticeBytes + int(b[16])*debtBytes + int(b[17])*idBytes
	case b[0] == recordWait:
		return waitBytes
	case b[0] == recordSendQueue:
		return 1 + 4
	}
	return math.MaxInt
}

// parseNotice decodes the record that begins b, which is complete.
func parseNotice(b []byte) Notice {
	n := Notice{
		Handle: le.Uint16(b[1:]), AllGroups: b[3] != 0, Window: parseBytes(b[4:]),
		First: wire.ProcessorID(le.Uint32(b[8:])), Last: wire.ProcessorID(le.Uint32(b[12:])),
	}
	debts, waits := b[16], b[17]
	b = b[noticeBytes:]
	for range debts {
		n.Debts = append(n.Debts, Debt{Member: wire.ProcessorID(le.Uint32(b)), Bytes: parseBytes(b[4:]), Through: le.Uint64(b[8:])})
		b = b[debtBytes:]
	}
	for range waits {
		n.WaitsFor = append(n.WaitsFor, parseID(b))
		b = b[idBytes:]
	}
	return n
}

func parseBytes(b []byte) int { return int(min(le.Uint32(b), maxBytes)) }

func parseID(b []byte) ID { return ID{wire.ProcessorID(le.Uint32(b)), le.Uint16(b[4:])} }
