package machines

import (
	"bufio"
	"fmt"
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

func (s *site) replicasSurviveAPowerCut(t *testing.T) {
	const clientsPerReplica, enoughAnswers = 4, 100
	all := s.use(t, 3)
	startReplicas(t, all)

	// The clients run outside the machines, so that they remember their answers. Each increments a key of its own.
	answers := make([]atomic.Int64, clientsPerReplica*len(all))
	for i := range answers {
		var conn net.Conn
		var err error
		testenv.Must(t, s.switches.Enter(func() { conn, err = net.Dial("tcp", fmt.Sprintf("10.0.0.%d:6379", 1+i%len(all))) }))
		testenv.Must(t, err)
		defer conn.Close()
		go func() {
			for replies := bufio.NewReader(conn); ; {
				fmt.Fprintf(conn, "INCR key%d\r\n", i)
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
		for id, reply := range run(t, all, fmt.Sprintf("redis INCRBY key%d 0", i)) {
			if n, err := strconv.ParseInt(strings.TrimPrefix(reply, ":"), 10, 64); err != nil || n < answered || n > answered+1 {
				t.Errorf("the last answer for key%d was %d, and replica %d now has %s", i, answered, id+1, reply)
			}
		}
	}
	t.Logf("the first of %d clients had got %d answers", len(answers), answers[0].Load())
}
