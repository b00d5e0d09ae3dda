package wire

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/s2"
)

func TestLongMessageIsOneS2BlockWithinItsGreatestLength(t *testing.T) {
	noise := make([]byte, 2*s2Piece+1)
	rand.NewChaCha8([32]byte{}).Read(noise)
	repeats := bytes.Repeat(noise[:1000], len(noise)/1000)
	for _, c := range []struct {
		name string
		src  []byte
		most int
	}{
		{"noise with a last piece of one byte", noise, MaxEncodedLen(len(noise))},
		{"noise in whole pieces", noise[1:], MaxEncodedLen(len(noise) - 1)},
		{"repeats", repeats, len(repeats) / 19},
	} {
		room := make([]byte, 0, MaxEncodedLen(len(c.src)))
		coded := new(Encoder).Encode(room, c.src, CodecS2)
		if len(coded) > c.most || &coded[0] != &room[:1][0] {
			t.Errorf("%s: %d bytes, want at most %d, in the given memory", c.name, len(coded), c.most)
		}
		plain, err := s2.Decode(nil, coded[CodedHeaderBytes:])
		if err != nil || !bytes.Equal(plain, c.src) {
			t.Errorf("%s: the block has changed: %v", c.name, err)
		}
	}
}
