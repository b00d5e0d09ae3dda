package main

import (
	"net"
	"strings"
	"testing"

	"github.com/tidwall/redcon"

	"stampede/internal/testkit/testenv"
)

// After HELLO 3, replies have the types of version 3 of the protocol, also in transactions and after replies in version 2.
func TestHello(t *testing.T) {
	_, address := open(t, 1)
	crlf := strings.NewReplacer("|", "\r\n")
	about := "$6|server|$5|redis|$7|version|$5|7.0.0|$4|mode|$10|standalone|$4|role|$6|master|$5|proto|:%|$7|modules|*0|"
	two, three := "*12|"+strings.Replace(about, "%", "2", 1), "%6|"+strings.Replace(about, "%", "3", 1)
	for _, c := range []struct{ commands, want string }{
		{"HELLO", two},
		{"HELLO 2|GET x", two + "$-1|"},
		{"GET x|HELLO 3 AUTH default y SETNAME z|GET x", "$-1|" + three + "_|"},
		{"HELLO 3|HSET h a 1|HGETALL h|HKEYS h|MGET h x|MULTI|GET x|HGETALL h|EXEC|HELLO 2|HGETALL h",
			three + ":1|%1|$1|a|$1|1|*1|$1|a|*2|_|_|+OK|+QUEUED|+QUEUED|*2|_|%1|$1|a|$1|1|" + two + "*2|$1|a|$1|1|"},
		{"HELLO 4|GET x", "-NOPROTO unsupported protocol version|$-1|"},
		{"HELLO x", "-ERR Protocol version is not an integer or out of range|"},
		{"HELLO 3 AUTH a b", "-WRONGPASS invalid username-password pair or user is disabled.|"},
		{"HELLO 3 SETNAME", "-ERR Syntax error in HELLO option 'SETNAME'|"},
		{"HELLO 3|CONFIG GET save|CLIENT SETINFO LIB-NAME x|CLIENT GETNAME", three + "%1|$4|save|$0||+OK|_|"},
		{"CLIENT KILL x", "-ERR unknown subcommand 'KILL'. Try CLIENT HELP.|"},
	} {
		if got, want := replies(t, address, crlf.Replace(c.commands+"|QUIT|")), crlf.Replace(c.want+"+OK|"); got != want {
			t.Errorf("%s:\n%q, want\n%q", c.commands, got, want)
		}
	}
}

// A client may send everything before it reads the first reply.
func TestUnreadReplies(t *testing.T) {
	testenv.OnRequest(t)
	_, address := open(t, 1)
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	page, n := strings.Repeat("x", 200_000), 100
	var commands, want []byte
	commands = append(commands, encode("SET", "page", page)...)
	want = redcon.AppendOK(want)
	for range n {
		commands = append(commands, encode("GET", "page")...)
		want = redcon.AppendBulkString(want, page)
	}
	for range n {
		commands = append(commands, encode("SET", "page", page)...)
		want = redcon.AppendOK(want)
	}
	if _, err := c.Write(append(commands, "QUIT\r\n"...)); err != nil {
		t.Fatal(err)
	}
	want = redcon.AppendOK(want)
	got := make([]byte, len(want))
	for read := 0; read < len(got); {
		k, err := c.Read(got[read:])
		if err != nil {
			t.Fatalf("after %d bytes: %v", read, err)
		}
		read += k
	}
	if string(got) != string(want) {
		t.Error("the replies are wrong")
	}
}

// A load balancer sees from PING whether a replica can answer.
func TestPingWithoutMajority(t *testing.T) {
	s, address := open(t, 1, 2, 3)
	if got := replies(t, address, "PING\r\nQUIT\r\n"); got != "+PONG\r\n+OK\r\n" {
		t.Errorf("before the replica has looked: %q", got)
	}
	s.look()
	s.look()
	if got := replies(t, address, "PING\r\nREADONLY\r\nPING\r\nQUIT\r\n"); !strings.HasPrefix(got, "-"+noEffect) || !strings.HasSuffix(got, "\r\n+OK\r\n+PONG\r\n+OK\r\n") {
		t.Errorf("without a majority: %q", got)
	}
}
