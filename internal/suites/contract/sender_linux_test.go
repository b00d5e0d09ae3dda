package contract

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"time"

	"stampede/evs"
)

// With goSenderVerb as its first argument, the test's binary is the sender in Go. Then follow "rings", "socket" or
// "embedded", the arguments of a [program], and for "embedded" the cluster's name and the addresses of both hosts. With
// "lines", it is a reader of its standard input.
const goSenderVerb = "sender"

func runGoSender(args []string) (status int) {
	kind, end := args[0], ending(args[1])
	size, count, pause := must(strconv.Atoi(args[2])), must(strconv.Atoi(args[3])), must(strconv.Atoi(args[4]))
	file := must(os.OpenFile(args[5], os.O_RDWR, 0))
	record := must(syscall.Mmap(int(file.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED))
	if end == reads {
		return runGoReader(kind, size, record, args[5]+".go")
	}
	h, closeAll := openGoSender(kind, args[6:])

	closed := make(chan error, 1)
	groups, message := []evs.Group{evs.GroupNamed(group)}, blanks(size)
	for n := 1; ; n++ {
		if err := h.McastGroups(context.Background(), evs.Agreed, groups, label(message, n)); err != nil {
			fmt.Println("the send has failed:", err)
			break
		}
		binary.NativeEndian.PutUint64(record, uint64(n))
		if n == count {
			switch end {
			case exits:
				return 0
			case execs:
				panic(syscall.Exec("/bin/true", []string{"true"}, nil))
			case closes: // The sends go on, so that one of them races with it.
				go func() { closed <- closeAll() }()
			}
		}
		time.Sleep(time.Duration(pause) * time.Millisecond)
	}
	if end == closes {
		if err := <-closed; err != nil {
			fmt.Println("messages may be lost:", err)
		}
	}
	return 0
}

// runGoReader is the program for the ending reads.
func runGoReader(kind string, size int, record []byte, gate string) (status int) {
	messages := inputLines
	if kind != "lines" {
		messages = joinGroup(kind)
	}
	for _, err := os.Stat(gate); err != nil; _, err = os.Stat(gate) {
		time.Sleep(5 * time.Millisecond)
	}
	want, n := blanks(size), 0
	for message := range messages {
		n++
		if !bytes.Equal(message, label(want, n)) {
			fmt.Println("a wrong message:", n)
			return 1
		}
		binary.NativeEndian.PutUint64(record, uint64(n))
		time.Sleep(time.Millisecond)
	}
	return 0
}

func inputLines(yield func([]byte) bool) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan() && yield(lines.Bytes()); {
	}
}

// joinGroup joins at once. The result yields the payloads, and prints the error after them.
func joinGroup(kind string) iter.Seq[[]byte] {
	h, _ := openGoSender(kind, nil)
	if err := h.Join(context.Background(), evs.GroupNamed(group)); err != nil {
		panic(err)
	}
	return func(yield func([]byte) bool) {
		for e, err := range h.Events(context.Background()) {
			if err != nil {
				fmt.Println(err)
			} else if e.Kind == evs.Deliver && !yield(e.Payload) {
				return
			}
		}
	}
}

// openGoSender returns a handle whose processor is in a configuration of both hosts.
func openGoSender(kind string, network []string) (h *evs.Handle, closeAll func() error) {
	ctx := context.Background()
	if kind != "embedded" {
		h = must(evs.Dial(ctx, os.Getenv("STAMPEDE_SOCKET"), evs.HandleOptions{SocketOnly: kind == "socket"}))
		return h, h.Close
	}
	peers := []netip.AddrPort{netip.MustParseAddrPort(network[1]), netip.MustParseAddrPort(network[2])}
	p := must(evs.New(evs.Config{Cluster: network[0], ID: 1, Bind: peers[0], Peers: peers, Insecure: true, FailureTimeout: time.Minute}))
	h = must(p.Handle(evs.HandleOptions{}))
	if err := p.Start(ctx); err != nil {
		panic(err)
	}
	for event := make([]evs.Event, 1); event[0].Kind != evs.Regular || len(event[0].Config.Members) < 2; {
		must(h.Receive(ctx, event))
	}
	return h, p.Close
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
