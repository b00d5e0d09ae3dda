package machines

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// startReplicas starts examples/kv on each machine's own disk, and waits until it answers.
func startReplicas(t *testing.T, all []*machine) {
	t.Helper()
	run(t, all, `address eth0; mount /dev/vdc /data
		spawn kv -id $ID -voters 1,2,3 -data /data/kv -detect 20s -timeout 1m -key /share/key \
			-bind 10.0.0.$ID:5501 -multicast 239.192.7.1:5500 -listen 10.0.0.$ID:6379
		await prints '^:' redis DBSIZE; has_socket kv udp`)
}

var powerCuts = flag.Int("power-cuts", 1, "how often the test power-cut cuts the power of all machines")

// replicasSurviveAPowerCut also reports how often a log ends in doubt. Before every second cut, clients write long values, too.
func (s *site) replicasSurviveAPowerCut(t *testing.T) {
	all := s.use(t, 3)
	startReplicas(t, all)
	for cut := range *powerCuts {
		padding := cut % 2 * 200_000
		s.cutPowerUnderLoad(t, all, fmt.Sprintf("key%d-", cut), padding)
		doubts := run(t, all, "grep -c 'may have lost its end' /run/log/kv || true")
		t.Logf("cut %d, with values of %d bytes: the logs in doubt are %v", cut+1, padding, doubts)
	}
}

// dial connects to the replica of a machine.
func (s *site) dial(t *testing.T, id int) net.Conn {
	var conn net.Conn
	var err error
	testenv.Must(t, s.switches.Enter(func() { conn, err = net.Dial("tcp", fmt.Sprintf("10.0.0.%d:6379", id)) }))
	testenv.Must(t, err)
	return conn
}

// overwrite sets a key to a value of some length, again and again until the connection ends.
func overwrite(conn net.Conn, length int) {
	command := fmt.Sprintf("*3\r\n$3\r\nSET\r\n$4\r\nlong\r\n$%d\r\n%s\r\n", length, strings.Repeat("x", length))
	for replies := bufio.NewReader(conn); ; {
		io.WriteString(conn, command)
		if _, err := replies.ReadString('\n'); err != nil {
			return
		}
	}
}

func (s *site) cutPowerUnderLoad(t *testing.T, all []*machine, key string, padding int) {
	const clientsPerReplica = 4
	enoughAnswers := int64(100)
	if padding > 0 {
		enoughAnswers = 10 // Each command waits for a long one, which can take seconds under emulation.
		conn := s.dial(t, 1)
		defer conn.Close()
		go overwrite(conn, padding)
	}

	// The clients run outside the machines, so that they remember their answers. Each increments a key of its own.
	answers := make([]atomic.Int64, clientsPerReplica*len(all))
	for i := range answers {
		conn := s.dial(t, 1+i%len(all))
		defer conn.Close()
		go func() {
			for replies := bufio.NewReader(conn); ; {
				fmt.Fprintf(conn, "INCR %s%d\r\n", key, i)
				var n int64
				if _, err := fmt.Fscanf(replies, ":%d\r\n", &n); err != nil {
					return
				}
				answers[i].Store(n)
			}
		}()
	}
	for i, limit := 0, time.Now().Add(hangLimit); i < len(answers); time.Sleep(100 * time.Millisecond) {
		if answers[i].Load() >= enoughAnswers {
			i++
		} else if time.Now().After(limit) {
			t.Fatalf("client %d has got only %d answers", i, answers[i].Load())
		}
	}
	for _, m := range all {
		m.qemu.Process.Kill() // first all of them, because cutPower waits
	}
	for _, m := range all {
		m.cutPower()
		m.powerOn(t)
	}
	startReplicas(t, all)
	for i := range answers {
		// The command that was on its way may have taken effect, too.
		answered := answers[i].Load()
		for id, reply := range run(t, all, fmt.Sprintf("redis INCRBY %s%d 0", key, i)) {
			if n, err := strconv.ParseInt(strings.TrimPrefix(reply, ":"), 10, 64); err != nil || n < answered || n > answered+1 {
				t.Errorf("the last answer for %s%d was %d, and replica %d now has %s", key, i, answered, id+1, reply)
			}
		}
	}
	t.Logf("the first of %d clients had got %d answers", len(answers), answers[0].Load())
}
