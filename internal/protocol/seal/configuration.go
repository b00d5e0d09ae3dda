package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"slices"

	"stampede/wire"
)

// Salts change with each configuration. With a salt for each start, receivers would have to remember the salts of
// non-members.

// configuration has what is needed to seal and open the datagrams of a configuration.
type configuration struct {
	tag     uint64             // hash of the configuration's id, as datagram headers carry it; not an authentication tag
	ids     []wire.ProcessorID // ids of the configuration's members, ascending
	senders []sender           // encryption keys and replay window of each member, ascending by member id

	allowsFresh bool // whether all members can open datagrams with wire.FlagFresh

	// Nonce counters of Acks, Nacks and Hellos; see nextCounter:
	sealed  uint64 // nonce counter with which this processor last encrypted an Ack, Nack or Hello
	highest uint64 // highest nonce counter in any member's Acks, Nacks and Hellos that this processor has encrypted or decrypted
}

// configuration returns the configuration with a tag, nil if this processor does not take part in
// it. It takes part in at most two at a time: the present one, and one that is being formed.
func (s *Sealer) configuration(tag uint64) *configuration {
	for _, c := range s.configurations {
		if c.tag == tag {
			return c
		}
	}
	id, salts := s.Salts(tag)
	if len(salts) == 0 {
		return nil
	}
	// Forget only configurations that have ended. While the keys of a configuration are in use,
	// its counters must not begin again: a nonce would be used twice.
	s.configurations = slices.DeleteFunc(s.configurations, func(c *configuration) bool {
		_, salts := s.Salts(c.tag)
		return len(salts) == 0
	})
	c := &configuration{tag: tag, senders: make([]sender, len(salts))}
	c.allowsFresh = s.AllowsFresh != nil && s.AllowsFresh(tag)
	for i := range salts {
		c.ids = append(c.ids, salts[i].Member)
		c.senders[i].context = keyContext(s.cluster, id, &salts[i])
	}
	s.configurations = append(s.configurations, c)
	if s.LogSalts != nil {
		s.LogSalts(id, salts)
	}
	return c
}

// sender is a member of a configuration.
// All links share its replay window, because an Ack that falls behind the window on a slow link is outdated anyway.
type sender struct {
	context  []byte // key derivation input that is specific to the sender and the configuration; see keyContext
	keys     [MaxKeys]senderKeys
	received uint64 // cached sequence number up to which all of the sender's data datagrams have arrived
	opened   window // replay window for the nonce counters of the sender's Acks and Nacks
}

// senderKeys are the keys that a sender derives from one cluster key: by class (stream or ack),
// then by epoch%2.
type senderKeys [2][2]epochKey

// epochKey seals the datagrams of one epoch. Epoch 0 has the numbers below numbersPerKey, epoch 1
// as many after that, and so on.
type epochKey struct {
	epoch uint64
	aead  cipher.AEAD // AES-GCM cipher for one range of the sender's datagram numbers (an epoch); nil = key not derived yet
}

// keyContext returns what the keys of a sender are derived from, beside the cluster key and the
// epoch:
//
//	u64 cluster | ConfigID | u32 sender | 16 bytes salt
func keyContext(cluster uint64, id wire.ConfigID, s *wire.Salt) []byte {
	b := binary.LittleEndian.AppendUint64(nil, cluster)
	b = wire.AppendConfigID(b, id)
	b = binary.LittleEndian.AppendUint32(b, uint32(s.Member))
	return append(b, s.Bytes[:]...)
}

// findSender returns a configuration and one of its members, nil if there is no such member.
func (s *Sealer) findSender(tag uint64, id wire.ProcessorID) (*configuration, *sender) {
	c := s.configuration(tag)
	if c == nil {
		return nil, nil
	}
	i, ok := slices.BinarySearch(c.ids, id)
	if !ok {
		return nil, nil
	}
	return c, &c.senders[i]
}

const (
	// numbersPerKey is how many datagrams a sender seals with one key. RFC 9001, section 6.6,
	// has this limit for AES-GCM and packets of up to 64 KiB.
	numbersPerKey = 1 << 23
	// reach is how far a number may be from one that the receiver knows. Honest senders wait
	// for the others long before they are so far ahead.
	reach = numbersPerKey / 2
	// maxLeap limits the steps in which counters grow. A receiver that has missed the last 14
	// Acks of a member still has the next one in reach.
	maxLeap = reach / 16
)

// inReach reports whether the number of a datagram is possible.
//
// A receiver needs the key of a datagram before it can know whether the datagram is genuine. So
// somebody who sends any numbers could make it derive a key for each, which takes long. Therefore
// a number must be near one that the receiver knows. For example, if it knows 20 million, the
// numbers from 15.8 to 24.2 million are in reach. These are in the epochs 1 and 2. There are never
// more than two epochs in reach, and sender keeps the keys of two.
//
// For Stream datagrams, the receiver knows up to which number it has all of them. The highest
// number that has arrived would be wrong: a member could send a false high one in the name of
// another, whose genuine datagrams would then be out of reach.
func (s *Sealer) inReach(c *configuration, x *sender, h *wire.Header, number uint64) bool {
	if classOf(h.Kind) == ack {
		return near(c.highest, number)
	}
	if !near(x.received, number) && s.Received != nil {
		x.received = s.Received(h.Config, h.Sender)
	}
	return near(x.received, number)
}

func near(known, number uint64) bool { return number < known+reach && number+reach >= known }

// nextCounter returns the counter for the next Ack or Nack of this processor.
//
// It is normally higher than all counters that this processor has used or opened, of any member (a
// Lamport clock). So the counters of all members stay near each other, even if one sends many Acks and
// another one few. And a lie does not shut out a member for a long time. For example, somebody sends an
// Ack in the name of 3:
//
//	3 → all     counter 500
//	liar → all  counter 9000, in the name of 3: now the others refuse 501 as too old
//	1 → all     counter 9001
//	3 → all     counter 9002, which the others accept
//
// If the highest counter is very far away, those of this processor approach it in steps of maxLeap.
func (s *Sealer) nextCounter(c *configuration) uint64 {
	c.sealed = min(c.highest, c.sealed+maxLeap) + 1 + s.skip
	c.highest, s.skip = max(c.highest, c.sealed), 0
	return c.sealed
}

// cipher returns the cipher of x for a number, with a key that is derived from s.keys[k].
func (x *sender) cipher(s *Sealer, k int, c class, number uint64) cipher.AEAD {
	epoch := number / numbersPerKey
	e := &x.keys[k][c][epoch%2]
	if e.aead == nil || e.epoch != epoch {
		info := binary.LittleEndian.AppendUint64(slices.Clip(x.context), epoch)
		aead, err := newGCM(s.keys[k].key.derive(c.String(), info, KeyBytes))
		if err != nil {
			panic(err) // New has tried it
		}
		e.epoch, e.aead = epoch, aead
	}
	return e.aead
}

func newGCM(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// window remembers which of the last numbers have arrived (RFC 6479). Each word of seen has bits for
// 64 consecutive numbers: number n has bit n%64 of the word n/64%windowWords. When the numbers
// reach a new word, it takes the place of the oldest one.
type window struct {
	newest uint64
	seen   [windowWords]uint64
}

const (
	windowWords = 16
	// WindowNumbers is how far an Ack or Nack may be behind the newest one of its sender. An
	// older one is refused like a replay. The newest word does not count: it may have one number only.
	WindowNumbers = (windowWords - 1) * 64
)

// accept notes a number, and reports whether it is new. Numbers that are too old count as
// seen.
func (w *window) accept(n uint64) bool {
	if n+WindowNumbers <= w.newest {
		return false
	}
	if n > w.newest {
		for i := range min(n/64-w.newest/64, windowWords) { // clear the words that are new
			w.seen[(n/64-i)%windowWords] = 0
		}
		w.newest = n
	}
	word, bit := &w.seen[n/64%windowWords], uint64(1)<<(n%64)
	if *word&bit != 0 {
		return false
	}
	*word |= bit
	return true
}
