package replication

// requests holds the batches and the reads for which this replica's application waits.
//
// It sends the batches again in each new epoch until they are known to be committed, because replicas ignore commands
// that arrive in a transitional configuration. Sessions applies each batch once.
//
// From version 1 on, no batch is sent without a timestamp: its commands would get the time of the last entry, however
// old that is. Core.Ready cannot ensure this, because the readings of the clocks may expire before the batch comes.
type requests struct {
	env      *env
	out      *outbox
	stall    *stallTimer
	ledger   *ledger
	exchange *exchange
	epoch    *epoch
	clocks   *clocks

	first   uint64 // serial number of the oldest batch in the list; all earlier batches are committed or dropped
	ordered uint64 // highest serial number of a batch that has got its index
	batches []submitted
	dropped []uint64 // serial numbers of the abandoned batches that were dropped since the last Core.Take
	reads   reads

	released     uint64 // serial number of the last batch that may be sent; later ones wait for a timestamp
	orderedBytes int64  // size of all batches that have got an index, as the log counts it
}

type submitted struct {
	kind      EntryKind
	body      Batch // encoded batch of commands; nil once the batch is committed or dropped
	abandoned bool  // whether nobody waits for the batch's results, so that the batch is not resent in a later epoch
	unstamped int   // offset in body of a note that was written without the time that it needs; otherwise 0
}

// submit submits b, which may be empty, with a note.
func (r *requests) submit(kind EntryKind, client, number uint64, b Batch, n note) (serial uint64) {
	if len(b) == 0 {
		b = append(b, make([]byte, BatchOverhead)...)
	}
	if r.env.Versions.Max > 0 { // Even at version 0, the log may have a Switch that the machine has yet to apply.
		n.time = r.clocks.stamp()
	}
	unstamped := 0
	if n.time == 0 && r.ledger.progress.Version > 0 {
		unstamped = len(b)
	}
	if n.kind != timeNote || n.time != 0 || unstamped != 0 {
		b = n.append(b)
	}
	if !r.waits() {
		r.stall.restart()
	}
	h := batchHead{r.env.Self, r.env.Life, r.first + uint64(len(r.batches)), r.first, client, number}
	h.put(b)
	r.batches = append(r.batches, submitted{kind: kind, body: b, unstamped: unstamped})
	r.release()
	return h.serial
}

// release sends the new batches in order, until one needs a timestamp that the clocks cannot give yet.
func (r *requests) release() {
	for serial := max(r.released+1, r.first); serial < r.first+uint64(len(r.batches)); serial++ {
		s := &r.batches[serial-r.first]
		if s.body == nil {
			continue
		}
		if s.unstamped != 0 {
			time := r.clocks.stamp()
			if time == 0 {
				return
			}
			putNoteTime(s.body[s.unstamped:], time)
		}
		r.released = serial
		if r.exchange.phase == open {
			r.send(s.kind, s.body)
		}
	}
}

// submitOnce submits a batch without commands that is not resent in a later epoch.
func (r *requests) submitOnce(number uint64, n note) {
	r.abandon(r.submit(Commands, 0, number, nil, n))
}

func (r *requests) send(kind EntryKind, body []byte) {
	r.out.sendWith(commandMessage, 0, (&command{r.exchange.number, kind}).append).Body = body
}

func (r *requests) abandon(serial uint64) {
	if s := r.find(batchHead{origin: r.env.Self, life: r.env.Life, serial: serial}); s != nil {
		s.abandoned = true
	}
}

// submitAll sends all released batches in a new epoch, and drops those that were abandoned.
func (r *requests) submitAll() {
	for i := range r.batches {
		switch s := &r.batches[i]; {
		case s.body == nil:
		case s.abandoned:
			s.body = nil
			r.dropped = append(r.dropped, r.first+uint64(i))
		case r.first+uint64(i) <= r.released:
			r.send(s.kind, s.body)
		}
	}
	r.trim()
}

// trim forgets the first batches if nothing is left to do for them.
func (r *requests) trim() {
	for len(r.batches) > 0 && r.batches[0].body == nil {
		r.batches = dequeue(r.batches)
		r.first++
	}
}

func (r *requests) find(h batchHead) *submitted {
	if h.origin != r.env.Self || h.life != r.env.Life || h.serial < r.first ||
		h.serial >= r.first+uint64(len(r.batches)) {
		return nil
	}
	return &r.batches[h.serial-r.first]
}

// unorderedBytes returns the size of the batches that were sent, and have no index yet.
func (r *requests) unorderedBytes() (bytes int64) {
	for i := range r.batches {
		if serial := r.first + uint64(i); serial > r.ordered && serial <= r.released {
			bytes += int64(len(r.batches[i].body))
		}
	}
	return bytes
}

// own notes that a batch was delivered. If it is of this replica, own returns its memory, so that it need not be copied.
func (r *requests) own(h batchHead) []byte {
	if s := r.find(h); s != nil {
		r.ordered = max(r.ordered, h.serial)
		r.orderedBytes += int64(len(s.body) + entryBytes)
		return s.body
	}
	return nil
}

// take reports the dropped batches, and forgets those in o.Committed, which the application is about to apply.
func (r *requests) take(o *Output) {
	o.Dropped = drain(o.Dropped, &r.dropped)
	for i := range o.Committed {
		if e := &o.Committed[i]; (e.Kind == Commands || e.Kind == NewClient) && len(e.Body) >= BatchOverhead {
			if s := r.find(Batch(e.Body).head()); s != nil {
				s.body = nil
			}
		}
	}
	r.trim()
}

// waits reports whether the application waits for anything.
func (r *requests) waits() bool { return len(r.batches)+len(r.reads.new)+len(r.reads.asked) > 0 }
