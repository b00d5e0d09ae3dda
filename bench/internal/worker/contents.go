package worker

import (
	"fmt"
	"math/rand/v2"

	"stampede/evs"
)

// Filler is what the messages of a run are filled with.
type Filler uint8

const (
	Letters Filler = iota // messages hold random letters out of 16; nothing repeats, so neither codec shrinks them
	Prose                 // messages hold text like the lines of a log
	Noise                 // messages hold random bytes, which cannot be compressed
)

// NewPayload returns a message without a label. It is the same at every call.
func NewPayload(size int, f Filler) []byte { return f.generate(size, 1) }

// generate returns size bytes, which depend on the seed.
func (f Filler) generate(size int, seed uint64) []byte {
	b := make([]byte, size)
	chance := rand.New(rand.NewPCG(seed, 2))
	if f == Prose {
		word := func(of ...string) string { return of[chance.IntN(len(of))] }
		var text []byte
		for second := 0; len(text) < len(b); second += chance.IntN(3) {
			text = fmt.Appendf(text, "2026-01-02T03:%02d:%02dZ info node=%d %s %06d %s%s\n", second/60%60, second%60, 1+chance.IntN(5),
				word("account", "order", "session", "payment", "shipment", "invoice"), chance.IntN(1e6),
				word("opened", "closed", "moved", "accepted", "refused", "renewed"),
				word("", "", "", " by operator", " after a timeout", " for want of stock"))
		}
		copy(b, text)
		return b
	}
	for i := range b {
		if b[i] = byte(chance.Uint32()); f == Letters {
			b[i] = 'a' + b[i]%16
		}
	}
	return b
}

// Contents supplies the filler of one sender's messages. Without compression, all messages have the same filler, which
// costs the sender nothing. With compression, equal messages would shrink to almost nothing, so each message takes the
// next part of a longer text. client.c does the same.
type Contents struct {
	Bytes []byte // the text, which never changes
	size  int    // bytes of a message
}

// contentsPeriod is the number of bytes after which a sender's filler repeats. It exceeds what is compressed together,
// even for a service that packs many commands into one message. It is a prime, so that consecutive messages of all
// usual sizes begin at different places.
const contentsPeriod = 1<<20 + 7

// NewContents returns the contents for messages of a size. With compression, each call returns another text, because
// the clients of a daemon are compressed together.
func NewContents(size int, f Filler, c evs.Compression) Contents {
	if c == evs.CompressNone {
		return Contents{Bytes: NewPayload(size, f), size: size}
	}
	return Contents{Bytes: f.generate(size+contentsPeriod, rand.Uint64()), size: size}
}

// Period returns the number of bytes after which the filler repeats, or 0 if all messages have the same.
func (c *Contents) Period() int { return len(c.Bytes) - c.size }

// of returns the filler of message n. The caller must not change it.
func (c *Contents) of(n uint64) []byte { return c.after(n * uint64(c.size)) }

// after returns the filler that follows so many bytes of earlier messages. The caller must not change it.
func (c *Contents) after(bytes uint64) []byte {
	if c.Period() == 0 {
		return c.Bytes
	}
	return c.Bytes[bytes%contentsPeriod:][:c.size]
}

// refill gives a buffer the filler of message n. It does nothing if all messages have the same filler.
func (c *Contents) refill(b []byte, n uint64) {
	if c.Period() > 0 {
		copy(b, c.of(n))
	}
}
