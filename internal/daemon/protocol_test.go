package daemon

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// TestInvalidRequests: a client that breaks the protocol gets the reason and is disconnected.
// Others are not affected.
func TestInvalidRequests(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		witness := r.dial(evs.HandleOptions{})
		before := countResources(t)
		hello := func(least, most uint16) []byte {
			h := ipc.Hello{MinVersion: least, MaxVersion: most}
			return ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpHello}, h.AppendTo(nil))
		}
		good := hello(1, 1)
		then := func(b []byte) []byte { return append(bytes.Clone(good), b...) }
		for _, c := range []struct {
			name   string
			bytes  []byte
			status ipc.Status
			says   string
		}{
			{"a web browser", []byte("GET /status HTTP/1.1\r\nHost: localhost\r\n\r\n"), ipc.StatusMalformed, "length"},
			{"zeroes", make([]byte, 100), ipc.StatusMalformed, "length"},
			{"no hello", ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpFlush}), ipc.StatusMalformed, "flush, not hello"},
			{"a hello of another kind", ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpHello}, make([]byte, 100)), ipc.StatusMalformed, "not the hello"},
			{"a hello that is too long", ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpHello}, make([]byte, 5000)), ipc.StatusMalformed, "length"},
			{"a later version", hello(2, 9), ipc.StatusBadVersion, "version 1, the program 2 to 9"},
			{"an earlier version", hello(0, 0), ipc.StatusBadVersion, "version 1"},
			{"a request without end", then([]byte{0xff, 0xff, 0xff, 0x7f, byte(ipc.OpMcast), 0, 0, 0}), ipc.StatusMalformed, "length"},
			{"a request that is too short", then([]byte{8, 0, 0, 0, byte(ipc.OpMcast), 0, 0, 0}), ipc.StatusMalformed, "too short"},
			{"more keys than there are", then(withCount(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpJoin}), 0xffff)), ipc.StatusMalformed, "too short"},
			{"keys twice", then(withFlags(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpMcast, Groups: make([]wire.Group, 1)}), ipc.FlagSameGroups)), ipc.StatusMalformed, "lists groups"},
			{"a wrong guarantee", then(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpMcast, Guarantee: 4, Groups: make([]wire.Group, 1)})), ipc.StatusBadGuarantee, "without confirmation"},
			{"nothing joined", then(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagJoined})), ipc.StatusNotJoined, "without confirmation"},
			{"too many groups", then(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpMcast, Groups: make([]wire.Group, evs.MaxGroups+1)})), ipc.StatusTooManyGroups, "without confirmation"},
		} {
			s := r.rawClient()
			s.conn.Write(c.bytes)
			a := s.readAnswer()
			if a.Op == ipc.OpHello && a.Status == ipc.StatusOK {
				a = s.readAnswer()
			}
			if a.Op != ipc.Bye || a.Status != c.status || !strings.Contains(string(a.Body), c.says) {
				t.Errorf("%s: op %v, status %v, %q", c.name, a.Op, a.Status, a.Body)
			}
			if a = s.readAnswer(); a.Status != ended {
				t.Errorf("%s: something more: %+v", c.name, a)
			}
			s.conn.Close()
		}
		counts := r.s.counters.byName()
		if counts["bad_version"] != 2 || counts["malformed"] < 8 || counts["refused"] != 3 {
			t.Errorf("%v", counts)
		}
		send(t, witness, 100)
		receive(t, witness, 100)
		before.checkRestored(t)
	})
}

func withCount(b []byte, n uint16) []byte {
	b[12], b[13] = byte(n), byte(n>>8)
	return b
}

func withFlags(b []byte, flags uint8) []byte {
	b[5] |= flags
	return b
}

// TestRefusedRequests: a request that cannot be executed gets an answer, and the connection
// continues.
func TestRefusedRequests(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.rawClient()
		s.hello(0)
		for _, c := range []struct {
			name    string
			request ipc.Request
			body    []byte
			status  ipc.Status
		}{
			{"an operation of the future", ipc.Request{Op: 77}, nil, ipc.StatusUnknownOp},
			{"a second hello", ipc.Request{Op: ipc.OpHello}, nil, ipc.StatusUnknownOp},
			{"a question of the future", ipc.Request{Op: ipc.OpQuery}, []byte("weather"), ipc.StatusUnknownOp},
			{"a command of the future", ipc.Request{Op: ipc.OpCommand}, []byte("dance"), ipc.StatusUnknownOp},
			{"a command that cannot be", ipc.Request{Op: ipc.OpCommand}, []byte("reload"), ipc.StatusUnknownOp},
			{"a client that is not there", ipc.Request{Op: ipc.OpCommand}, []byte("disconnect 4711"), ipc.StatusFailed},
			{"too many groups to join", ipc.Request{Op: ipc.OpJoin, Groups: someGroups(evs.MaxGroups + 1)}, nil, ipc.StatusTooManyGroups},
			{"a message that is confirmed, of a wrong guarantee", ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagConfirm, Guarantee: 9, Groups: make([]wire.Group, 1)}, nil, ipc.StatusBadGuarantee},
			{"one to nothing joined", ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagConfirm | ipc.FlagJoined}, nil, ipc.StatusNotJoined},
			{"to leave what was not joined", ipc.Request{Op: ipc.OpLeave, Groups: make([]wire.Group, 1)}, nil, ipc.StatusOK},
			{"members", ipc.Request{Op: ipc.OpMembers}, nil, ipc.StatusOK},
		} {
			c.request.ID = rand.Uint32()
			s.request(c.request, c.body)
			if a := s.readAnswer(); a.Op != c.request.Op || a.ID != c.request.ID || a.Status != c.status || a.Status != ipc.StatusOK && len(a.Body) == 0 {
				t.Errorf("%s: %v %v %q", c.name, a.Op, a.Status, a.Body)
			}
		}
		if a := s.ask(ipc.Request{Op: ipc.OpJoin, Groups: make([]wire.Group, 1)}); a.Status != ipc.StatusOK {
			t.Errorf("the connection does not go on: %+v", a)
		}
		control := r.rawClient()
		if a := control.hello(ipc.FlagControl); a.Status != ipc.StatusOK {
			t.Fatalf("%+v", a)
		}
		for _, op := range []ipc.Op{ipc.OpJoin, ipc.OpLeave, ipc.OpMcast, ipc.OpFlush} {
			if a := control.ask(ipc.Request{Op: op, Flags: ipc.FlagConfirm}); a.Status != ipc.StatusUnknownOp {
				t.Errorf("%v without a handle: %+v", op, a)
			}
		}
		if n := r.s.Clients(); n != 1 {
			t.Errorf("%d clients: one for control only counts", n)
		}
	})
}

func (s *rawClient) ask(r ipc.Request) ipc.Answer {
	s.t.Helper()
	s.request(r, nil)
	return s.readAnswer()
}

func someGroups(n int) []wire.Group {
	keys := make([]wire.Group, n)
	for i := range keys {
		keys[i] = wire.Group{byte(i), byte(i >> 8), 1}
	}
	return keys
}

// TestNoWait: a request that must not wait for space in the send queue is answered at once.
func TestNoWait(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p, err := evs.New(testConfig(t))
		must(t, err)
		r := serve(t, p, ServerOptions{}) // the processor does not run, so it sends nothing
		for _, lend := range []uint8{0, ipc.FlagLend} {
			s := r.rawClient()
			s.hello(0)
			for status := ipc.StatusOK; status != ipc.StatusQueueFull; {
				s.request(ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagConfirm | ipc.FlagNoWait | lend, Groups: make([]wire.Group, 1)}, make([]byte, 200_000))
				if status = s.readAnswer().Status; status != ipc.StatusOK && status != ipc.StatusQueueFull {
					t.Fatal(status)
				}
			}
		}
	})
}

// TestAnswersBeforeWaiting: a request that waits for space in the send queue does not hold back the answers to earlier ones.
func TestAnswersBeforeWaiting(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		c := testConfig(t)
		c.Limits = evs.Limits{HistoryBytes: 8 << 20, SendQueueBytes: 1 << 20, MaxMessageBytes: 1 << 16}
		p := startProcessor(t, c)
		r := serve(t, p, ServerOptions{})
		h, err := p.Handle(evs.HandleOptions{}) // it receives nothing, so the history fills up
		if err == nil {
			err = h.Join(testContext(t), group)
		}
		for err == nil {
			err = h.McastJoined(testContext(t), evs.Agreed, make([]byte, 10_000))
		}
		if err != evs.ErrWouldBlock {
			t.Fatal(err)
		}
		join := func(name string) []byte {
			return ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpJoin, Groups: []wire.Group{wire.Group(evs.GroupNamed(name))}})
		}
		mcast := func(flags uint8) []byte {
			return ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagConfirm | flags, Groups: make([]wire.Group, 1)}, make([]byte, 10_000))
		}
		for name, waits := range map[string][]byte{
			"a message": mcast(0), "a lent message": mcast(ipc.FlagLend), "a second join": append(join("a"), join("b")...),
		} {
			s := r.rawClient()
			s.hello(0)
			for status := ipc.StatusOK; status == ipc.StatusOK; status = s.readAnswer().Status { // until the send queue is full
				s.conn.Write(mcast(ipc.FlagLend | ipc.FlagNoWait))
			}
			s.conn.Write(append(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpMembers}), waits...))
			if a := s.readAnswer(); a.Op != ipc.OpMembers {
				t.Errorf("%s: %+v", name, a)
			}
		}
	})
}

// TestManyQuestions: the daemon does not gather the answers for a client that asks without end and does not read.
func TestManyQuestions(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.rawClient()
		s.hello(ipc.FlagControl)
		const n = 5000
		var questions []byte
		for range n {
			questions = ipc.AppendRequest(questions, &ipc.Request{Op: ipc.OpQuery}, []byte("stats"))
		}
		go s.conn.Write(questions)
		size := 0
		for range n / 10 {
			size += len(s.readAnswer().Body)
		}
		if got := r.s.counters.Requests.Load(); got >= n {
			t.Errorf("the program has read %d bytes, and %d answers are ready", size, got)
		}
	})
}

// TestIncompleteMessage: if a client ends in the middle of a message, its complete messages are
// sent, and the incomplete one is counted.
func TestIncompleteMessage(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		witness := r.dial(evs.HandleOptions{})
		s := r.rawClient()
		s.hello(0)
		m := ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpMcast, Guarantee: uint8(evs.Agreed), Groups: []wire.Group{wire.Group(group)}}, []byte("a whole one"))
		s.conn.Write(append(bytes.Clone(m), m[:len(m)-8]...))
		s.conn.Close()
		if got := receive(t, witness, 1); len(got) != 1 || got[0] != "a whole one" {
			t.Errorf("%q", got)
		}
		eventually(t, "the interruption", func() bool { return r.s.counters.Interrupted.Load() == 1 })
		if n := r.s.counters.Messages.Load(); n != 1 {
			t.Errorf("%d messages", n)
		}
	})
}

// TestUnreadAnswers: a client that ends without reading its answers has its messages sent, as any other.
func TestUnreadAnswers(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		witness := r.dial(evs.HandleOptions{})
		s := r.rawClient()
		s.hello(0)
		s.conn.CloseRead() // what the daemon writes fails
		s.request(ipc.Request{Op: ipc.OpMembers}, nil)
		eventually(t, "the request", func() bool { return r.s.counters.Requests.Load() == 2 }) // the first is the witness's Join
		s.request(ipc.Request{Op: ipc.OpMcast, Guarantee: uint8(evs.Agreed), Groups: []wire.Group{wire.Group(group)}}, []byte("the last words"))
		s.conn.Close()
		if got := receive(t, witness, 1); len(got) != 1 || got[0] != "the last words" {
			t.Errorf("%q", got)
		}
	})
}

// TestTooManyClients: a client above the limit is refused, and accepted when another one has
// ended. Queries are answered meanwhile.
func TestTooManyClients(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Policy: Policy{MaxClients: 3, MaxUserClients: 3}})
		var hs []*evs.Handle
		for range 3 {
			hs = append(hs, r.dial(evs.HandleOptions{}))
		}
		_, err := evs.Dial(testContext(t), r.socket, evs.HandleOptions{})
		if err == nil || !strings.Contains(err.Error(), "has 3 clients, which is its limit") {
			t.Errorf("a fourth: %v", err)
		}
		if a := r.rawClient().hello(ipc.FlagControl); a.Status != ipc.StatusOK {
			t.Errorf("control: %+v", a)
		}
		hs[0].Close()
		eventually(t, "room", func() bool { return r.s.Clients() == 2 })
		r.dial(evs.HandleOptions{})
	})
}

// TestSilentClient: a program that does not say hello in time is disconnected.
func TestSilentClient(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		defer wantElapsed(t, time.Now(), time.Minute)
		if a := r.rawClient().readAnswer(); a.Op != ipc.Bye || a.Status != ipc.StatusClosed || string(a.Body) != "no hello within 1m0s" {
			t.Errorf("%+v, %q", a, a.Body)
		}
	})
}

// TestGoneBeforeHello: a program that gives up early has not broken the protocol.
func TestGoneBeforeHello(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.rawClient().conn.Close()
		eventually(t, "its end", func() bool { return r.s.counters.Ended.Load() == 1 })
		if n := r.s.counters.Malformed.Load(); n > 0 {
			t.Errorf("%d malformed requests", n)
		}
	})
}

// TestFailuresToAccept: while the daemon can accept no connections, for example because it has no file descriptors left, it says so
// once, and not twenty times a second.
func TestFailuresToAccept(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		told := make(chan string, 1000)
		p, r := startProcessor(t, testConfig(t)), &rig{t: t, socket: t.TempDir() + "/s"}
		defer p.Close()
		s := NewServer(p, ServerOptions{Logger: slog.New(slog.NewTextHandler(lines(told), nil))})
		defer s.Close()
		go s.Serve(&failingListener{bubble.Listen(t, r.socket), 20})
		began := time.Now()
		if a := r.rawClient().hello(0); a.Status != ipc.StatusOK {
			t.Errorf("%+v", a)
		}
		wantElapsed(t, began, time.Second)
		if n := len(told); n != 1 || !strings.Contains(<-told, "cannot accept") {
			t.Errorf("the log has %d lines, want one about the failures", n)
		}
	})
}

// failingListener has no file descriptor for a number of calls.
type failingListener struct {
	ipcio.Listener
	failures int
}

func (l *failingListener) Accept() (net.Conn, error) {
	if l.failures--; l.failures >= 0 {
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

// lines gets what is written, or drops it if it is full.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

// TestTooManyConnections: one connection more than the limit is refused, and accepted when
// others have closed theirs.
func TestTooManyConnections(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Policy: Policy{MaxClients: 1, MaxUserClients: 1 + extraConnections}})
		var silent []net.Conn
		for range 1 + 2*extraConnections { // this user is an operator
			silent = append(silent, r.rawClient().conn)
		}
		eventually(t, "all connections", func() bool { return r.s.counters.Connected.Load() == uint64(len(silent)) })
		if a := r.rawClient().readAnswer(); a.Op != ipc.Bye || a.Status != ipc.StatusTooManyClients {
			t.Errorf("%+v", a)
		}
		for _, c := range silent {
			c.Close()
		}
		eventually(t, "room", func() bool { return r.s.counters.Ended.Load() == uint64(len(silent)) })
		r.dial(evs.HandleOptions{})
	})
}

// TestPolicy: which users may connect, hold the group, and give commands.
func TestPolicy(t *testing.T) {
	own := uint32(os.Geteuid())
	listed, other := own+7, own+8 // neither is root, nor whoever runs this
	nobody := Accounts{UIDs: []uint32{listed}, GIDs: []uint32{65533}}
	somebody := ipcio.Credentials{UID: other, GID: 1000}
	for _, c := range []struct {
		policy               Policy
		who                  ipcio.Credentials
		allow, hold, command bool
	}{
		{Policy{}, somebody, true, false, false},
		{Policy{Allow: nobody}, somebody, false, false, false},
		{Policy{Allow: nobody}, ipcio.Credentials{UID: listed}, true, false, false},
		{Policy{Allow: nobody}, ipcio.Credentials{UID: other, GID: 65533}, true, false, false},
		{Policy{Hold: nobody}, ipcio.Credentials{UID: listed}, true, true, false},
		{Policy{Admin: nobody}, ipcio.Credentials{UID: other, GID: 65533}, true, false, true},
		{Policy{Allow: nobody, Hold: nobody}, ipcio.Credentials{UID: other, GID: 1000, Groups: []uint32{5, 65533}}, true, true, false},
		{Policy{Allow: nobody}, ipcio.Credentials{UID: 0}, true, true, true},
		{Policy{Allow: nobody}, ipcio.Credentials{UID: own}, true, true, true},
	} {
		if got := c.policy.mayConnect(c.who); got != c.allow {
			t.Errorf("%+v, %+v: allow %v", c.policy, c.who, got)
		}
		if got := c.policy.mayHold(c.who); got != c.hold {
			t.Errorf("%+v, %+v: hold %v", c.policy, c.who, got)
		}
		if got := c.policy.mayAdminister(c.who); got != c.command {
			t.Errorf("%+v, %+v: command %v", c.policy, c.who, got)
		}
	}
}

// TestReload: a reload applies to later requests. If it fails, nothing changes.
func TestReload(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		next, failure := Policy{MaxClients: 1}, error(nil)
		r := newRig(t, ServerOptions{Reload: func() (Policy, []string, error) { return next, []string{"mtu"}, failure }})
		r.dial(evs.HandleOptions{})
		r.dial(evs.HandleOptions{})
		s := r.rawClient()
		s.hello(ipc.FlagControl)
		s.request(ipc.Request{Op: ipc.OpCommand}, []byte("reload"))
		if a := s.readAnswer(); a.Status != ipc.StatusOK || string(a.Body) != `{"restart":["mtu"]}` {
			t.Errorf("%v %s", a.Status, a.Body)
		}
		if _, err := evs.Dial(testContext(t), r.socket, evs.HandleOptions{}); err == nil {
			t.Error("a third client, where one may be")
		}
		next, failure = Policy{}, errors.New("line 7: nonsense")
		s.request(ipc.Request{Op: ipc.OpCommand}, []byte("reload"))
		if a := s.readAnswer(); a.Status != ipc.StatusFailed || !strings.Contains(string(a.Body), "line 7: nonsense") {
			t.Errorf("%v %s", a.Status, a.Body)
		}
		if n := r.s.policy.Load().MaxClients; n != 1 {
			t.Errorf("max clients %d after a reload that failed", n)
		}
	})
}

// TestRaisedGuarantees: with RaiseGuarantees, UNORDERED and FIFO messages are sent as AGREED.
func TestRaisedGuarantees(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Policy: Policy{RaiseGuarantees: true}})
		h := r.dial(evs.HandleOptions{})
		for g := evs.Unordered; g <= evs.Safe; g++ {
			must(t, h.McastJoined(testContext(t), g))
		}
		want := []evs.Guarantee{evs.Agreed, evs.Agreed, evs.Agreed, evs.Safe}
		for e, err := range h.Events(testContext(t)) {
			must(t, err)
			if e.Kind != evs.Deliver {
				continue
			}
			if e.Guarantee != want[0] {
				t.Errorf("%v, want %v", e.Guarantee, want[0])
			}
			if want = want[1:]; len(want) == 0 {
				return
			}
		}
	})
}

// TestDialRefusals: Dial returns an error for anything that is not a working daemon.
func TestDialRefusals(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		path := t.TempDir() + "/s"
		dial := func() error {
			h, err := evs.Dial(testContext(t), path, evs.HandleOptions{})
			if err == nil {
				h.Close()
			}
			return err
		}
		if err := dial(); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("no socket: %v", err)
		}
		l := testenv.ListenUnix(t, path)
		l.SetUnlinkOnClose(false)
		l.Close()
		if err := dial(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("nobody listens: %v", err)
		}
		for name, answer := range map[string]func(net.Conn){
			"it closes":         func(c net.Conn) {},
			"it says nonsense":  func(c net.Conn) { c.Write([]byte("220 mail.example.com ESMTP ready\r\n")) },
			"a short welcome":   func(c net.Conn) { a := ipc.Answer{Op: ipc.OpHello}; c.Write(a.AppendTo(nil)) },
			"no event socket":   func(c net.Conn) { c.Write(welcome(1)) },
			"another version":   func(c net.Conn) { c.Write(welcome(2)) },
			"half of a welcome": func(c net.Conn) { c.Write(welcome(1)[:30]) },
		} {
			os.Remove(path)
			fake := bubble.Listen(t, path)
			go func() {
				c, err := fake.Accept()
				if err != nil {
					return
				}
				c.Read(make([]byte, 1000))
				answer(c)
				c.Close()
			}()
			ends := name == "it closes" || name == "half of a welcome"
			if err := dial(); err == nil || !strings.HasPrefix(err.Error(), "evs: ") || errors.Is(err, evs.ErrClosed) != ends {
				t.Errorf("%s: %v", name, err)
			}
			fake.Close()
		}
	})
}

func welcome(version uint16) []byte {
	w := ipc.Welcome{Version: version}
	a := ipc.Answer{Op: ipc.OpHello, Body: w.AppendTo(nil)}
	return a.AppendTo(nil)
}
