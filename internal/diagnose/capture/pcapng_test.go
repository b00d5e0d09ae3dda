package capture

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gopacket/gopacket/pcapgo"

	"stampede/internal/testkit/testenv"
)

// sampleSection returns the sample as a section of a pcapng file.
func sampleSection(t *testing.T, order binary.ByteOrder, major, minor uint16) (section []byte) {
	block := func(kind uint32, fields ...any) {
		var body []byte
		for _, f := range fields {
			body, _ = binary.Append(body, order, f)
		}
		body = append(body, make([]byte, -len(body)&3)...)
		length := uint32(12 + len(body))
		for _, f := range []any{kind, length, body, length} {
			section, _ = binary.Append(section, order, f)
		}
	}
	source, err := pcapgo.NewReader(bytes.NewReader(readSample(t)))
	testenv.Must(t, err)
	block(0x0a0d0d0a, uint32(0x1a2b3c4d), major, minor, int64(-1))
	block(1, uint16(source.LinkType()), uint16(0), uint32(0))
	for {
		data, _, err := source.ReadPacketData()
		if err != nil {
			return section
		}
		block(6, [3]uint32{}, uint32(len(data)), uint32(len(data)), data)
	}
}

func TestSectionsOfPcapngAreReadOrReported(t *testing.T) {
	usual := sampleSection(t, binary.LittleEndian, 1, 0)
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		later := sampleSection(t, order, 1, 2)
		if all, problems, _ := readAll(t, slices.Concat(later, usual, later)); len(all) != 3*inSample || problems != nil {
			t.Errorf("version 1.2, %v: %d datagrams, %v", order, len(all), problems)
		}
		unknown := sampleSection(t, order, 2, 0)
		for before, file := range [][]byte{unknown, slices.Concat(usual, unknown, usual)} {
			all, problems, _ := readAll(t, file)
			if len(all) != before*inSample || !strings.Contains(fmt.Sprint(problems), "Version") {
				t.Errorf("version 2.0 after %d sections, %v: %d datagrams, %v", before, order, len(all), problems)
			}
		}
	}
}
