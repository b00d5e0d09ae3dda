package seal

// KeySet holds the valid keys of a Sealer, and says which of them seals.
type KeySet struct {
	keys   [MaxKeys]clusterKey
	active int
}

// KeySet returns a copy of the valid keys. The caller should overwrite it after use.
func (s *Sealer) KeySet() KeySet { return KeySet{s.keys, s.active} }

// SetKeySet replaces the valid keys by those of another Sealer of the same cluster. It must be called before the
// first datagram.
func (s *Sealer) SetKeySet(k *KeySet) { s.keys, s.active = k.keys, k.active }
