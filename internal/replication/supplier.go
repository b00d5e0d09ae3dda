package replication

// window is the maximum number of messages, with entries or with parts of a snapshot, that answer one Want.
const window = 8

// supplier answers the other replicas' Asks and Wants.
type supplier struct {
	env      *env
	out      *outbox
	ledger   *ledger
	exchange *exchange
	epoch    *epoch

	peers map[uint32]demand
	loads []Load // for the next Output
}

// demand is what a peer waits for. Its epoch may not be open here yet, because it overtakes ordered messages.
type demand struct {
	ask   ask   // its epoch is 0 if there is none
	want  want  // its epoch is 0 if there is none
	asked int64 // time at which parts of the snapshot were last sent to the peer; 0 = not in this configuration

	loading bool    // whether entries are being read from disk for the peer
	after   uint64  // index of the entry before those that are being read, or before those of older
	older   []Entry // entries that were read from disk for the peer, and are not sent yet
}

func (u *supplier) onAsk(from uint32, m ask) {
	if p := u.peers[from]; m.epoch >= p.ask.epoch {
		p.ask = m
		u.peers[from] = p
	}
}

func (u *supplier) onWant(from uint32, m want) {
	if p := u.peers[from]; m.epoch >= p.want.epoch {
		p.want = m
		u.peers[from] = p
	}
}

func (u *supplier) forget(peer uint32) { delete(u.peers, peer) }

func (u *supplier) take(o *Output) { o.Loads, u.loads = u.loads, nil }

func (u *supplier) loaded(l Load, entries []Entry) {
	for id, p := range u.peers {
		if p.loading && p.after == l.After {
			p.loading, p.older = false, entries
			u.peers[id] = p
		}
	}
}

// entriesAfter returns the next entries for a peer, or none if it must wait for them.
func (u *supplier) entriesAfter(index uint64, d *demand) []Entry {
	switch l := &u.ledger.log; {
	case index >= l.evicted:
		d.loading, d.older = false, nil
		return l.from(index)
	case !d.loading && (d.after != index || d.older == nil):
		d.loading, d.after, d.older = true, index, nil
		u.loads = append(u.loads, Load{index, l.evicted})
	}
	return d.older
}

// sent frees the first n entries that entriesAfter has returned.
func (d *demand) sent(n int) {
	if d.after += uint64(n); n < len(d.older) {
		d.older = d.older[n:]
	} else {
		d.older = nil
	}
}

// answerPeers answers the other replicas' requests, including those that arrived before this replica could answer them. It reports
// whether it needs a snapshot for that.
func (u *supplier) answerPeers() (need bool) {
	if u.exchange.phase != open || !u.epoch.adopted {
		return false
	}
	for _, id := range u.env.members {
		p, ok := u.peers[id]
		if !ok {
			continue
		}
		if p.ask.epoch == u.exchange.number {
			u.out.send(hereMessage, id, &here{u.exchange.number, p.ask.number, u.epoch.onDisk()})
			p.ask = ask{}
		}
		if p.want.epoch == u.exchange.number {
			l := &u.ledger.log
			_, inLog := l.match(p.want.ends)
			if !inLog && (l.snapshot.Bytes == 0 || l.snapshot.Index < l.start.index || u.snapshotHidesFence()) {
				need = true
			} else if u.answerWant(id, &p) {
				p.want = want{}
			}
		}
		u.peers[id] = p
	}
	return need
}

// answerWant reports whether this replica has what is wanted.
func (u *supplier) answerWant(id uint32, d *demand) bool {
	m, s := &d.want, &u.ledger.log.snapshot
	if m.snapshot != 0 && m.snapshot == s.Index && m.sum == s.Sum && m.offset < uint64(s.Bytes) {
		u.sendParts(id, d, int64(m.offset))
		return true
	}
	if committed := m.ends[0]; u.ledger.log.contradicts(committed) {
		own, _ := u.ledger.log.at(committed.index)
		u.out.send(pieceMessage, id, &piece{epoch: u.exchange.number, after: own})
	}
	p, ok := u.ledger.log.match(m.ends)
	if !ok {
		u.sendParts(id, d, 0)
		return true
	}
	entries := u.entriesAfter(p.index, d)
	if len(entries) == 0 {
		return false
	}
	for i := range window {
		n, size := 0, 0
		for n < len(entries) && (n == 0 || size+len(entries[n].Body) <= u.env.PartBytes) {
			size += len(entries[n].Body) + entryBytes
			n++
		}
		last := i == window-1 || n == len(entries)
		u.out.send(pieceMessage, id, &piece{u.exchange.number, p, u.ledger.Committed, last, entries[:n]})
		d.sent(n)
		if last {
			return true
		}
		p = position{entries[n-1].Epoch, p.index + uint64(n)}
		entries = entries[n:]
	}
	return true
}

// sendParts lets the application send parts of the snapshot on disk.
func (u *supplier) sendParts(id uint32, d *demand, offset int64) {
	s := u.ledger.log.snapshot
	d.asked = u.env.now
	for i := range window {
		n := min(int64(u.env.PartBytes), s.Bytes-offset)
		last := i == window-1 || offset+n == s.Bytes
		m := u.out.send(partMessage, id, &part{u.exchange.number, s, uint64(offset), last})
		m.Part = Part{Snapshot: s, Offset: offset, Bytes: int(n)}
		if last {
			return
		}
		offset += n
	}
}

func (u *supplier) snapshotInUse(now int64) bool {
	for _, p := range u.peers {
		if p.asked != 0 && now-p.asked < 5e9 {
			return true
		}
	}
	return false
}

// snapshotHidesFence reports whether the snapshot may lie between a fence and its Switch. A released replica that received it
// would trust it, miss the fence, and answer by the old rules.
func (u *supplier) snapshotHidesFence() bool {
	s, switched := &u.ledger.log.snapshot, u.ledger.progress.Switched
	return s.Index > 1 && s.Index < switched && u.ledger.log.has(position{s.Epoch, switched})
}
