package worker

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// recorder is a service that keeps its commands.
type recorder struct {
	Service
	commands []byte
}

func (r *recorder) Do(_ context.Context, _ int, command []byte) error {
	r.commands = append(r.commands, command...)
	return nil
}

// sentTogether returns the bytes that two clients of a host send in one way, about 400 kB each.
func sentTogether(t *testing.T, s Plan, way string) (all []byte) {
	s.ZeroCopy = way == "zero copy"
	a := &Assignment{Plan: s, Host: 1}
	for range 2 {
		l := NewLoad(nil, a)
		service := &recorder{}
		k := &caller{callers: newCallers(service, a, nil)}
		k.buffer = k.newBuffer()
		for ; l.sequence < uint64(400_000/s.Size); l.sequence++ {
			if way == "commands" {
				_, err := k.write(t.Context(), 0)
				testenv.Must(t, err)
			} else {
				all = append(all, slices.Concat(l.nextMessage(0)...)...)
			}
		}
		all = append(all, service.commands...)
	}
	return all
}

func TestFillerDoesNotRepeatWithCompression(t *testing.T) {
	testenv.OnRequest(t)
	for _, way := range []string{"copy", "zero copy", "commands"} {
		for _, filler := range []Filler{Noise, Letters, Prose} {
			for _, size := range []int{200, 1 << 16} {
				s := flood()
				s.Size = size
				s.Filler = filler
				s.Compress = evs.CompressS2
				sent := sentTogether(t, s, way)
				messages := len(sent) / size
				for _, n := range []int{0, 1, messages / 2, messages - 1} {
					sample := sent[n*size+StampEnd:][:200-trailerFrom]
					if count := bytes.Count(sent, sample); count != 1 {
						t.Errorf("%s, filler %d, %d B: the filler of message %d is sent %d times", way, filler, size, n, count)
					}
				}
			}
		}
	}
}

func TestConsecutiveMessagesOfAnySizeDiffer(t *testing.T) {
	for _, size := range []int{64, 1 << 19, 1 << 20, 2 << 20} {
		c := NewContents(size, Noise, evs.CompressZstd)
		for _, n := range []uint64{0, 1, 1 << 40} {
			if bytes.Equal(c.of(n), c.of(n+1)) || bytes.Equal(c.of(n), c.of(n+2)) {
				t.Errorf("%d B: message %d is repeated", size, n)
			}
		}
	}
}
