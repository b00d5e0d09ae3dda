package contract

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	outside "stampede/evs/replica/client"
)

// With goProbeVerb as its first argument, the test's binary is a [probe] in Go. Then follows one of the kinds of
// runGoSender, or "service", "do", "stream", "client" or "reader".
const goProbeVerb = "probe"

// An endpoint has the calls of one interface. Those that it lacks are nil.
type endpoint struct {
	send, sendAndWait func(context.Context, []byte) error
	receive           func(context.Context) (string, error)
	others            map[string]func() error
}

func runGoProbe(kind string, args []string) {
	e := openEndpoint(kind, args)
	if e.sendAndWait == nil {
		e.sendAndWait = e.send
	}
	sent := 0
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if message, err := e.obey(lines.Text(), &sent); err != nil {
			fmt.Println("= error", err)
		} else if message != "" {
			fmt.Println("= ok", message)
		} else {
			fmt.Println("= ok")
		}
		if lines.Text() == "exit" {
			return
		}
	}
}

func (e *endpoint) obey(line string, sent *int) (message string, err error) {
	var verb string
	var a, b int
	fmt.Sscan(line, &verb, &a, &b) // Most lines have fewer words.
	ctx := context.Background()
	switch verb {
	case "send":
		buffer := blanks(b)
		defer clear(buffer)
		for i := 0; i < a && err == nil; i++ {
			*sent++
			err = e.send(ctx, label(buffer, *sent))
		}
		return "", err
	case "wrong":
		if e.send(ctx, make([]byte, 5<<20)) == nil {
			return "", errors.New("5 MiB were accepted")
		}
		return "", nil
	case "cancel":
		*sent++
		buffer := label(blanks(a), *sent)
		defer clear(buffer)
		ctx, cancel := context.WithTimeout(ctx, time.Duration(b)*time.Microsecond)
		defer cancel()
		return "", e.sendAndWait(ctx, buffer)
	case "exit":
		return "", nil
	case "receive":
		return e.receive(ctx)
	case "poll":
		ctx, cancel := context.WithTimeout(ctx, time.Duration(a)*time.Microsecond)
		defer cancel()
		return e.receive(ctx)
	}
	return "", e.others[verb]()
}

// show returns how a witness shows a message.
func show(message []byte) string {
	return fmt.Sprintf("%.20s %d", bytes.TrimRight(message, " "), len(message))
}

func openEndpoint(kind string, args []string) *endpoint {
	switch kind {
	case "service":
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		go openWitness().Serve(context.Background(), listener, allowAll)
		fmt.Println("listens at", listener.Addr())
		return new(endpoint)
	case "do":
		return &endpoint{send: withoutResult(openWitness().Do)}
	case "stream":
		r := openWitness()
		s := r.NewStream()
		return &endpoint{send: withoutResult(s.Send), others: map[string]func() error{"close": s.Close, "close-replica": r.Close}}
	case "client":
		c := must(outside.Connect(context.Background(), outside.Options{Addresses: args}))
		return &endpoint{send: withoutResult(c.Send), sendAndWait: withoutResult(c.Call), others: map[string]func() error{"close": c.Close}}
	case "reader":
		r := must(outside.NewReader(outside.Options{Addresses: args}))
		return &endpoint{send: withoutResult(func(ctx context.Context, query []byte) (outside.Position, error) {
			return r.Query(ctx, query, io.Discard)
		})}
	}
	return openGroup(kind, args)
}

func withoutResult[T any](f func(context.Context, []byte) (T, error)) func(context.Context, []byte) error {
	return func(ctx context.Context, data []byte) error {
		_, err := f(ctx, data)
		return err
	}
}

func openGroup(kind string, network []string) *endpoint {
	h, closeAll := openGoSender(kind, network)
	g := evs.GroupNamed(group)
	return &endpoint{
		send: func(ctx context.Context, data []byte) error {
			return h.McastGroups(ctx, evs.Safe, []evs.Group{g}, data)
		},
		receive: func(ctx context.Context) (string, error) {
			for e, err := range h.Events(ctx) {
				if err != nil || e.Kind == evs.Deliver {
					return show(e.Payload), err
				}
			}
			return "", io.EOF
		},
		others: map[string]func() error{
			"join":  func() error { return h.Join(context.Background(), g) },
			"leave": func() error { return h.Leave(context.Background(), g) },
			"close": closeAll,
		},
	}
}

// witness is the machine of a service that prints each command and query.
type witness struct{}

func (witness) Apply(command []byte) []byte {
	fmt.Println("applied", show(command))
	return nil
}

func (w witness) Step(s *replica.Step, command []byte) []byte {
	if s.Cause != replica.Command {
		return nil
	}
	return w.Apply(command)
}

func (witness) Snapshot(io.Writer) error { return nil }
func (witness) Restore(io.Reader) error  { return nil }

func allowAll(c net.Conn) replica.Access {
	access := replica.AllowAll(c)
	access.Query = func(query []byte) func(io.Writer) error {
		witness{}.Apply(query)
		return func(io.Writer) error { return nil }
	}
	return access
}

// openWitness returns the only replica of a witness, when that answers.
func openWitness() *replica.Replica {
	ctx := context.Background()
	p := must(evs.New(evs.Config{Cluster: rand.Text(), ID: 1, Bind: netip.MustParseAddrPort("127.0.0.1:0"), Insecure: true, FailureTimeout: time.Minute}))
	o := replica.Options{Name: "witness", InMemory: true, Voters: []evs.ProcessorID{1}, MinVersion: 1, MaxVersion: 1}
	r := must(replica.Open(ctx, must(p.Handle(evs.HandleOptions{})), witness{}, o))
	if err := errors.Join(p.Start(ctx), r.Read(ctx, func() {})); err != nil {
		panic(err)
	}
	return r
}
