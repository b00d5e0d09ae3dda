package console

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"stampede/evs"
	"stampede/internal/text/printable"
)

// Formatter formats a stream of events, one on each line. Most messages have the groups and the time of the one before, so it
// keeps their texts. Such a message needs no allocation if its payload is plain ASCII. The zero value is ready for use.
type Formatter struct {
	groups     []evs.Group // groups of the last message
	groupsText string      // their names, separated by commas
	groupsJSON []byte      // the same as JSON strings
	time       time.Time   // time of the last message
	timeJSON   []byte
}

func (f *Formatter) setGroups(groups []evs.Group) {
	if slices.Equal(groups, f.groups) {
		return
	}
	f.groups = append(f.groups[:0], groups...)
	f.groupsJSON = f.groupsJSON[:0]
	names := make([]string, len(groups))
	for i, g := range groups {
		name := g.String()
		names[i] = printable.Line(name)
		if i > 0 {
			f.groupsJSON = append(f.groupsJSON, ',')
		}
		f.groupsJSON = appendString(f.groupsJSON, []byte(name))
	}
	f.groupsText = strings.Join(names, ",")
}

// AppendShort appends a message as a line with its sender, number, groups and text.
func (f *Formatter) AppendShort(b []byte, e *evs.Event) []byte {
	f.setGroups(e.Groups())
	b = strconv.AppendUint(b, uint64(e.Sender), 10)
	b = strconv.AppendUint(append(b, '#'), e.Number, 10)
	b = append(append(b, ' '), f.groupsText...)
	b = printable.AppendLine(append(b, ": "...), e.Payload)
	return append(b, '\n')
}

// AppendJSON appends the Record of an event as a line. It writes a message itself, because package json is ten times slower.
func (f *Formatter) AppendJSON(b []byte, e *evs.Event, now time.Time) []byte {
	if e.Kind != evs.Deliver {
		return append(appendEncoded(b, RecordOf(e, now)), '\n')
	}
	f.setGroups(e.Groups())
	if f.timeJSON == nil || !now.Equal(f.time) {
		f.time = now
		f.timeJSON = now.AppendFormat(f.timeJSON[:0], time.RFC3339Nano)
	}
	b = append(append(b, `{"event":"message","time":"`...), f.timeJSON...)
	b = strconv.AppendUint(append(b, `","sender":`...), uint64(e.Sender), 10)
	b = strconv.AppendUint(append(b, `,"incarnation":`...), e.Incarnation, 10)
	b = strconv.AppendUint(append(b, `,"number":`...), e.Number, 10)
	b = strconv.AppendUint(append(b, `,"origin":`...), uint64(e.SenderHandle), 10)
	b = append(append(b, `,"guarantee":"`...), e.Guarantee.String()...)
	b = append(append(b, `","groups":[`...), f.groupsJSON...)
	if utf8.Valid(e.Payload) {
		b = appendString(append(b, `],"text":`...), e.Payload)
	} else {
		b = append(base64.StdEncoding.AppendEncode(append(b, `],"base64":"`...), e.Payload), '"')
	}
	return append(b, "}\n"...)
}

// appendString appends valid UTF-8 as a JSON string. It leaves all but printable ASCII to package json.
func appendString(b, text []byte) []byte {
	if printable.ASCIIPrefix(text) < len(text) {
		return appendEncoded(b, string(text))
	}
	b = append(b, '"')
	if bytes.IndexByte(text, '"') < 0 && bytes.IndexByte(text, '\\') < 0 {
		return append(append(b, text...), '"')
	}
	for _, c := range text {
		if c == '"' || c == '\\' {
			b = append(b, '\\')
		}
		b = append(b, c)
	}
	return append(b, '"')
}

// appendEncoded appends a string or a Record as JSON, which cannot fail.
func appendEncoded(b []byte, v any) []byte {
	out := bytes.NewBuffer(b)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	encoder.Encode(v)
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}
