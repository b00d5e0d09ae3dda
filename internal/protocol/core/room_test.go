package core

import (
	"math/rand/v2"
	"testing"

	"stampede/batch"
)

const roomLimit, roomMessage = 128 << 10, 256 << 10

func newRoom(t *testing.T) (*Queue, Room) {
	c := batch.PackerConfig{DatagramBytes: 1472, MaxMessage: roomMessage, QueueBytes: QueueCapacity(roomLimit, roomMessage)}
	q, err := NewQueue(c, batch.NewArena(make([]byte, batch.QueueMemory(c))))
	if err != nil {
		t.Fatal(err)
	}
	return q, NewRoom(q, roomLimit, roomMessage)
}

func TestQueueHoldsAllThatRoomAdmits(t *testing.T) {
	q, r := newRoom(t)
	rng := rand.New(rand.NewPCG(1, 2))
	senders := make([]TicketHolder, 8)
	body := make([]byte, roomMessage)
	taken := make([]batch.Datagram, 100)
	most := 0
	for now := range int64(50_000) {
		c := &senders[rng.IntN(len(senders))]
		size := roomMessage >> rng.IntN(6)
		if r.Fits(size) || r.TakeTicket(now, c, size) {
			number, err := q.Append(&batch.Message{Origin: 1}, [][]byte{body[:size]})
			if err != nil {
				t.Fatalf("%d bytes after %d: %v", size, q.Queued(), err)
			}
			r.EndTicket(c, size)
			r.NoteQueued(number, size)
			most = max(most, q.Queued())
		}
		if now%50 == 0 {
			n, _ := q.Take(taken)
			q.Release(taken[:n], nil)
			r.Update(now)
		}
	}
	if most < 2*roomMessage {
		t.Errorf("the queue had at most %d bytes, so no ticket has overfilled it", most)
	}
}

func TestAbandonedTicketGivesWay(t *testing.T) {
	_, r := newRoom(t)
	var first, second, third TicketHolder
	for _, c := range []*TicketHolder{&first, &second, &third} {
		r.TakeTicket(0, c, roomMessage)
	}
	r.Update(ticketTimeout)
	if r.TakeTicket(ticketTimeout, &second, roomMessage) {
		t.Error("the second ticket is granted beside the first")
	}
	r.Update(ticketTimeout + 1)
	if !r.TakeTicket(ticketTimeout+1, &second, roomMessage) {
		t.Error("the second ticket still waits after the timeout")
	}
	r.Forget(&second)
	r.Update(ticketTimeout + 1)
	if !r.TakeTicket(ticketTimeout+1, &third, roomMessage) {
		t.Error("the third ticket waits for a sender that is gone")
	}
}

func TestShortTicketsPassALongOneWithoutTakingItsRoom(t *testing.T) {
	_, r := newRoom(t)
	var abandoned, long TicketHolder
	r.TakeTicket(0, &abandoned, roomMessage/4)
	r.TakeTicket(0, &long, roomMessage)
	short := make([]TicketHolder, 200)
	for i := range short {
		r.TakeTicket(0, &short[i], 1000)
	}
	r.Update(0)
	if !r.TakeTicket(0, &short[0], 1000) {
		t.Error("a short ticket waits for an abandoned long one")
	}
	r.Update(0)
	r.Forget(&abandoned)
	r.Update(0)
	if !r.TakeTicket(0, &long, roomMessage) {
		t.Error("later short tickets have taken the room of the long one")
	}
}
