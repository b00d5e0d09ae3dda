// Package layout describes the format of datagrams as data: the name, type, place and meaning of
// each field. Package wire decodes datagrams for the protocol, quickly and into Go types. This
// package is for tools that must know every byte: it prints them, changes one at a time, or
// explains the format to programs in other languages.
// Only the names that the manual and the examples show, and those that they need, stay compatible (docs/compatibility.md).
//
// The format is a text, Format, which section 18 of docs/protocol.md explains.
package layout

import (
	_ "embed" // for Format
	"fmt"
	"strings"
	"sync"
)

// Format lists the records of the format and their fields, in the order in which they are
// encoded. A record begins with a line that has its name. Each of its fields has a line with a
// name, a type and a comment:
//
//	share
//	  member            u32      not 0, ascending
//
// The types are
//
//	u8 u16 u32 u64 i64   numbers, little-endian
//	x8 x32 x64           the same, shown in hexadecimal digits
//	leb128               a number in as many bytes as it needs (unsigned LEB128)
//	byte16 byte32        so many bytes
//	bytes                the rest of the frame or body
//	ip                   as many bytes as the field before it says: 4, 16 or 0
//	share                a record
//	share*share_count    as many records as that field says
//	share*               records up to the end of the frame or body
//
// A field with the name 0 is reserved, and 0. A line that begins with # is a comment.
//
//go:embed format.txt
var Format string

// field is a line of Format.
type field struct {
	name, typ, about string
	list             bool
	isRecord         bool   // whether typ names a record
	numberBytes      int    // size of the field if typ is one of numbers, otherwise 0
	count            string // name of the field that gives the number of records in the list; "" = the list extends to the end of the frame or body
}

// records returns the fields of each record.
var records = sync.OnceValue(func() map[string][]field { return parse(Format) })

func parse(format string) map[string][]field {
	all := map[string][]field{}
	record := ""
	for line := range strings.Lines(format) {
		words := strings.Fields(line)
		switch {
		case len(words) == 0 || line[0] == '#':
		case line[0] != ' ':
			record = words[0]
		default:
			f := field{name: words[0], about: strings.Join(words[2:], " ")}
			f.typ, f.count, f.list = strings.Cut(words[1], "*")
			all[record] = append(all[record], f)
		}
	}
	for record, fields := range all {
		for i := range fields {
			f := &fields[i]
			f.isRecord = all[f.typ] != nil
			f.numberBytes = numbers[f.typ]
			if f.numberBytes == 0 && !f.isRecord && !others[f.typ] {
				panic(fmt.Sprintf("layout: %s.%s has the unknown type %q", record, f.name, f.typ))
			}
		}
	}
	return all
}

// numbers has the size in bytes of each type of number.
var numbers = map[string]int{"u8": 1, "u16": 2, "u32": 4, "u64": 8, "i64": 8, "x8": 1, "x32": 4, "x64": 8}

var others = map[string]bool{"leb128": true, "byte16": true, "byte32": true, "bytes": true, "ip": true}
