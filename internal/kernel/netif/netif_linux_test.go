package netif

import (
	"net"
	"testing"

	"stampede/internal/testkit/testenv"
)

// A full queue drops datagrams, and the counters tell how many.
func TestFullQueue(t *testing.T) {
	testenv.SlowCard(t)
	c, err := net.Dial("udp", "10.9.0.2:9")
	testenv.Must(t, err)
	defer c.Close()
	const sent = 2000
	for range sent {
		_, err := c.Write(make([]byte, 1400))
		testenv.Must(t, err)
	}
	q, err := ReadQueue("va")
	// The bucket and the queue have room for 28 datagrams. Refilled, the bucket has one more each 1.4 s.
	if err != nil || q.Dropped < sent/2 || q.Dropped >= sent || q.Sent == 0 || q.Sent+q.Dropped > sent+100 {
		t.Errorf("%+v, %v", q, err)
	}
	if q, err := ReadQueue("vb"); err != nil || q.Dropped != 0 {
		t.Errorf("the other interface: %+v, %v", q, err)
	}
	if q, err := ReadQueue("no such"); err != nil || q != (Queue{}) {
		t.Errorf("no interface: %+v, %v", q, err)
	}
}

func TestDamagedAttributes(t *testing.T) {
	for _, b := range [][]byte{nil, {1}, {0, 0, 7, 0}, {255, 255, 7, 0, 1}, {8, 0, 7, 0, 8, 0, 3, 0}, {5, 0, 7, 0, 1}} {
		if q := parseQueue(b); q != (Queue{}) {
			t.Errorf("%v: %+v", b, q)
		}
	}
}
