package member

import "slices"

// partSet collects the parts of something that comes in several datagrams.
type partSet struct {
	bodies [][]byte // body of each datagram of a multi-part transmission, by part number; nil = the part has not arrived
	count  int      // number of distinct parts of a multi-part transmission that have arrived
}

// maxParts bounds the memory that a claimed number of parts can take. See also MaxMembers.
const maxParts = 8192

// add adds a part. It returns true if the part is new. Honest processors send parts in short
// datagrams (shortDatagram). Longer ones do not count, because thousands of them would take much
// memory.
func (p *partSet) add(part, of uint16, body []byte) (added bool) {
	if p.bodies == nil && of <= maxParts {
		p.bodies = make([][]byte, of)
	}
	if int(of) != len(p.bodies) || int(part) >= len(p.bodies) || p.bodies[part] != nil || len(body) > shortDatagram {
		return false
	}
	p.bodies[part] = slices.Clone(body)
	p.count++
	return true
}

func (p *partSet) complete() bool { return len(p.bodies) > 0 && p.count == len(p.bodies) }

// partSetOf returns a complete set of parts, or an empty one if there are too many.
func partSetOf(bodies [][]byte) partSet {
	if len(bodies) > maxParts {
		return partSet{}
	}
	return partSet{bodies, len(bodies)}
}
