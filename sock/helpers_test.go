package sock

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"testing"
	"time"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.RealPackage()
	var all allTests
	groupPort = testenv.FreePorts(&all, "127.0.0.1", 1)[0].Port()
	status := testenv.RunWithBallast(m)
	all.cleanup()
	os.Exit(status)
}

// allTests stands for a test in testenv.FreePorts, which reserves one port until cleanup is called.
type allTests struct {
	testing.TB
	cleanup func()
}

func (*allTests) Helper()            {}
func (*allTests) Fatal(args ...any)  { panic(fmt.Sprint(args...)) }
func (a *allTests) Cleanup(f func()) { a.cleanup = f }

var must = testenv.Must

// groupPort is the port of all groups. A Portable socket binds it on every address, so no other socket may have it.
var groupPort uint16

// testPatience ends a test that hangs. Other tests need far less time.
const testPatience = time.Minute

var (
	home4    = netip.MustParseAddrPort(homeHost + ":0")
	home6    = netip.MustParseAddrPort("[::1]:0")
	everyone = netip.AddrPort{}
)

// groupFor returns a multicast group that no other test of this process uses.
var groupFor = func() func() netip.AddrPort {
	n := byte(0)
	return func() netip.AddrPort {
		n++
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{239, 255, 77, n}), groupPort)
	}
}()

func mustOpen(t testing.TB, c Config) *Socket {
	t.Helper()
	s, err := Open(c)
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// payload returns n bytes that identify the datagram id.
func payload(id, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(id + i*7 + i>>8)
	}
	return b
}

// run returns count adjacent datagrams of size bytes. If last is not 0, it is
// the size of the last one.
func run(count, size, last int) []*batch.Datagram {
	memory := make([]byte, 0, count*size)
	var out []*batch.Datagram
	for i := range count {
		n := size
		if i == count-1 && last > 0 {
			n = last
		}
		from := len(memory)
		memory = append(memory, payload(i, n)...)
		out = append(out, &batch.Datagram{Bytes: memory[from : from+n]})
	}
	return out
}

func batchOf(to netip.AddrPort, datagrams ...*batch.Datagram) *batch.SendBatch {
	b := new(batch.SendBatch)
	for _, d := range datagrams {
		b.Add(to, d)
	}
	return b
}

func mustSend(t testing.TB, s *Socket, b *batch.SendBatch) {
	t.Helper()
	must(t, s.Send(b))
}

// got is a received datagram.
type got struct {
	bytes []byte
	from  netip.AddrPort
}

// collect receives until there are n datagrams.
func collect(t testing.TB, s *Socket, n int) []got {
	t.Helper()
	var out []got
	dst := make([]batch.Received, 100)
	for deadline := time.Now().Add(testPatience); len(out) < n; {
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d datagrams arrived; %+v", len(out), n, s.Stats())
		}
		must(t, s.Wait(time.Second))
		k, err := s.Receive(dst)
		must(t, err)
		for i := range dst[:k] {
			out = append(out, splitTrain(&dst[i])...)
		}
	}
	return out
}

func splitTrain(a *batch.Received) (out []got) {
	if len(a.Bytes) == 0 {
		return []got{{from: a.From}}
	}
	for d, rest := []byte(nil), a.Bytes; len(rest) > 0; {
		d, rest = a.Next(rest)
		out = append(out, got{bytes.Clone(d), a.From})
	}
	return out
}

// quiet checks that there is nothing more to receive. The loopback interface
// delivers during the send, so there is no need to wait.
func quiet(t testing.TB, s *Socket) {
	t.Helper()
	if n, err := s.Receive(make([]batch.Received, 10)); n != 0 || err != nil {
		t.Errorf("received %d more (%v)", n, err)
	}
}

// same checks that the received datagrams are the sent ones, in order.
func same(t testing.TB, have []got, from netip.AddrPort, want []*batch.Datagram) {
	t.Helper()
	if len(have) != len(want) {
		t.Fatalf("%d datagrams arrived of %d", len(have), len(want))
	}
	for i, w := range want {
		whole := bytes.Join(w.AppendParts(nil, 0, len(w.Bytes)), nil)
		if !bytes.Equal(have[i].bytes, whole) {
			t.Fatalf("datagram %d: %s, want %s", i, brief(have[i].bytes), brief(whole))
		}
		if from.IsValid() && have[i].from != from {
			t.Fatalf("datagram %d came from %v, want %v", i, have[i].from, from)
		}
	}
}

func brief(b []byte) string { return fmt.Sprintf("%d bytes %x…", len(b), b[:min(len(b), 8)]) }

// find returns the degradation with the given name, or nil.
func find(list []Degradation, what string) *Degradation {
	for i := range list {
		if list[i].What == what {
			return &list[i]
		}
	}
	return nil
}
