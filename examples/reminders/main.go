// Command reminders is a replicated service with a timer, output and a client outside the cluster.
// Run it three times, with the arguments 1, 2 and 3. Then "reminders 2s tea" prints "tea" after two seconds.
package main

import (
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
)

type reminder struct {
	Due   time.Time
	Topic uint64
	Text  string
}

type reminders struct{ list []reminder } // the state, sorted by Due

func (m *reminders) Step(s *replica.Step, command []byte) (result []byte) {
	switch s.Cause {
	case replica.Command:
		word, text, _ := strings.Cut(string(command), " ")
		delay, err := time.ParseDuration(word)
		if err != nil || delay < 0 || len(text) > 1000 || len(m.list) >= 10_000 {
			return []byte("refused: a duration and a short text are needed, and room for them")
		}
		r := reminder{Due: s.Time.Add(delay), Topic: s.Index, Text: text}
		m.list = slices.Insert(m.list, sort.Search(len(m.list), func(i int) bool { return m.list[i].Due.After(r.Due) }), r)
		result = fmt.Appendf(nil, "topic %d after event %d", r.Topic, s.Emitted)
	case replica.Alarm:
		for ; len(m.list) > 0 && !m.list[0].Due.After(s.Time); m.list = m.list[1:] {
			s.Emit(m.list[0].Topic, []byte(m.list[0].Text))
		}
	}
	if len(m.list) > 0 {
		s.WakeAt(m.list[0].Due)
	}
	return result
}
func (m *reminders) Apply([]byte) []byte        { return nil } // only for version 0
func (m *reminders) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(m.list) }
func (m *reminders) Restore(r io.Reader) error {
	m.list = nil
	return gob.NewDecoder(r).Decode(&m.list)
}

// serve runs one replica.
func serve(ctx context.Context, id int) {
	p, err := evs.New(evs.Config{ID: evs.ProcessorID(id), Multicast: netip.MustParseAddrPort("239.192.7.6:5500")})
	check(err)
	h, err := p.Handle(evs.HandleOptions{})
	check(err)
	r, err := replica.Open(ctx, h, &reminders{}, replica.Options{
		Name: "reminders", Voters: []evs.ProcessorID{1, 2, 3}, Dir: fmt.Sprint("reminders-", id), MinVersion: 1, MaxVersion: 1,
	})
	check(err)
	check(p.Start(ctx))
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", 7200+id))
	check(err)
	check(r.Serve(ctx, l, replica.AllowAll))
}

// remind sends a command, and waits for the event of its reminder.
func remind(ctx context.Context, o client.Options, command string) string {
	c, err := client.Connect(ctx, o)
	check(err)
	defer c.Close()
	_, err = c.Send(ctx, []byte(command))
	check(err)
	result, err := c.Receive(ctx)
	check(err)
	topic, after := uint64(0), client.Position{History: c.Session().History}
	if _, err := fmt.Sscanf(string(result.Data), "topic %d after event %d", &topic, &after.Event); err != nil {
		return string(result.Data)
	}
	for event, err := range client.Follow(ctx, o, after, topic) {
		check(err)
		return string(event.Data)
	}
	return ""
}

func main() {
	argument := strings.Join(os.Args[1:], " ")
	if id, err := strconv.Atoi(argument); err == nil {
		serve(context.Background(), id)
		return
	}
	o := client.Options{Addresses: []string{"127.0.0.1:7201", "127.0.0.1:7202", "127.0.0.1:7203"}}
	fmt.Println(remind(context.Background(), o, argument))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
