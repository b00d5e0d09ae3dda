package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// open returns a server with a replica in memory, and its address. Only processor 1 is there.
func open(t *testing.T, voters ...evs.ProcessorID) (s *server, address string) {
	t.Helper()
	return openWith(t, 1<<30, voters...)
}

// openWith does the same with a limit for the memory.
func openWith(t *testing.T, memory int64, voters ...evs.ProcessorID) (s *server, address string) {
	t.Helper()
	testenv.Real(t)
	p, err := evs.New(evs.Config{Cluster: t.Name(), ID: 1, Bind: netip.MustParseAddrPort("127.0.0.1:0")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s = &server{stopping: context.Background(), store: &store{}, timeout: time.Hour, memory: memory, maxMessage: h.MaxMessageBytes()}
	if s.replica, err = replica.Open(t.Context(), h, s.store, replica.Options{Name: "kv", InMemory: true, Voters: voters}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.replica.Close() })
	if err := p.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go s.serve(l)
	return s, l.Addr().String()
}

// replies returns all that a server replies to commands, up to the end of the connection.
func replies(t *testing.T, address, commands string) string {
	t.Helper()
	c := dial(t, address)
	go c.Write([]byte(commands))
	all, err := io.ReadAll(c)
	if err != nil {
		t.Fatal(err)
	}
	return string(all)
}

// Commands that arrive together get their replies in order, whoever gives them.
func TestConnection(t *testing.T) {
	_, address := open(t, 1)
	for _, c := range []struct{ commands, want string }{
		{"PING", "+PONG"},
		{"SET a 1|PING|GET a|ECHO x|INCR a|GET a", "+OK|+PONG|$1|1|$1|x|:2|$1|2"},
		{"GET a|FOO|GET", "$1|2|-ERR unknown command 'FOO', with args beginning with: |-ERR wrong number of arguments for 'get' command"},
		{"MULTI|INCR a|PING|GET a|EXEC|GET a", "+OK|+QUEUED|+QUEUED|+QUEUED|*3|:3|+PONG|$1|3|$1|3"},
		{"INCR a|MULTI|INCR a|DISCARD|GET a", ":4|+OK|+QUEUED|+OK|$1|4"},
		{"MULTI|INCR a|GET|EXEC|GET a", "+OK|+QUEUED|-ERR wrong number of arguments for 'get' command|-EXECABORT Transaction discarded because of previous errors.|$1|4"},
		{"MULTI|MULTI|EXEC|EXEC", "+OK|-ERR MULTI calls can not be nested|*0|-ERR EXEC without MULTI"},
		{"MULTI|INFO|EXEC", "+OK|-ERR Command not allowed inside a transaction|-EXECABORT Transaction discarded because of previous errors."},
		{"SELECT 0|SELECT 1", "+OK|-ERR DB index is out of range"},
		{"SET a 5|READONLY|GET a|READWRITE|GET a", "+OK|+OK|$1|5|+OK|$1|5"},
		{"CONFIG GET save|CONFIG GET x|COMMAND DOCS", "*2|$4|save|$0||*0|*0"},
		{"||PING", "+PONG"},
	} {
		crlf := strings.NewReplacer("|", "\r\n")
		if got, want := replies(t, address, crlf.Replace(c.commands+"|QUIT|")), crlf.Replace(c.want+"|+OK|"); got != want {
			t.Errorf("%s:\n%q, want\n%q", c.commands, got, want)
		}
	}
}

func TestBadInput(t *testing.T) {
	testenv.OnRequest(t)
	_, address := open(t, 1)
	for _, commands := range []string{
		"*1\r\n$-5\r\nabcdefgh\r\n",
		"*1\r\n$9223372036854775807\r\nabcdefgh\r\n",
		"*-1\r\n",
		"*2\r\n:1\r\n",
		"*1\r\n$1\r\nabc\r\n",
		"GET \"a\r\n",
		("*1000000000\r\n" + strings.Repeat("$1\r\na\r\n", maxCommand/7))[:maxCommand],
		strings.Repeat("x", maxCommand),
	} {
		if got := replies(t, address, commands); !strings.HasPrefix(got, "-ERR Protocol error: ") {
			t.Errorf("%.40q: %q", commands, got)
		}
	}
	long := string(encode("SET", "a", strings.Repeat("x", 2<<20)))
	if got := replies(t, address, long+"PING\r\nQUIT\r\n"); !strings.HasPrefix(got, "-ERR ") || !strings.HasSuffix(got, "\r\n+PONG\r\n+OK\r\n") {
		t.Errorf("a command that is too long: %q", got)
	}
}

// Commands that are sent together take several batches if they are long.
func TestPipeline(t *testing.T) {
	_, address := open(t, 1)
	var commands, want []byte
	for i := range 20_000 {
		commands = append(commands, encode("INCR", "a")...)
		want = redcon.AppendInt(want, int64(i+1))
	}
	got := replies(t, address, string(commands)+"QUIT\r\n")
	if got != string(want)+"+OK\r\n" {
		t.Errorf("%d bytes of replies end in %q", len(got), got[max(0, len(got)-100):])
	}
}

// backlog is a connection whose reads return all of a pipeline without a pause.
type backlog struct {
	*net.TCPConn
	input *strings.Reader
}

func (b backlog) Read(p []byte) (int, error) { return b.input.Read(p) }

func TestWaitingWritesShareABatchThatFitsInAMessage(t *testing.T) {
	set := string(encode("SET", "a", strings.Repeat("x", 5000)))
	long := string(encode("SET", "a", strings.Repeat("x", 2<<20)))
	const ok = "+OK\r\n"
	for _, c := range []struct {
		name, input, replies string
		maxMessage, batches  int
	}{
		{name: "writes", input: strings.Repeat(set, 12), replies: strings.Repeat(ok, 12), maxMessage: 1 << 20, batches: 1},
		{name: "short messages", input: strings.Repeat(set, 12), replies: strings.Repeat(ok, 12), maxMessage: 64 << 10, batches: 4},
		{name: "a long command", input: set + long, replies: ok + "-ERR ", maxMessage: 1 << 20, batches: 1},
		{
			name: "a long transaction", input: set + "MULTI\r\n" + strings.Repeat(set, 250) + "EXEC\r\n",
			replies: ok + ok + "+QUEUED\r\n", maxMessage: 1 << 20, batches: 1,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, address := open(t, 1)
			s.maxMessage = c.maxMessage
			dial(t, address).do(t, "DEL", "a") // The service is available from here on.
			before := s.replica.Stats().Commands
			client, served := connect(t, s)
			client.send(t, []byte("x")) // This stays unread, so input always seems to wait.
			for !served.hasInput() {
				time.Sleep(time.Millisecond)
			}
			served.Conn = backlog{served.Conn.(*net.TCPConn), strings.NewReader(c.input + "QUIT\r\n")}
			testenv.Must(t, served.serve())
			got := make([]byte, len(c.replies))
			if _, err := io.ReadFull(client, got); err != nil || string(got) != c.replies {
				t.Errorf("the replies begin with %q, %v", got, err)
			}
			if batches := s.replica.Stats().Commands - before; batches != uint64(c.batches) {
				t.Errorf("%d batches, want %d", batches, c.batches)
			}
		})
	}
}

// idling is a connection that calls idle where a client would pause after its input.
type idling struct {
	backlog
	idle func()
}

func (c idling) Read(p []byte) (int, error) {
	if c.input.Len() == 0 {
		c.idle()
	}
	return c.backlog.Read(p)
}

func TestIdleClientKeepsNoMemoryOfALongCommand(t *testing.T) {
	s, address := open(t, 1)
	value := strings.Repeat("x", 500_000)
	client, served := connect(t, s)
	input := strings.NewReader(string(encode("SET", "a", value)) + string(encode("SET", "b", "y"+value)))
	kept := -1
	served.Conn = idling{backlog{served.Conn.(*net.TCPConn), input}, func() { kept = cap(served.batch.commands) }}
	if err := served.serve(); err != io.EOF {
		t.Fatal(err)
	}
	if kept < 0 || kept > readBytes {
		t.Errorf("the idle client keeps %d bytes for its next batch", kept)
	}
	const want = "+OK\r\n+OK\r\n"
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil || string(got) != want {
		t.Errorf("the replies are %q, %v", got, err)
	}
	if got := replies(t, address, "STRLEN a\r\nSTRLEN b\r\nQUIT\r\n"); got != ":500000\r\n:500001\r\n+OK\r\n" {
		t.Errorf("the lengths are %q", got)
	}
}

// fullListener fails once, as if the process had no free file descriptor.
type fullListener struct {
	net.Listener
	failed bool
}

func (l *fullListener) Accept() (net.Conn, error) {
	if !l.failed {
		l.failed = true
		return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
	}
	return l.Listener.Accept()
}

// Many clients do not end the replica.
func TestNoFreeDescriptor(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go (&server{stopping: context.Background()}).serve(&fullListener{Listener: l})
	if got := replies(t, l.Addr().String(), "PING\r\nQUIT\r\n"); got != "+PONG\r\n+OK\r\n" {
		t.Errorf("%q", got)
	}
}

func TestMinority(t *testing.T) {
	s, address := open(t, 1, 2, 3)
	s.timeout = time.Millisecond
	for _, command := range []string{"SET a 1", "GET a"} {
		if got := dial(t, address).do(t, strings.Fields(command)...); !strings.HasPrefix(got, "-CLUSTERDOWN: the command had no effect: ") {
			t.Errorf("%s: %q", command, got)
		}
	}
	if got := replies(t, address, "READONLY\r\nGET a\r\nQUIT\r\n"); got != "+OK\r\n$-1\r\n+OK\r\n" {
		t.Errorf("a read without the others: %q", got)
	}
}

// go-redis repeats a whole pipeline if its first reply begins with CLUSTERDOWN and a space, and that command can arrive alone.
func TestNoRefusalInvitesARepetition(t *testing.T) {
	s, address := open(t, 1, 2, 3)
	s.timeout = time.Millisecond
	s.down.Store(new("no majority"))
	for _, commands := range []string{"INCR a\r\n", "PING\r\n", "INCR a\r\nINCR a\r\n", "PING\r\nINCR a\r\n"} {
		c := dial(t, address)
		c.send(t, []byte(commands))
		if got, err := bufio.NewReader(c).ReadString('\n'); !strings.HasPrefix(got, "-CLUSTERDOWN: ") {
			t.Errorf("%q: %q, %v", commands, got, err)
		}
	}
}

// connect returns both ends of a connection that nothing serves yet.
func connect(t *testing.T, s *server) (*client, *conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer l.Close()
	c := dial(t, l.Addr().String())
	accepted, err := l.Accept()
	testenv.Must(t, err)
	t.Cleanup(func() { accepted.Close() })
	return c, &conn{server: s, output: &output{Conn: accepted, unsent: &s.unsent, most: s.memory}}
}

func TestPipelineWithPausesWaitsOnlyOnceInAnOutage(t *testing.T) {
	s, _ := open(t, 1, 2, 3)
	c, served := connect(t, s)
	served.batch.reset()
	s.timeout = time.Millisecond
	_, err := served.handleAll([]byte("INCR a\r\n"))
	testenv.Must(t, err)
	testenv.Must(t, served.flush(false))
	s.timeout = time.Hour
	if !served.refusesAtOnce() {
		t.Fatal("the next command would wait again")
	}
	_, err = served.handleAll([]byte("INCR a\r\n"))
	testenv.Must(t, err)
	go served.flush(false)
	in := bufio.NewReader(c)
	for range 2 {
		if got, err := in.ReadString('\n'); !strings.HasPrefix(got, "-"+noEffect) {
			t.Errorf("%q, %v", got, err)
		}
	}
	if (&conn{server: s, failedAt: time.Now().Add(-s.timeout)}).refusesAtOnce() {
		t.Error("a failure of long ago still counts")
	}
}

func TestRefusalCoversTheWaitingInputAndNoMore(t *testing.T) {
	s, address := open(t, 1)
	if got := dial(t, address).do(t, "DEL", "a"); got != ":0\r\n" { // The service is available from here on.
		t.Fatal(got)
	}
	c, served := connect(t, s)
	served.failedAt = time.Now()
	served.hasBacklog = true
	const count = 3000 // more than one read takes
	c.send(t, []byte(strings.Repeat("INCR a\r\n", count)+"READONLY\r\nGET a\r\n"))
	go served.serve()
	want := strings.Repeat("-"+noEffect+errAfterFailure.Error()+"\r\n", count) + "+OK\r\n$-1\r\n"
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("the replies end in %q, %v", got[len(got)-100:], err)
	}
	if got := c.do(t, "INCR", "a"); got != ":1\r\n" {
		t.Errorf("the next command gets %q", got)
	}
}

// Keys expire though no command changes the state.
func TestExpiry(t *testing.T) {
	s, address := open(t, 1)
	c := dial(t, address)
	c.do(t, "SET", "a", "1", "PX", "1")
	for c.do(t, "GET", "a") != "$-1\r\n" {
	}
	c.do(t, "SET", "b", "1", "PX", "1")
	for keys := 1; keys > 0; {
		s.look()
		s.replica.Peek(func() { keys = s.store.keys })
	}
}

func TestMemory(t *testing.T) {
	s, address := openWith(t, 1000, 1)
	c := dial(t, address)
	c.do(t, "SET", "a", strings.Repeat("x", 1000))
	s.look()
	if got := c.do(t, "SET", "b", "1"); !strings.HasPrefix(got, "-OOM ") {
		t.Errorf("SET: %q", got)
	}
	c.do(t, "DEL", "a")
	s.look()
	if got := c.do(t, "SET", "b", "1"); got != "+OK\r\n" {
		t.Errorf("SET, when there is memory again: %q", got)
	}
}

// Web pages can send HTTP requests to any address, with commands in the body.
func TestHTTPRequest(t *testing.T) {
	_, address := open(t, 1)
	for _, request := range []string{
		"POST / HTTP/1.1\r\nHost: x\r\n\r\nSET a 1\r\n",
		"PUT /a HTTP/1.1\r\nhost: x\r\n\r\nSET a 1\r\n",
		"MULTI\r\nSET a 1\r\nPOST / HTTP/1.1\r\nEXEC\r\n",
	} {
		if got := replies(t, address, request); strings.Contains(got, "$") {
			t.Errorf("%q: %q", request, got)
		}
	}
	if got := dial(t, address).do(t, "EXISTS", "a"); got != ":0\r\n" {
		t.Errorf("EXISTS: %q", got)
	}
}

// Commands that clients begin and do not finish take no more memory than there is.
func TestUnfinished(t *testing.T) {
	s, address := openWith(t, 3*8*maxCommand, 1)
	begin := string(encode("SET", "a", strings.Repeat("x", 3<<20))[:3<<20])
	var waiting []*client
	for range 3 {
		c := dial(t, address)
		c.send(t, []byte("MULTI\r\n"+begin))
		waiting = append(waiting, c)
	}
	for s.held.Load() < 3*(maxCommand-readBytes) {
		time.Sleep(time.Millisecond)
	}
	if got := replies(t, address, begin); !strings.HasPrefix(got, "-OOM ") {
		t.Errorf("a command for which there is no room: %.100q", got)
	}
	if got := replies(t, address, "SET a 1\r\nQUIT\r\n"); got != "+OK\r\n+OK\r\n" {
		t.Errorf("a short command: %q", got)
	}
	for _, c := range waiting {
		c.Close()
	}
	for s.held.Load() != 0 {
		time.Sleep(time.Millisecond)
	}
}

func TestTooManyClients(t *testing.T) {
	s, address := open(t, 1)
	s.clients.Add(maxClients)
	if got, err := io.ReadAll(dial(t, address)); err != nil || string(got) != "-ERR max number of clients reached\r\n" {
		t.Errorf("%q, %v", got, err)
	}
	s.clients.Add(-maxClients)
	if got := replies(t, address, "PING\r\nQUIT\r\n"); got != "+PONG\r\n+OK\r\n" {
		t.Errorf("%q", got)
	}
}

// A command that still waits is withdrawn when its client closes the connection.
func TestClientThatGivesUp(t *testing.T) {
	s, address := open(t, 1, 2, 3) // there is no majority
	c := dial(t, address)
	c.send(t, encode("INCR", "a"))
	for s.clients.Load() != 1 {
		time.Sleep(time.Millisecond)
	}
	c.Close()
	for s.clients.Load() != 0 {
		time.Sleep(time.Millisecond)
	}
}
