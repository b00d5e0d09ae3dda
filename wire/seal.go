package wire

// A sealed datagram has the header of the datagram that was sealed, with other values in
// three fields: the flag FlagSealed, the length, and the ID of the cluster key instead of a
// checksum. The rest of the header, from its positions on, is encrypted with the body. The seal
// follows.

const (
	// ClearBytes is the size of what is not encrypted: the header up to the number of the datagram.
	ClearBytes = atAru
	// TagBytes is the size of the authentication tag, with which each seal begins.
	TagBytes = 16
	// FreshBytes is the size of the fresh bits, which keep a copied virtual machine from repeating a nonce; see FlagFresh.
	FreshBytes = 8
	// SealBytes is the size of the longest seal: a tag and a nonce of 24 bytes.
	SealBytes = TagBytes + 24
	// SaltBytes is the size of Salt.Bytes.
	SaltBytes = 16
)

// ShortTag identifies the bytes of a sealed Stream datagram. The zero value is no tag.
type ShortTag struct {
	Key, Sum uint32 // ID of the cluster key, and 32 bits of the authentication tag
	Fresh    uint64 // fresh bits of the nonce; 0 = none
}

// Salt is what a member of a configuration has chosen at random for its keys.
type Salt struct {
	Member ProcessorID
	Bytes  [SaltBytes]byte
}

// ConfigSalts has the salts of the members of a configuration.
type ConfigSalts struct {
	ID    ConfigID
	Salts []Salt
}

// MarkSealed makes the header b that of a sealed datagram. length is the size of the whole
// datagram with its seal.
func MarkSealed(b []byte, length int, key uint32) {
	b[atFlags] |= FlagSealed
	le.PutUint16(b[atLength:], uint16(length))
	le.PutUint32(b[atChecksum:], key)
}

// MarkFresh sets FlagFresh in the header b.
func MarkFresh(b []byte) { b[atFlags] |= FlagFresh }

// MarkOpened is the inverse of MarkSealed and MarkFresh. It sets the checksum to 0.
func MarkOpened(b []byte, length int) {
	b[atFlags] &^= FlagSealed | FlagFresh
	le.PutUint16(b[atLength:], uint16(length))
	le.PutUint32(b[atChecksum:], 0)
}

// PutKey asks for the cluster key that the datagram b is to be sealed with. The ID takes the place
// of the checksum, which such a datagram does not need. Without it the key in use is taken.
func PutKey(b []byte, key uint32) { le.PutUint32(b[atChecksum:], key) }

// KeyOf returns the ID of the cluster key that sealed the datagram b, or is to seal it.
func KeyOf(b []byte) uint32 { return le.Uint32(b[atChecksum:]) }

// ReadSealed decodes the header of the sealed datagram b into h. It checks what identifies
// foreign traffic, that b is sealed, and its kind. The positions in h are still encrypted.
func ReadSealed(b []byte, h *Header, cluster uint64) Verdict {
	if r := ReadHeader(b, h); r != OK {
		return r
	}
	switch {
	case b[atVersion] != Version:
		return BadVersion
	case h.Cluster != cluster:
		return BadCluster
	case int(h.Length) != len(b):
		return BadLength
	case h.Flags&FlagSealed == 0:
		return NotSealed
	case h.Kind == 0 || h.Kind >= NumKinds:
		return BadKind
	}
	return OK
}
