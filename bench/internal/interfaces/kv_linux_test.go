package interfaces

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// kvConnections share the commands of a burst, and each pipelines its share.
const kvConnections = 8

func BenchmarkKV(b *testing.B) {
	kv, key := rig.Scratch("kv"), filepath.Join(b.TempDir(), "key")
	rig.Build(b, "go", "build", "-ldflags=-s", "-o", kv, top+"/examples/kv")
	c := rig.New(b, rig.Options{Lab: newLab(b)})
	_, err := c.Hosts[0].Output(rig.Program(b), "keygen", key)
	testenv.Must(b, err)
	for _, h := range c.Hosts {
		h.Spawn(kv, "-id", strconv.Itoa(h.ID), "-voters", "1,2,3", "-data", b.TempDir(), "-multicast", multicast, "-key", key,
			"-listen", port, "-detect", patience.String(), "-timeout", patience.String())
	}
	rig.Await(b, "kv answers", func() error {
		_, err := setAndGet(c, "first", func(burst func() error) (float64, error) { return 0, burst() }, load{64, 1})
		return err
	})
	measure(b, "kv", commandLoads, func(b *testing.B, l load) (sum float64) {
		l.burst /= kvConnections
		rates, errs := make([]float64, kvConnections), make([]error, kvConnections)
		var all sync.WaitGroup
		for i := range kvConnections {
			all.Go(func() { rates[i], errs[i] = setAndGet(c, strconv.Itoa(i), burstsPerSecond, l) })
		}
		all.Wait()
		testenv.Must(b, errors.Join(errs...))
		for _, rate := range rates {
			sum += rate * float64(l.burst)
		}
		return sum
	})
}

// setAndGet lets repeat send bursts of SET from the second host to the first, and returns its result. Each SET must
// succeed, and the key must have the last value in the end.
func setAndGet(c *rig.Cluster, key string, repeat func(burst func() error) (float64, error), l load) (float64, error) {
	var conn net.Conn
	var err error
	entered := c.Hosts[1].Enter(func() { conn, err = net.Dial("tcp", c.Hosts[0].IPv4.String()+port) })
	if err := errors.Join(entered, err); err != nil {
		return 0, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(*warmup + *duration + 2*patience))
	rw := bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriterSize(conn, 256<<10))
	expect := func(want string) error {
		if err := rw.Flush(); err != nil {
			return err
		}
		line, err := rw.ReadSlice('\n')
		if err == nil && string(line) != want {
			err = fmt.Errorf("the reply is %q, want %q", line, want)
		}
		return err
	}

	length := fmt.Sprintf("$%d\r\n", l.size)
	set := fmt.Appendf(nil, "*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n%s%s\r\n", len(key), key, length, l.payload())
	value, count := set[len(set)-l.size-2:], 0
	rate, err := repeat(func() (err error) {
		for range l.burst {
			count++
			label(value, count)
			rw.Write(set) // Flush returns its error.
		}
		for i := 0; i < l.burst && err == nil; i++ {
			err = expect("+OK\r\n")
		}
		return err
	})
	if err != nil {
		return 0, err
	}

	fmt.Fprintf(rw, "GET %s\r\n", key)
	if err := expect(length); err != nil {
		return 0, err
	}
	got := make([]byte, len(value))
	if _, err := io.ReadFull(rw, got); err != nil || string(got) != string(value) {
		return 0, fmt.Errorf("the value is %.20q (%v), want %.20q", got, err, value)
	}
	return rate, nil
}
