package wire

import "net/netip"

// Note is what the sender of a Join says about its settings, so that the others can compare them with their own. It takes
// the place of the address in the sender's own row: Digest is the IPv4 address, and Expected the port.
type Note struct {
	// Expected is the number of processors that the sender expects. It is 0 if the sender's hosts come from corosync.conf.
	Expected uint16
	// Digest stands for the ids of the expected processors, and is zero if the sender knows only their number. If Expected
	// is 0, it stands for the sender's own entry in corosync.conf.
	Digest [4]byte
}

// Address returns the note as the value of Row.Address.
func (n Note) Address() netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4(n.Digest), n.Expected)
}

// Note returns the note of the Join's sender. ok is false if it has sent none.
func (j *Join) Note(sender ProcessorID) (n Note, ok bool) {
	for i := range j.Rows {
		if r := &j.Rows[i]; r.Owner == sender && r.Address.Addr().Is4() {
			return Note{Expected: r.Address.Port(), Digest: r.Address.Addr().As4()}, true
		}
	}
	return Note{}, false
}
