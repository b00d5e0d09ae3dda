package capture

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"
	"github.com/klauspost/compress/zstd"

	"stampede/internal/testkit/testenv"
)

func gzipped(t *testing.T, content []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write(content)
	testenv.Must(t, errors.Join(err, w.Close()))
	return b.Bytes()
}

// A file in another format gives one error, which names the format.
func TestOtherFormats(t *testing.T) {
	var tarred, zipped bytes.Buffer
	testenv.Must(t, tar.NewWriter(&tarred).WriteHeader(&tar.Header{Name: "a.pcap"}))
	z := zip.NewWriter(&zipped)
	_, err := z.Create("a.pcap")
	testenv.Must(t, errors.Join(err, z.Close()))
	for want, file := range map[string][]byte{
		"with xz":     []byte("\xfd7zXZ\x00\x00\x04\xe6\xd6\n\xb4\x46"),
		"with bzip2":  []byte("BZh91AY&SY\x01\n\x02"),
		"with lz4":    []byte("\x04\x22\x4d\x18\x64\x40\xa7"),
		"zip archive": zipped.Bytes(),
		"tar archive": gzipped(t, tarred.Bytes()),
		"twice":       gzipped(t, gzipped(t, readSample(t))),
		"of snoop":    []byte("snoop\x00\x00\x00\x00\x00\x00\x02"),
		"binary data": []byte("\x7fELF\x02\x01\x01\x00\n\x03\n\x04\n"),
		"window":      []byte("\x28\xb5\x2f\xfd\x00\x88\x01\x00\x00"), // 128 MiB
	} {
		if all, problems, _ := readAll(t, file); len(all) > 0 || len(problems) != 1 || !strings.Contains(problems[0].Error(), want) {
			t.Errorf("%s: %d datagrams, %v", want, len(all), problems)
		}
	}
}

func TestExpansionIsLimited(t *testing.T) {
	var header, packet bytes.Buffer
	const size = 1 << 18
	testenv.Must(t, pcapgo.NewWriter(&header).WriteFileHeader(size, layers.LinkTypeEthernet))
	testenv.Must(t, pcapgo.NewWriter(&packet).WritePacket(gopacket.CaptureInfo{CaptureLength: size, Length: size}, make([]byte, size)))
	z, err := zstd.NewWriter(nil)
	testenv.Must(t, err)
	for name, parts := range map[string][2][]byte{
		"pcap": {header.Bytes(), packet.Bytes()},
		"text": {nil, []byte(strings.Repeat("#"+strings.Repeat("x", 1022)+"\n", size/1024))},
	} {
		for total, refused := range map[int]bool{freeExpansion / 8: false, 16 * freeExpansion: true} {
			file := append(z.EncodeAll(parts[0], nil), bytes.Repeat(z.EncodeAll(parts[1], nil), total/size)...)
			_, problems, _ := readAll(t, file)
			if text := fmt.Sprint(problems); strings.Contains(text, "limit of 64 MiB") != refused || strings.Contains(text, "hexadecimal") {
				t.Errorf("%s of %d bytes: %v", name, total, problems)
			}
		}
	}
}

// The lengths in a file cannot make the reader allocate much memory.
func TestHugePacket(t *testing.T) {
	const huge = "\x00\x00\x00\x07" // 112 MiB; package pcapgo itself refuses more than 128
	var old, next bytes.Buffer
	testenv.Must(t, pcapgo.NewWriter(&old).WriteFileHeader(1<<31-1, layers.LinkTypeEthernet))
	old.WriteString(strings.Repeat("\x00", 8) + huge + huge + "data")
	w, err := pcapgo.NewNgWriter(&next, layers.LinkTypeEthernet)
	testenv.Must(t, err)
	testenv.Must(t, w.Flush())
	next.WriteString("\x06\x00\x00\x00\x20\x00\x00\x07" + strings.Repeat("\x00", 12) + huge + huge + "data")
	for name, file := range map[string][]byte{"pcap": old.Bytes(), "pcapng": next.Bytes()} {
		if _, problems, _ := readAll(t, append(file, make([]byte, 3*maxPacket)...)); len(problems) != 1 || !strings.Contains(problems[0].Error(), "limit of 16 MiB") {
			t.Errorf("%s: %v", name, problems)
		}
	}
}

// Packets that end before the header of a datagram does are not taken for other protocols.
func TestShortSnapLength(t *testing.T) {
	for _, snap := range []int{20, 40, 42, 68, 96, 113, 114} {
		source, err := pcapgo.NewReader(bytes.NewReader(readSample(t)))
		testenv.Must(t, err)
		var file bytes.Buffer
		w := pcapgo.NewWriter(&file)
		testenv.Must(t, w.WriteFileHeader(uint32(snap), source.LinkType()))
		for {
			data, info, err := source.ReadPacketData()
			if err == io.EOF {
				break
			}
			info.CaptureLength = min(len(data), snap)
			testenv.Must(t, errors.Join(err, w.WritePacket(info, data[:info.CaptureLength])))
		}
		all, _, r := readAll(t, file.Bytes())
		const headers = 14 + 20 + 8 + 72
		short := r.Foreign[fmt.Sprintf(cutPackets, snap)]
		if snap < headers && (short < inSample-2 || len(all) > 0) || snap >= headers && (short > 0 || len(all) < inSample-2) {
			t.Errorf("snap length %d: %d datagrams, left out %v", snap, len(all), r.Foreign)
		}
	}
}
