package seal

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"stampede/wire"
)

// KeyBytes is the size of a cluster key.
const KeyBytes = 32

// Key is a cluster key: a secret that all processors of a cluster share. We say that it seals
// datagrams. In fact, ciphers use keys that are derived from it.
type Key [KeyBytes]byte

// MinSecretBytes is the length of the shortest secret for KeyFrom.
const MinSecretBytes = 16

// KeyFrom derives a cluster key from a random secret of any length, by HKDF-SHA256.
func KeyFrom(secret []byte) Key {
	b, err := hkdf.Key(sha256.New, secret, nil, "stampede secret\x00", KeyBytes)
	if err != nil {
		panic(err) // only for a secret that is shorter than MinSecretBytes
	}
	return Key(b)
}

// Format prints the ID of k for all verbs, so that no log shows the secret.
func (k Key) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "key %v", k.ID()) }

// MarshalText returns the ID of k, so that no JSON shows the secret.
func (k Key) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "key %v", k.ID()), nil }

// ID names a cluster key in datagrams, commands and logs. It is not a secret.
type ID uint32

// String returns id as 8 hexadecimal digits.
func (id ID) String() string { return fmt.Sprintf("%08x", uint32(id)) }

// KeyOf returns the ID of the cluster key that sealed the datagram b.
func KeyOf(b []byte) ID { return ID(wire.KeyOf(b)) }

// ID returns the name of k.
func (k *Key) ID() ID { return ID(binary.BigEndian.Uint32(k.derive("id", nil, 4))) }

// derive returns a key for one purpose: HKDF-SHA256 (RFC 5869), whose info is "stampede ",
// the label, a zero byte and the context.
func (k *Key) derive(label string, context []byte, size int) []byte {
	b, err := hkdf.Key(sha256.New, k[:], nil, "stampede "+label+"\x00"+string(context), size)
	if err != nil {
		panic(err) // only for a size of more than 8160 bytes
	}
	return b
}

// MaxKeys is the number of cluster keys that can be valid at a time. There are two while a
// cluster changes its key.
const MaxKeys = 2

// clusterKey is a valid cluster key, or the zero value.
type clusterKey struct {
	key        Key
	id         ID
	membership cipher.AEAD // XChaCha20-Poly1305 cipher for the datagrams of the membership protocol; nil if the key slot is empty
}

func (k *clusterKey) valid() bool { return k.membership != nil }

// findKey returns the index of a valid key in s.keys, -1 if there is none with this ID.
func (s *Sealer) findKey(id ID) int {
	for i := range s.keys {
		if k := &s.keys[i]; k.valid() && k.id == id {
			return i
		}
	}
	return -1
}

// Keys returns the IDs of the valid keys. The first one seals.
func (s *Sealer) Keys() (ids []ID) {
	for i := range s.keys {
		if k := &s.keys[(s.active+i)%MaxKeys]; k.valid() {
			ids = append(ids, k.id)
		}
	}
	return ids
}

// Add makes a key valid: datagrams that are sealed with it are accepted. The first key also
// seals.
func (s *Sealer) Add(k Key) error {
	id := k.ID()
	if s.findKey(id) >= 0 {
		return fmt.Errorf("key %v is valid already", id)
	}
	for i := range s.keys {
		if s.keys[i].valid() {
			continue
		}
		context := binary.LittleEndian.AppendUint64(nil, s.cluster)
		aead, err := chacha20poly1305.NewX(k.derive(membership.String(), context, chacha20poly1305.KeySize))
		if err != nil {
			return err
		}
		s.keys[i] = clusterKey{key: k, id: id, membership: aead}
		return nil
	}
	return fmt.Errorf("%d keys are valid already: drop one first", MaxKeys)
}

// Use makes a valid key the one that seals.
func (s *Sealer) Use(id ID) error {
	i := s.findKey(id)
	if i < 0 {
		return fmt.Errorf("there is no key %v: add it first", id)
	}
	s.active = i
	return nil
}

// Drop makes a key invalid and forgets it. The key that seals cannot be dropped.
func (s *Sealer) Drop(id ID) error {
	i := s.findKey(id)
	switch i {
	case -1:
		return fmt.Errorf("there is no key %v", id)
	case s.active:
		return fmt.Errorf("key %v is in use: use another one first", id)
	}
	s.renewTags(id)
	s.keys[i] = clusterKey{}
	for _, c := range s.configurations {
		for k := range c.senders {
			c.senders[k].keys[i] = senderKeys{}
		}
	}
	return nil
}
