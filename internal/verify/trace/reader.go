package trace

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"unicode/utf8"
)

// MaxLine is the maximum length of a line in bytes, without its newline. The
// largest event, a message to 1,024 groups, is much shorter.
const MaxLine = 1 << 20

// Error reports a line that is not a valid event.
type Error struct {
	File   string
	Line   int // number of the invalid line in the trace file, from 1
	Column int // position of the error in the line, in bytes from 1; 0 = the whole line
	Reason string
}

func (e *Error) Error() string {
	if e.Column == 0 {
		return fmt.Sprintf("%s:%d: %s", e.File, e.Line, e.Reason)
	}
	return fmt.Sprintf("%s:%d:%d: %s", e.File, e.Line, e.Column, e.Reason)
}

// Reader reads events one by one. It holds one line in memory, however long the
// trace is.
type Reader struct {
	name    string
	lines   *bufio.Scanner
	line    int
	newline bool // whether the line that was last read ends with a newline
	torn    bool
	err     error // error of the last call of Next, which all later calls repeat; nil if it succeeded
	parser  parser
}

// NewReader returns a Reader for r. Errors and events give name as their file.
func NewReader(r io.Reader, name string) *Reader {
	reader := &Reader{name: name, lines: bufio.NewScanner(r), parser: parser{names: map[string]string{}}}
	reader.lines.Buffer(make([]byte, bufferBytes), MaxLine+1)
	reader.lines.Split(reader.splitLine)
	return reader
}

// splitLine is a bufio.SplitFunc. Unlike bufio.ScanLines it notes whether the
// line is complete.
func (r *Reader) splitLine(data []byte, atEOF bool) (advance int, token []byte, err error) {
	i := bytes.IndexByte(data, '\n')
	if r.newline = i >= 0; r.newline {
		return i + 1, data[:i], nil
	}
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}

// Torn reports, after Next has returned io.EOF, whether the trace ends with an
// incomplete line, which was skipped.
func (r *Reader) Torn() bool { return r.torn }

// Next reads the next event into e and reuses the slices of e. It returns io.EOF
// at the end of the trace and an *Error for an invalid line. After an error all
// further calls return the same error.
func (r *Reader) Next(e *Event) error {
	if r.err == nil {
		r.err = r.next(e)
	}
	return r.err
}

func (r *Reader) next(e *Event) error {
	var line []byte
	for len(bytes.TrimSpace(line)) == 0 {
		found := r.lines.Scan()
		r.line++
		switch err := r.lines.Err(); {
		case errors.Is(err, bufio.ErrTooLong):
			return &Error{r.name, r.line, 0, fmt.Sprintf("the line is longer than %d bytes", MaxLine)}
		case err != nil:
			return fmt.Errorf("%s: %w", r.name, err)
		case !found:
			return io.EOF
		}
		line = r.lines.Bytes()
	}
	err := r.parser.parse(line, e)
	switch {
	case err == nil:
		e.File, e.Line = r.name, r.line
		return nil
	case err == errTorn && !r.newline:
		r.torn = true
		return io.EOF
	case r.parser.err != nil:
		return &Error{r.name, r.line, len(r.parser.line) - len(r.parser.rest) + 1, err.Error()}
	}
	return &Error{r.name, r.line, 0, err.Error()}
}

// parser parses one line. It is written by hand because it must keep up with
// traces of millions of events: it needs a quarter of the time of encoding/json
// and does not allocate.
//
// Each method consumes a part of rest. The first error is kept in err, with rest
// at its position; after it all methods do nothing.
type parser struct {
	line, rest []byte
	err        error
	names      map[string]string // cache of decoded names, by their JSON text, so that each name is allocated once
}

var errTorn = errors.New("the line ends too early")

// kinds is a set of kinds of events.
type kinds uint8

const (
	every      kinds = 1<<Start | 1<<Send | 1<<Deliver | 1<<Change | 1<<Members | 1<<Leave
	messages   kinds = 1<<Send | 1<<Deliver
	deliveries kinds = 1 << Deliver
	changes    kinds = 1 << Change
	programs   kinds = 1 << Members
)

// fields lists the fields of a line, the events that must have them, and the
// events that can have them.
var fields = [...]struct {
	name               string
	required, optional kinds
	parse              func(*parser, *Event)
}{
	{"t", every, 0, func(p *parser, e *Event) { e.Time = p.signed() }},
	{"proc", every, 0, func(p *parser, e *Event) { e.Who.ID = p.id() }},
	{"inc", every, 0, func(p *parser, e *Event) { e.Who.Incarnation = p.number(math.MaxUint64) }},
	{"ev", every, 0, func(p *parser, e *Event) { e.Kind = Kind(p.oneOf(kindNames[:])) }},
	{"msg", messages, 0, func(p *parser, e *Event) { e.Message = p.message() }},
	{"guarantee", messages, 0, func(p *parser, e *Event) { e.Guarantee = Guarantee(p.oneOf(guaranteeNames[:])) }},
	{"groups", 0, messages, func(p *parser, e *Event) { e.Groups = list(p, e.Groups, (*parser).name) }},
	{"config", deliveries | changes, 0, func(p *parser, e *Event) { e.Config = p.config() }},
	{"kind", changes, 0, func(p *parser, e *Event) { e.View = View(p.oneOf(viewNames[:])) }},
	{"from", 0, changes, func(p *parser, e *Event) { e.From = p.config() }},
	{"members", changes, 0, func(p *parser, e *Event) { e.Members = list(p, e.Members, (*parser).id) }},
	{"left", 0, changes, func(p *parser, e *Event) { e.Left = list(p, e.Left, (*parser).id) }},
	{"joined", 0, changes, func(p *parser, e *Event) { e.Joined = list(p, e.Joined, (*parser).id) }},
	{"group", programs, 0, func(p *parser, e *Event) { e.Group = p.name() }},
	{"programs", programs, 0, func(p *parser, e *Event) { e.Programs = list(p, e.Programs, (*parser).name) }},
	{"reason", programs, 0, func(p *parser, e *Event) { e.Reason = p.name() }},
}

// parse parses line, which has no newline, into e.
func (p *parser) parse(line []byte, e *Event) error {
	*e = Event{Groups: e.Groups[:0], Members: e.Members[:0], Left: e.Left[:0], Joined: e.Joined[:0], Programs: e.Programs[:0]}
	p.line, p.rest, p.err = line, line, nil
	seen := 0 // bit i: fields[i]
	p.expect('{')
	for more := !p.accept('}'); more && p.err == nil; more = p.another('}') {
		seen |= p.field(e, seen)
	}
	if p.skipSpace(); len(p.rest) > 0 {
		p.fail("text follows after the event")
	}
	if p.err != nil {
		return p.err
	}
	if e.Kind == 0 {
		return errors.New(`the field "ev" is missing`)
	}
	for i := range fields {
		f, has := &fields[i], seen>>i&1 != 0
		if !has && f.required>>e.Kind&1 != 0 {
			return fmt.Errorf("the field %q is missing in a %s event", f.name, e.Kind)
		}
		if has && (f.required|f.optional)>>e.Kind&1 == 0 {
			return fmt.Errorf("a %s event has no field %q", e.Kind, f.name)
		}
	}
	return e.Check()
}

// field parses one field and returns its bit.
func (p *parser) field(e *Event, seen int) int {
	name := p.text()
	p.expect(':')
	p.skipSpace()
	for i := range fields {
		if fields[i].name == string(name) {
			fields[i].parse(p, e)
			if seen>>i&1 != 0 {
				p.fail("the field %q appears twice", name)
			}
			return 1 << i
		}
	}
	p.fail("unknown field %q", name)
	return 0
}

func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

func (p *parser) skipSpace() {
	for len(p.rest) > 0 && (p.rest[0] == ' ' || p.rest[0] == '\t' || p.rest[0] == '\r') {
		p.rest = p.rest[1:]
	}
}

// accept skips space, and consumes c if it is next.
func (p *parser) accept(c byte) bool {
	p.skipSpace()
	if p.err != nil || len(p.rest) == 0 || p.rest[0] != c {
		return false
	}
	p.rest = p.rest[1:]
	return true
}

// expect skips space and consumes c.
func (p *parser) expect(c byte) {
	p.skipSpace()
	p.exactly(c)
}

// exactly consumes c, which must follow without space.
func (p *parser) exactly(c byte) {
	switch {
	case p.err != nil:
	case len(p.rest) == 0:
		p.err = errTorn
	case p.rest[0] != c:
		p.fail("expected %q, found %q", c, p.rest[0])
	default:
		p.rest = p.rest[1:]
	}
}

// another consumes the comma before the next element and returns true, or
// consumes the end of the list.
func (p *parser) another(end byte) bool {
	if p.accept(',') {
		return true
	}
	p.expect(end)
	return false
}

func list[T any](p *parser, dst []T, element func(*parser) T) []T {
	p.expect('[')
	for more := !p.accept(']'); more && p.err == nil; more = p.another(']') {
		dst = append(dst, element(p))
	}
	return dst
}

// text parses a string and returns what is between its quotes, with escapes as
// they are written.
func (p *parser) text() []byte {
	p.expect('"')
	if p.err != nil {
		return nil
	}
	for i := 0; i < len(p.rest); i++ {
		switch p.rest[i] {
		case '"':
			text := p.rest[:i]
			p.rest = p.rest[i+1:]
			return text
		case '\\':
			i++
		}
	}
	p.rest, p.err = nil, errTorn
	return nil
}

// oneOf parses a string that must be one of names, and returns its index.
func (p *parser) oneOf(names []string) int {
	text := p.text()
	for i, name := range names {
		if name != "" && string(text) == name {
			return i
		}
	}
	p.fail("unknown value %q", text)
	return 0
}

// number parses a decimal number without sign and leading zeros.
func (p *parser) number(limit uint64) (n uint64) {
	i := 0
	for ; i < len(p.rest) && '0' <= p.rest[i] && p.rest[i] <= '9'; i++ {
		digit := uint64(p.rest[i] - '0')
		if n > (limit-digit)/10 {
			p.fail("the number is greater than %d", limit)
			return 0
		}
		n = 10*n + digit
	}
	switch {
	case p.err != nil:
		return 0
	case len(p.rest) == 0:
		p.err = errTorn
	case i == 0 || i > 1 && p.rest[0] == '0':
		p.fail("expected a decimal number")
	default:
		p.rest = p.rest[i:]
	}
	return n
}

func (p *parser) signed() int64 {
	if p.accept('-') {
		return -int64(p.number(math.MaxInt64))
	}
	return int64(p.number(math.MaxInt64))
}

func (p *parser) id() uint32 {
	p.skipSpace()
	return uint32(p.number(math.MaxUint32))
}

// message parses "proc.inc.number".
func (p *parser) message() (m Message) {
	p.expect('"')
	m.Sender.ID = uint32(p.number(math.MaxUint32))
	p.exactly('.')
	m.Sender.Incarnation = p.number(math.MaxUint64)
	p.exactly('.')
	m.Number = p.number(math.MaxUint64)
	p.exactly('"')
	return m
}

// config parses "epoch.rep".
func (p *parser) config() (c Config) {
	p.expect('"')
	c.Epoch = p.number(math.MaxUint64)
	p.exactly('.')
	c.Rep = uint32(p.number(math.MaxUint32))
	p.exactly('"')
	return c
}

// The cache of names is bounded, because a trace can hold anything.
const (
	maxNames     = 1 << 12
	maxNameBytes = 64 // length of the longest name that is cached; GroupName returns no longer names
)

func (p *parser) name() string {
	text := p.text()
	if name, ok := p.names[string(text)]; ok || p.err != nil {
		return name
	}
	var name string
	if !utf8.Valid(text) || json.Unmarshal([]byte(`"`+string(text)+`"`), &name) != nil {
		p.fail("%q is not a valid JSON string", text)
		return ""
	}
	if len(p.names) < maxNames && len(text) <= maxNameBytes {
		p.names[string(text)] = name
	}
	return name
}
