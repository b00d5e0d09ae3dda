package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// cluster is three replicas in simulated time.
type cluster struct {
	*evstest.Cluster
	t        *testing.T
	replicas chan [4]*site // holds the replicas by id; clients read them while the test restarts one
	options  client.Options
}

// site is a replica, and its listener for connections in memory.
type site struct {
	replica  *replica.Replica
	incoming chan net.Conn
	closed   chan struct{}
	close    func()
}

func (s *site) Addr() net.Addr { return nil }
func (s *site) Close() error   { s.close(); return nil }

func (s *site) Accept() (net.Conn, error) {
	select {
	case c := <-s.incoming:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func simulate(t *testing.T, f func(c *cluster)) {
	evstest.Run(t, func(t *testing.T, network *evstest.Cluster) {
		c := &cluster{Cluster: network, t: t, replicas: make(chan [4]*site, 1)}
		c.replicas <- [4]*site{}
		c.options = client.Options{Addresses: []string{"1", "2", "3"}, Dial: func(_ context.Context, address string) (net.Conn, error) {
			id, _ := strconv.Atoi(address)
			replicas := <-c.replicas
			c.replicas <- replicas
			near, far := net.Pipe()
			select {
			case replicas[id].incoming <- far:
				return near, nil
			case <-replicas[id].closed:
				return nil, net.ErrClosed
			}
		}}
		for id := range evs.ProcessorID(3) {
			c.start(id+1, 1)
		}
		f(c)
	})
}

// start starts a replica in memory, after a crash if it runs already. It then gets the book in a snapshot.
func (c *cluster) start(id evs.ProcessorID, maxVersion int) {
	replicas := <-c.replicas
	defer func() { c.replicas <- replicas }()
	if replicas[id] != nil {
		c.Crash(id)
		replicas[id].replica.Close()
	}
	x := &exchange{newBook()}
	r, err := replica.Open(c.t.Context(), c.Handle(id), x,
		replica.Options{Name: "exchange", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}, MinVersion: 1, MaxVersion: maxVersion})
	testenv.Must(c.t, err)
	c.t.Cleanup(func() { r.Close() })
	s := &site{replica: r, incoming: make(chan net.Conn), closed: make(chan struct{})}
	s.close = sync.OnceFunc(func() { close(s.closed) })
	go r.Serve(c.t.Context(), s, x.access)
	replicas[id] = s
}

func (c *cluster) send(commands ...string) string {
	var results strings.Builder
	testenv.Must(c.t, send(c.t.Context(), c.options, &results, commands...))
	return results.String()
}

// place sends an order and returns its id.
func (c *cluster) place(command string) (id uint64) {
	_, err := fmt.Sscanf(c.send(command), "order %d:", &id)
	testenv.Must(c.t, err)
	return id
}

// follow follows a topic. The returned function stops that, and returns the lines after the book's heading.
func (c *cluster) follow(topic uint64) (stop func() string) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var events strings.Builder
	ended := make(chan error)
	go func() { ended <- follow(ctx, c.options, &events, topic) }()
	time.Sleep(time.Second)
	return func() string {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			c.t.Error(err)
		}
		_, lines, _ := strings.Cut(events.String(), "\n")
		return lines
	}
}

func (c *cluster) want(got, format string, args ...any) {
	c.t.Helper()
	if want := fmt.Sprintf(format, args...); got != want {
		c.t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestClientsFailWithTheirOutput(t *testing.T) {
	simulate(t, func(c *cluster) {
		ctx := c.t.Context()
		reader, closed := io.Pipe()
		reader.Close()
		for i, err := range []error{send(ctx, c.options, closed, "book"), follow(ctx, c.options, closed, feedTopic), load(ctx, c.options, closed, 1, 1)} {
			if !errors.Is(err, io.ErrClosedPipe) {
				c.t.Errorf("client %d: %v", i, err)
			}
		}
	})
}

// Orders trade by price, and then by age. What is left expires without a further command.
func TestTrading(t *testing.T) {
	simulate(t, func(c *cluster) {
		high := c.place("sell 1 5 101 60000")
		feed, fills := c.follow(feedTopic), c.follow(2)
		older, newer := c.place("sell 2 5 100 60000"), c.place("sell 2 5 100 2000")
		buyer := c.place("buy 3 7 105 60000")
		c.want(c.send(fmt.Sprint("cancel 2 ", high)), "refused: gateway 2 has no order %d in the book\n", high)
		c.want(c.send(fmt.Sprint("cancel 1 ", high)), "order %d: sell 0 at 101\n", high)
		c.want(c.send(fmt.Sprint("cancel 3 ", buyer)), "refused: gateway 3 has no order %d in the book\n", buyer)
		c.Crash(1)
		time.Sleep(3 * time.Second)
		c.want(fills(), "order %d: sell 5 at 101\nfill %d: 5 at 100\nfill %d: 2 at 100\nexpired %[3]d\n", high, older, newer)
		c.want(feed(), `order %[1]d: sell 5 at 101
order %[2]d: sell 5 at 100
order %[3]d: sell 5 at 100
trade 5 at 100
order %[2]d: sell 0 at 100
trade 2 at 100
order %[3]d: sell 3 at 100
order %[1]d: sell 0 at 101
order %[3]d: sell 0 at 100
`, high, older, newer)
	})
}

// A command of version 2 is refused until the last replica offers that version.
func TestUpgrade(t *testing.T) {
	simulate(t, func(c *cluster) {
		id := c.place("buy 1 10 100 600000")
		reduce := fmt.Sprintf("reduce 1 %d 4", id)
		for replica := range evs.ProcessorID(3) {
			c.want(c.send(reduce), "refused: version 1 has no command \"reduce\" with 3 numbers\n")
			c.start(replica+1, 2)
			time.Sleep(2 * time.Second)
		}
		c.want(c.send(reduce), "order %d: buy 6 at 100\n", id)
	})
}

func TestLoad(t *testing.T) {
	simulate(t, func(c *cluster) {
		var report strings.Builder
		err := load(c.t.Context(), c.options, &report, 500, 100)
		if err != nil || !strings.HasPrefix(report.String(), "500 orders, 0 refused, ") {
			c.t.Errorf("%q, %v", &report, err)
		}
		if load(c.t.Context(), c.options, &report, 0, 1) == nil || load(c.t.Context(), c.options, &report, 1, client.Window+1) == nil {
			c.t.Error("no orders, or too large a window, are accepted")
		}
	})
}

// values returns a copy of the orders in the book.
func values(x *exchange) (all []order) {
	for _, o := range x.list() {
		all = append(all, *o)
	}
	return all
}

// No commands panic the machine, cross the book or make it differ from its snapshot. A refused one changes nothing.
func FuzzCommands(f *testing.F) {
	f.Add("buy 1 5 100 9\nsell 2 9 99 20\nsell 2 9 99 1\nreduce 2 2 3\nbook\ncancel 2 2\nbuy 1 1 98 50")
	f.Add("\nbuy\nbuy 0 1 1 1\nsell 1 -1 1 1\nbuy 1 1 1 9223372036854775807\ncancel 1 99999999999999999999\nreduce 1 1\nbook 1\n\xff")
	f.Fuzz(func(t *testing.T, commands string) {
		x, snapshot := &exchange{newBook()}, new(bytes.Buffer)
		for i, command := range strings.Split(commands, "\n") {
			s := replica.Step{Cause: replica.Alarm, Index: uint64(i + 1), Time: time.UnixMilli(int64(i)), Version: newestVersion}
			x.Step(&s, nil)
			before := values(x)
			s.Cause = replica.Command
			if result := x.Step(&s, []byte(command)); bytes.HasPrefix(result, []byte("refused")) && !slices.Equal(before, values(x)) {
				t.Fatalf("%q is refused, and changes the book", command)
			}
			if slices.ContainsFunc(x.sides[buy], func(o *order) bool { return x.match(o) != nil }) {
				t.Fatalf("after %q, two orders in the book could trade", command)
			}
		}
		restored := &exchange{}
		testenv.Must(t, x.Snapshot(snapshot))
		testenv.Must(t, restored.Restore(snapshot))
		if !slices.Equal(values(x), values(restored)) {
			t.Errorf("the book has %v, and its snapshot %v", values(x), values(restored))
		}
		if restored.Step(&replica.Step{Cause: replica.Alarm, Time: time.Unix(1e9, 0)}, nil); len(restored.orders) > 0 {
			t.Errorf("%v never expire", values(restored))
		}
	})
}

// Replicas of different programs apply one log, so the results, events and alarms of a version never change. The
// checksum was computed with the rules of release 0.3.0.
func TestRulesAreFixed(t *testing.T) {
	x, sum, chance := &exchange{newBook()}, crc32.NewIEEE(), rand.New(rand.NewPCG(1, 2))
	var r replica.Recorder
	for i := range 3000 {
		command := fmt.Sprint([]string{"buy", "sell"}[chance.IntN(2)], " 1 ", 1+chance.IntN(9), " ", 95+chance.IntN(10), " ", 1+chance.IntN(20))
		if i%3 == 0 {
			command = []string{"book", fmt.Sprint("cancel 1 ", i-1), fmt.Sprint("reduce 1 ", i-3, " 2")}[chance.IntN(3)]
		}
		s := replica.Step{Time: time.UnixMilli(int64(1 + i/4)), Version: 1 + i/1500, Identity: "somebody"}
		fmt.Fprintf(sum, "%s %d", r.Step(x, s, []byte(command)), r.Alarm.UnixMilli())
	}
	if fmt.Fprintf(sum, "%s%s", r.Events[feedTopic], r.Events[1]); sum.Sum32() != 0x55d036b0 {
		t.Errorf("the checksum is %#x", sum.Sum32())
	}
}
