package main

import (
	"encoding/binary"
	"math"
	"os"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestDumpTellsUnknownFormatsFromWrongFiles(t *testing.T) {
	damaged, err := os.ReadFile("../../wire/wireshark/sample.pcap")
	testenv.Must(t, err)
	clear(damaged[:4096])
	for _, c := range []struct {
		content string
		status  int
		notice  string
	}{
		{string(damaged), 1, "a damaged capture"},
		{"\x89PNG\r\n\x1a\n", 1, "is no capture"},
		{"\x01\x02\x03", 0, "the format is unknown"},
	} {
		o := run(t, "dump", testenv.TempFile(t, "input", []byte(c.content)))
		if o.status != c.status || !strings.Contains(o.stderr, c.notice) {
			t.Errorf("status %d and %q, want %d and %q", o.status, o.stderr, c.status, c.notice)
		}
	}
}

// pcapngWithUnit returns a capture of two interfaces. The first counts microseconds. The second has the given
// option if_tsresol, and two copies of a datagram at a time of ticks.
func pcapngWithUnit(t *testing.T, resolution byte, ticks uint64) []byte {
	sample, err := os.ReadFile(sampleCapture)
	testenv.Must(t, err)
	le := binary.LittleEndian
	linkType, size := le.Uint32(sample[20:]), le.Uint32(sample[32:])
	var file []byte
	addBlock := func(kind uint32, data []byte, fields ...uint32) {
		body, _ := binary.Append(nil, le, fields)
		body = append(body, data...)
		body = append(body, make([]byte, -len(body)&3)...)
		length := uint32(len(body) + 12)
		file = le.AppendUint32(le.AppendUint32(file, kind), length)
		file = le.AppendUint32(append(file, body...), length)
	}
	const section, description, packet, optionResolution = 0x0a0d0d0a, 1, 6, 1<<16 | 9
	addBlock(section, nil, 0x1a2b3c4d, 1, math.MaxUint32, math.MaxUint32)
	addBlock(description, nil, linkType, 0)
	addBlock(description, nil, linkType, 0, optionResolution, uint32(resolution), 0)
	for range 2 {
		addBlock(packet, sample[40:40+size], 1, uint32(ticks>>32), uint32(ticks), size, size)
	}
	return file
}

func TestDumpShowsExactTimesWithEachUnit(t *testing.T) {
	const powerOfTwo = 0x80
	for _, c := range []struct {
		resolution byte
		perSecond  uint64
	}{{3, 1e3}, {9, 1e9}, {12, 1e12}, {powerOfTwo | 9, 1 << 9}, {powerOfTwo | 10, 1 << 10}, {powerOfTwo | 29, 1 << 29}, {powerOfTwo | 32, 1 << 32}} {
		o := run(t, "dump", "--json", testenv.TempFile(t, "in", pcapngWithUnit(t, c.resolution, c.perSecond/8*7)))
		if o.status != 0 || !strings.Contains(o.stdout, `:00.875Z"`) || o.stderr != "" {
			t.Errorf("%d ticks per second: %+v", c.perSecond, o)
		}
	}
}
