package sock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"time"

	"stampede/batch"
	"stampede/perf"
	"stampede/sock"
)

// One socket sends three datagrams to another one.
func Example() {
	config := sock.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")}
	from, err := sock.Open(config)
	if err != nil {
		log.Fatal(err)
	}
	defer from.Close()
	to, err := sock.Open(config)
	if err != nil {
		log.Fatal(err)
	}
	defer to.Close()

	out := from.NewBatch()
	for _, word := range []string{"one", "two", "three"} {
		out.AddParts(to.Local(), []byte(word))
	}
	if err := from.Send(out); err != nil {
		log.Fatal(err)
	}

	printDatagrams(to, 3)
	// Output:
	// one
	// two
	// three
}

// printDatagrams receives and prints count datagrams.
func printDatagrams(s *sock.Socket, count int) {
	in := make([]batch.Received, 64)
	for count > 0 {
		n, err := s.ReceiveBefore(time.Now().Add(time.Minute), in)
		if err != nil {
			log.Fatal(err)
		}
		for _, packet := range in[:n] {
			for d := range packet.Datagrams() {
				if !batch.IsRunt(d) {
					fmt.Printf("%s\n", d)
					count--
				}
			}
		}
	}
}

// open opens a socket at a free port of the loopback interface.
func open() *sock.Socket {
	s, err := sock.Open(sock.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")})
	if err != nil {
		log.Fatal(err)
	}
	return s
}

// Each datagram is gathered from a header and a payload, without a copy.
func Example_gather() {
	s := open()
	defer s.Close()

	payload := []byte(": the same payload")
	var headers [2][1]byte // one for each datagram of a batch
	out := s.NewBatch()
	for number := range 4 {
		header := headers[number%len(headers)][:]
		header[0] = '0' + byte(number)
		out.AddParts(s.Local(), header, payload)
		if (number+1)%len(headers) == 0 {
			if err := s.Send(out); err != nil {
				log.Fatal(err)
			}
			out.Reset() // the headers are free again
		}
	}

	printDatagrams(s, 4)
	// Output:
	// 0: the same payload
	// 1: the same payload
	// 2: the same payload
	// 3: the same payload
}

// All other members of a group receive what one sends to the zero address.
func Example_multicast() {
	var members [3]*sock.Socket
	for i := range members {
		s, err := sock.Open(sock.Config{
			Group:     netip.MustParseAddrPort("239.255.76.1:17400"),
			Interface: "127.0.0.1", // or a name like "eth0"
		})
		if err != nil {
			log.Fatal(err)
		}
		defer s.Close()
		members[i] = s
	}

	out := members[0].NewBatch()
	out.AddParts(netip.AddrPort{}, []byte("hello"))
	if err := members[0].Send(out); err != nil {
		log.Fatal(err)
	}

	printDatagrams(members[1], 1)
	printDatagrams(members[2], 1)
	// Output:
	// hello
	// hello
}

// A Raw socket is used like any other. Where it is not possible, as on the loopback
// interface, Open returns another kind and tells why.
func Example_raw() {
	s, err := sock.Open(sock.Config{
		Kind:      sock.Raw, // needs CAP_NET_RAW
		Group:     netip.MustParseAddrPort("239.255.76.2:17400"),
		Interface: "127.0.0.1", // name an Ethernet interface, like "eth0"
	})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	fmt.Println("raw:", s.Info().Kind == sock.Raw)
	for _, d := range s.Degradations() {
		log.Print(d)
	}
	// Output: raw: false
}

// An HTTP handler reads the counters while other goroutines use the socket.
func Example_prometheus() {
	s := open()
	defer s.Close()
	metrics := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", perf.PrometheusType)
		if err := perf.WritePrometheus(w, "udp", s.Stats()); err != nil {
			log.Print(err)
		}
	})

	out := s.NewBatch()
	out.AddParts(s.Local(), []byte("hello"))
	if err := s.Send(out); err != nil {
		log.Fatal(err)
	}

	page := httptest.NewRecorder()
	metrics.ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	for line := range strings.Lines(page.Body.String()) {
		if strings.HasPrefix(line, "udp_sent_") {
			fmt.Print(line)
		}
	}
	// Output:
	// udp_sent_packets_total 1
	// udp_sent_datagrams_total 1
	// udp_sent_bytes_total 5
}

// A datagram that cannot be sent is no error. Stats counts it.
func ExampleSocket_Send() {
	s := open()
	defer s.Close()

	out := s.NewBatch()
	out.AddParts(s.Local(), make([]byte, s.Info().DatagramBytes))
	out.AddParts(s.Local(), make([]byte, 70_000))   // more than the MTU
	out.AddParts(netip.AddrPort{}, []byte("hello")) // there is no group and no peer
	err := s.Send(out)

	stats := s.Stats()
	fmt.Println("error:", err)
	fmt.Println("sent:", stats.SentDatagrams, "too big:", stats.DroppedTooBig, "no peers:", stats.NoPeers)
	// Output:
	// error: <nil>
	// sent: 1 too big: 1 no peers: 1
}

// The loop receives until its context ends.
func ExampleSocket_ReceiveContext() {
	s := open()
	defer s.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	out := s.NewBatch()
	out.AddParts(s.Local(), []byte("stop"))
	if err := s.Send(out); err != nil {
		log.Fatal(err)
	}

	in := make([]batch.Received, 64)
	for {
		n, err := s.ReceiveContext(ctx, in)
		if err != nil {
			fmt.Println(err)
			return
		}
		for _, packet := range in[:n] {
			for d := range packet.Datagrams() {
				fmt.Printf("%s\n", d)
				go cancel()
			}
		}
	}
	// Output:
	// stop
	// context canceled
}

func ExampleSocket_ReceiveBefore() {
	s := open()
	defer s.Close()

	_, err := s.ReceiveBefore(time.Now().Add(10*time.Millisecond), make([]batch.Received, 64))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		fmt.Println("nothing for 10 ms")
	}
	// Output: nothing for 10 ms
}

// Close ends a receive of another goroutine.
func ExampleSocket_Close() {
	s := open()
	time.AfterFunc(10*time.Millisecond, func() { s.Close() })

	_, err := s.ReceiveContext(context.Background(), make([]batch.Received, 64))
	fmt.Println(errors.Is(err, net.ErrClosed))
	// Output: true
}
