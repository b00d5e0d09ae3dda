package reach

import (
	"testing"

	"stampede/batch"
)

// Hosts whose processors run take part in a test like any other.
func TestGuestsTakePart(t *testing.T) {
	for _, multicast := range []bool{true, false} {
		w := newWorld(t, 3, multicast)
		w.MakeGuest(1)
		w.MakeGuest(2)
		w.rounds(12)
		if r := w.runs[0].result(); len(r.Hosts) != 3 || len(r.Links) != 6 && multicast || len(r.Links) != 4 && !multicast {
			t.Errorf("multicast %v: %+v", multicast, r)
		}
	}
}

// A guest sends nothing to somebody who has only sent, perhaps from a false address, except answers that are not longer.
func TestGuestIsNoAmplifier(t *testing.T) {
	w := newWorld(t, 2, true)
	guest := w.runs[1]
	guest.guest = true
	asked, answered := 0, 0
	w.Drop = func(from, _ int, _ bool, train *batch.Train) bool {
		if from == 0 {
			asked += train.Bytes
			return false
		}
		answered += train.Bytes
		return true // the sender never gets it
	}
	w.rounds(20)
	if answered == 0 || answered > asked || guest.counters.Answered > 0 {
		t.Errorf("%d bytes for %d, %+v", answered, asked, guest.counters)
	}
}

// Datagrams with a false source make it send no more either, even if their sender knows the guest's id.
func TestGuestProvesAddresses(t *testing.T) {
	w := newWorld(t, 2, true)
	guest := w.runs[1]
	guest.guest = true
	w.Drop = func(from, _ int, _ bool, train *batch.Train) bool { return from == 1 }
	w.runs[0].order = append(w.runs[0].order, &peer{id: guest.id, address: w.cables[1].facts.Local, hears: map[uint64]entry{}}) // so it sends to this id
	w.runs[0].hosts[guest.id] = w.runs[0].order[0]
	w.rounds(20)
	if guest.counters.Answered > 0 || len(guest.known()) > 0 {
		t.Errorf("%+v", guest.counters)
	}
}

// A processor that does not take part is named.
func TestMuteProcessor(t *testing.T) {
	w := newWorld(t, 2, true)
	b := make([]byte, 72)
	b[0], b[16] = 1, 1 // a header of package wire, of cluster 1
	w.cables[0].queue = append(w.cables[0].queue, batch.Received{Bytes: b, From: w.cables[1].facts.Local})
	if _, err := receive(w.runs[0]); err != nil {
		t.Fatal(err)
	}
	r := w.runs[0].result()
	if len(r.Mute) != 1 || r.Counters.Foreign != 0 {
		t.Errorf("%+v", r)
	}
	w.rounds(2)
	if r := w.runs[0].result(); len(r.Mute) != 0 || len(r.Hosts) != 2 {
		t.Errorf("it takes part now: %+v", r)
	}
}
