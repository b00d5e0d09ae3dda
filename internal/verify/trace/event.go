package trace

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Kind is the type of an event.
type Kind uint8

const (
	Start Kind = iota + 1
	Send
	Deliver
	Change  // the processor enters a configuration; written as "config" in the trace
	Members // the members of a group have changed; written as "group" in the trace
	Leave
)

var kindNames = [...]string{Start: "start", Send: "send", Deliver: "deliver", Change: "config", Members: "group", Leave: "leave"}

func (k Kind) String() string { return name(kindNames[:], int(k)) }

// Guarantee is the delivery guarantee that a message was sent with. The values
// are those of the wire format.
type Guarantee uint8

const (
	Unordered Guarantee = iota
	FIFO
	Agreed
	Safe
)

var guaranteeNames = [...]string{Unordered: "unordered", FIFO: "fifo", Agreed: "agreed", Safe: "safe"}

func (g Guarantee) String() string { return name(guaranteeNames[:], int(g)) }

// View is the kind of configuration that a Change event announces.
type View uint8

const (
	Regular View = iota + 1
	Transitional
)

var viewNames = [...]string{Regular: "regular", Transitional: "transitional"}

func (v View) String() string { return name(viewNames[:], int(v)) }

func name(names []string, i int) string {
	if i < len(names) && names[i] != "" {
		return names[i]
	}
	return fmt.Sprint("?", i)
}

// Processor identifies one life of a processor.
type Processor struct {
	ID          uint32 // id of the processor; never 0
	Incarnation uint64
}

func (p Processor) String() string { return fmt.Sprint(p.ID, ".", p.Incarnation) }

// Message identifies a message by its sender and the number that the sender gave it.
type Message struct {
	Sender Processor
	Number uint64
}

func (m Message) String() string { return fmt.Sprint(m.Sender, ".", m.Number) }

// Config identifies a regular configuration. The zero Config means none.
type Config struct {
	Epoch uint64
	Rep   uint32 // id of the representative, the processor that formed the configuration; 0 only if there is no configuration
}

func (c Config) String() string { return fmt.Sprint(c.Epoch, ".", c.Rep) }

// Event is one line of a trace. Time, Who and Kind are set in every event;
// docs/lab.md lists the other fields of each kind.
type Event struct {
	Time int64 // time of the event in ns, on any clock
	Who  Processor
	Kind Kind

	Message   Message
	Guarantee Guarantee
	Groups    []string

	View    View
	Config  Config
	From    Config
	Members []uint32
	Left    []uint32
	Joined  []uint32

	Group    string
	Programs []string
	Reason   string

	// File and Line tell where a Reader found the event. They are not written.
	File string
	Line int // line number of the event in its trace file, from 1; 0 if the event was not read from a file
}

// Check reports whether the event is complete and possible by itself. A Reader
// returns only events that pass this check.
func (e *Event) Check() error {
	if e.Who.ID == 0 {
		return errors.New("processor id 0 is not valid")
	}
	switch e.Kind {
	case Start, Leave:
		return nil
	case Send:
		if e.Message.Sender != e.Who {
			return fmt.Errorf("sends message %v, which names another sender", e.Message)
		}
		return e.checkMessage()
	case Deliver:
		if e.Config.Rep == 0 {
			return errors.New("delivers in a configuration with representative 0")
		}
		return e.checkMessage()
	case Change:
		return e.checkChange()
	case Members:
		if e.Group == "" {
			return errors.New("the members of a group have changed, but the group has no name")
		}
		return nil
	}
	return fmt.Errorf("unknown kind of event: %v", e.Kind)
}

func (e *Event) checkMessage() error {
	switch {
	case e.Message.Sender.ID == 0:
		return fmt.Errorf("message %v: processor id 0 is not valid", e.Message)
	case e.Guarantee > Safe:
		return fmt.Errorf("message %v: unknown guarantee %v", e.Message, e.Guarantee)
	}
	return nil
}

func (e *Event) checkChange() error {
	switch {
	case e.View != Regular && e.View != Transitional:
		return fmt.Errorf("configuration %v is neither regular nor transitional", e.Config)
	case e.Config.Rep == 0:
		return errors.New("enters a configuration with representative 0")
	case e.View == Transitional && e.From.Rep == 0:
		return errors.New(`a transitional configuration needs a "from"`)
	case len(e.Members) == 0:
		return fmt.Errorf("configuration %v has no members", e.Config)
	}
	for _, ids := range [...][]uint32{e.Members, e.Left, e.Joined} {
		if slices.Contains(ids, 0) {
			return fmt.Errorf("configuration %v: processor id 0 is not valid", e.Config)
		}
	}
	return nil
}

// GroupName returns the name of a group in a trace: its text without the
// zero bytes at the end if that is printable ASCII and not empty, and 64
// hexadecimal digits otherwise. Different keys have different names.
func GroupName(key [32]byte) string {
	text := strings.TrimRight(string(key[:]), "\x00")
	if text == "" || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		return hex.EncodeToString(key[:])
	}
	return text
}

// AppendTo appends the event to dst as one line that ends with a newline. It
// does not allocate if dst has room.
func (e *Event) AppendTo(dst []byte) []byte {
	dst = appendNumber(dst, `{"t":`, e.Time)
	dst = appendNumber(dst, `,"proc":`, e.Who.ID)
	dst = appendNumber(dst, `,"inc":`, e.Who.Incarnation)
	dst = appendText(dst, `,"ev":"`, e.Kind.String())
	switch e.Kind {
	case Send, Deliver:
		dst = appendNumber(dst, `,"msg":"`, e.Message.Sender.ID)
		dst = appendNumber(dst, `.`, e.Message.Sender.Incarnation)
		dst = appendNumber(dst, `.`, e.Message.Number)
		dst = appendText(dst, `","guarantee":"`, e.Guarantee.String())
		dst = appendNames(append(dst, `,"groups":`...), e.Groups)
		if e.Kind == Deliver {
			dst = appendConfig(dst, `,"config":"`, e.Config)
		}
	case Change:
		dst = appendText(dst, `,"kind":"`, e.View.String())
		dst = appendConfig(dst, `,"config":"`, e.Config)
		if e.From != (Config{}) {
			dst = appendConfig(dst, `,"from":"`, e.From)
		}
		dst = appendIDs(dst, `,"members":[`, e.Members)
		dst = appendIDs(dst, `,"left":[`, e.Left)
		dst = appendIDs(dst, `,"joined":[`, e.Joined)
	case Members:
		dst = appendName(append(dst, `,"group":`...), e.Group)
		dst = appendNames(append(dst, `,"programs":`...), e.Programs)
		dst = appendName(append(dst, `,"reason":`...), e.Reason)
	}
	return append(dst, '}', '\n')
}

func appendNumber[T int64 | uint64 | uint32](dst []byte, before string, n T) []byte {
	dst = append(dst, before...)
	if n < 0 {
		return strconv.AppendInt(dst, int64(n), 10)
	}
	return strconv.AppendUint(dst, uint64(n), 10)
}

func appendText(dst []byte, before, text string) []byte {
	dst = append(dst, before...)
	dst = append(dst, text...)
	return append(dst, '"')
}

func appendConfig(dst []byte, before string, c Config) []byte {
	return append(appendNumber(appendNumber(dst, before, c.Epoch), ".", c.Rep), '"')
}

func appendIDs(dst []byte, before string, ids []uint32) []byte {
	for _, id := range ids {
		dst = appendNumber(dst, before, id)
		before = ","
	}
	if len(ids) == 0 {
		dst = append(dst, before...)
	}
	return append(dst, ']')
}

func appendNames(dst []byte, names []string) []byte {
	dst = append(dst, '[')
	for i, name := range names {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendName(dst, name)
	}
	return append(dst, ']')
}

// appendName appends a name as a JSON string. Names that GroupName makes rarely need
// escapes, and only those allocate.
func appendName(dst []byte, name string) []byte {
	for i := range len(name) {
		if c := name[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			quoted, _ := json.Marshal(name) // a string always has a JSON form
			return append(dst, quoted...)
		}
	}
	return appendText(dst, `"`, name)
}
