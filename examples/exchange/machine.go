package main

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"stampede/evs/replica"
)

const (
	// Version 2 of the exchange's rules adds the command "reduce", and version 3 checks who has sent a command.
	identityVersion, newestVersion = 3, 3

	feedTopic = 0             // topic of the public market feed; each gateway's own events have its number as topic
	maxOrders = 100_000       // most orders in the book; limits the memory, and the result of the command "book"
	maxNumber = 1_000_000_000 // greatest gateway number, quantity, price or lifetime of an order, so that nothing overflows

	heading = "book after event %d"
)

// exchange is the state that all replicas have: a replica.Stepper. README.md lists its commands and events.
type exchange struct{ book }

// Apply is never called, because this service has no version 0.
func (x *exchange) Apply([]byte) []byte { return nil }

// Step executes a command, or removes the orders that have expired. A refused command changes nothing.
func (x *exchange) Step(s *replica.Step, command []byte) []byte {
	for id := range x.expiry.Due(s) {
		o := x.orders[id]
		s.Emit(o.Gateway, fmt.Appendf(nil, "expired %d", o.ID))
		x.take(s, o, o.Quantity)
	}
	if s.Cause != replica.Command {
		return nil
	}
	verb, n, err := parse(command)
	switch {
	case err != nil:
		return refuse("%v", err)
	case s.Version >= identityVersion && s.Identity != "" && len(n) > 0 && s.Identity != identityOf(uint64(n[0])):
		return refuse("%q may not act for gateway %d", s.Identity, n[0])
	case verb == "buy" && len(n) == 4:
		return x.place(s, buy, n[0], n[1], n[2], n[3])
	case verb == "sell" && len(n) == 4:
		return x.place(s, sell, n[0], n[1], n[2], n[3])
	case verb == "cancel" && len(n) == 2:
		return x.withdraw(s, n[0], n[1], maxNumber)
	case verb == "reduce" && len(n) == 3 && s.Version >= 2:
		return x.withdraw(s, n[0], n[1], n[2])
	case verb == "book" && len(n) == 0:
		return x.describeAll(fmt.Appendf(nil, heading, s.Emitted))
	}
	return refuse("version %d has no command %q with %d numbers", s.Version, verb, len(n))
}

func refuse(format string, a ...any) []byte { return fmt.Appendf([]byte("refused: "), format, a...) }

func identityOf(gateway uint64) string { return fmt.Sprint("CN=gateway-", gateway) }

// parse splits a command into its verb and its numbers, which are all positive.
func parse(command []byte) (verb string, numbers []int64, err error) {
	if len(command) > 100 {
		return "", nil, errors.New("a command has at most 100 bytes")
	}
	verb, rest, _ := strings.Cut(string(command), " ")
	for word := range strings.FieldsSeq(rest) {
		n, err := strconv.ParseInt(word, 10, 64)
		if err != nil || n < 1 {
			return "", nil, fmt.Errorf("%q is not a positive number", word)
		}
		numbers = append(numbers, n)
	}
	return verb, numbers, nil
}

// place trades a new order at the prices of those in the book, and adds what is left of it. The lifetime is in milliseconds.
func (x *exchange) place(s *replica.Step, side side, gateway, quantity, price, lifetime int64) []byte {
	if max(gateway, quantity, price, lifetime) > maxNumber {
		return refuse("the numbers of an order are at most %d", maxNumber)
	}
	expires := s.Time.Add(time.Duration(lifetime) * time.Millisecond)
	o := &order{ID: s.Index, Gateway: uint64(gateway), Side: side, Quantity: quantity, Price: price, Expires: expires.UnixNano()}
	if len(x.orders) >= maxOrders && x.match(o) == nil { // an order that trades never makes the book longer
		return refuse("the book is full with %d orders", maxOrders)
	}
	for other := x.match(o); other != nil && o.Quantity > 0; other = x.match(o) {
		traded := min(o.Quantity, other.Quantity)
		s.Emit(other.Gateway, fmt.Appendf(nil, "fill %d: %d at %d", other.ID, traded, other.Price))
		s.Emit(o.Gateway, fmt.Appendf(nil, "fill %d: %d at %d", o.ID, traded, other.Price))
		s.Emit(feedTopic, fmt.Appendf(nil, "trade %d at %d", traded, other.Price))
		o.Quantity -= traded
		x.take(s, other, traded)
	}
	if o.Quantity > 0 {
		x.add(s, o)
		s.Emit(feedTopic, describe(nil, o))
	}
	return describe(nil, o)
}

// withdraw takes up to a quantity from an order of a gateway. The rest keeps its place in the book.
func (x *exchange) withdraw(s *replica.Step, gateway, id, quantity int64) []byte {
	o := x.orders[uint64(id)]
	if o == nil || o.Gateway != uint64(gateway) {
		return refuse("gateway %d has no order %d in the book", gateway, id)
	}
	x.take(s, o, min(quantity, o.Quantity))
	return describe(nil, o)
}

// query answers every query with the orders of the book.
func (x *exchange) query([]byte) func(io.Writer) error {
	orders := x.describeAll(nil)
	return func(w io.Writer) error { _, err := w.Write(orders); return err }
}

// describeAll adds a newline and a description for each order.
func (x *exchange) describeAll(b []byte) []byte {
	for _, o := range x.list() {
		b = describe(append(b, '\n'), o)
	}
	return b
}

func describe(b []byte, o *order) []byte {
	return fmt.Appendf(b, "order %d: %s %d at %d", o.ID, o.Side, o.Quantity, o.Price)
}

// Snapshot writes the orders. The replica itself stores the time, the alarm and the events.
func (x *exchange) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(x.list()) }

// Restore replaces the book by that of a snapshot.
func (x *exchange) Restore(r io.Reader) error {
	var orders []*order
	err := gob.NewDecoder(r).Decode(&orders)
	x.book = newBook()
	for _, o := range orders {
		x.add(nil, o)
	}
	return err
}
