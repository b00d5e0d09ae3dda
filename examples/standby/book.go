package main

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"strconv"
	"strings"
)

// maxOrder is the greatest length of an order. Any order fits into a chunk.
const maxOrder = 128 << 10

// A book is the state of the service: the orders that it has accepted, each as "GATEWAY NUMBER/ANSWERED TEXT".
// ANSWERED is how many answers the gateway had when it sent the order.
// All copies get the same orders in the same sequence, so their books stay equal.
type book struct {
	orders []string
	hash   hash.Hash

	// places has the places in the book of each gateway's orders 1, 2, 3 and so on. It belongs to the state, because
	// a gateway repeats its unanswered orders to the next primary.
	places map[string][]int
}

func newBook() *book {
	return &book{hash: sha256.New(), places: map[string][]int{}}
}

// enter adds an order unless the book has it already, and returns the answer, "NUMBER PLACE". The answer is empty
// if the order is malformed, or if an earlier order of its gateway is missing. The gateway then repeats both.
// The answer is "lost" if the book lacks an order that was answered, as after a restart of all copies.
func (b *book) enter(order string) (gateway, answer string) {
	gateway, rest, _ := strings.Cut(order, " ")
	numbers, _, _ := strings.Cut(rest, " ")
	digits, answeredDigits, _ := strings.Cut(numbers, "/")
	number, err := strconv.Atoi(digits)
	answered, _ := strconv.Atoi(answeredDigits)
	next := len(b.places[gateway]) + 1
	if answered >= next {
		return gateway, "lost"
	}
	if err != nil || number < 1 || number > next || len(order) > maxOrder {
		return gateway, ""
	}
	if number == next {
		b.orders = append(b.orders, order)
		b.places[gateway] = append(b.places[gateway], len(b.orders))
		fmt.Fprintln(b.hash, len(order))
		io.WriteString(b.hash, order)
	}
	return gateway, fmt.Sprint(number, b.places[gateway][number-1])
}

// snapshot returns the state as it is now, whatever is entered later. That costs nothing, because orders are only
// appended. A state that changes in place needs a copy here, or a tree that is copied on write.
func (b *book) snapshot() []string { return b.orders }

// digest is the same for equal books.
func (b *book) digest() string { return fmt.Sprintf("%x", b.hash.Sum(nil)) }

func (b *book) String() string {
	return fmt.Sprintf("%d orders, digest %.16s", len(b.orders), b.digest())
}
