package batch_test

import (
	"encoding/binary"
	"fmt"
	"log"
	"net/netip"
	"time"

	"stampede/batch"
	"stampede/sock"
	"stampede/wire"
)

// Messages are packed into datagrams, and equal datagrams into trains.
func Example() {
	arena := batch.NewArena(make([]byte, 4*batch.ChunkBytes))
	packer := batch.NewPacker(batch.PackerConfig{DatagramBytes: 1472}, arena)

	message := make([]byte, 600)
	for range 10 {
		if _, err := packer.Append(&batch.Message{Guarantee: wire.Agreed}, [][]byte{message}); err != nil {
			fmt.Println(err)
			return
		}
	}

	everyone := netip.AddrPort{}
	var out batch.SendBatch
	var sent []batch.Datagram
	for packer.Backlog() > 0 {
		d := packer.Pop()
		out.Add(everyone, &d)
		sent = append(sent, d)
	}
	for i := range out.Trains {
		t := &out.Trains[i]
		fmt.Printf("%d datagrams of up to %d bytes, %d bytes, pieces of memory: %d\n",
			t.Count, t.SegmentBytes, t.Bytes, len(out.Iov(t)))
	}

	// After the batch is sent, its memory is returned.
	out.Reset()
	for i := range sent {
		packer.Release(&sent[i])
	}
	// Output: 5 datagrams of up to 1472 bytes, 6568 bytes, pieces of memory: 1
}

// Each datagram consists of a header of its own and a shared payload. Nothing is copied.
func ExampleSendBatch_AddParts() {
	to := netip.MustParseAddrPort("127.0.0.1:7400")
	payload := make([]byte, 1000)
	var headers [3][8]byte

	var out batch.SendBatch
	for i := range headers {
		binary.BigEndian.PutUint64(headers[i][:], uint64(i))
		out.AddParts(to, headers[i][:], payload)
	}
	// Pass &out to sock.Socket.Send. When that has returned, headers and payload may change.
	for _, t := range out.Trains {
		fmt.Printf("a train of %d datagrams of %d bytes\n", t.Count, t.SegmentBytes)
	}
	// Output: a train of 3 datagrams of 1008 bytes
}

// A Packer and an Unpacker carry messages of any size. This socket sends them to itself.
func ExampleUnpacker() {
	s, err := sock.Open(sock.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	arena := batch.NewArena(make([]byte, 1<<20))
	packer := batch.NewPacker(batch.PackerConfig{DatagramBytes: 1400, WholeMessages: true}, arena)
	for _, size := range []int{10, 20, 5000} {
		if _, err := packer.Append(&batch.Message{}, [][]byte{make([]byte, size)}); err != nil {
			log.Fatal(err) // after ErrFull, a longer program would flush and try again
		}
	}
	if err := packer.Flush(s.NewBatch(), s.Local(), s.Send); err != nil {
		log.Fatal(err)
	}

	var unpacker batch.Unpacker // one for each sender: see Received.From
	in := make([]batch.Received, 64)
	for last := uint64(0); last < 3; {
		n, err := s.ReceiveBefore(time.Now().Add(time.Minute), in)
		if err != nil {
			log.Fatal(err)
		}
		for _, packet := range in[:n] {
			for d := range packet.Datagrams() {
				err := unpacker.Unpack(d, func(m wire.Message) {
					fmt.Printf("message %d has %d bytes\n", m.Number, len(m.Body))
					last = m.Number
				})
				if err != nil {
					log.Print(err)
				}
			}
		}
	}
	// Output:
	// message 1 has 10 bytes
	// message 2 has 20 bytes
	// message 3 has 5000 bytes
}
