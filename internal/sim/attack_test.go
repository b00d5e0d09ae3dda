package sim

import (
	"bytes"
	"strings"
	"testing"

	"stampede/internal/protocol/seal"
	"stampede/wire"
)

// Nobody takes a forgery without the key, whatever it says, and replays change nothing.
func TestSealedProcessorsNeedNoTrust(t *testing.T) {
	script := strings.Replace(formed, "start all", "set seal on\nstart all", 1) + `
send 1 agreed m times 50 every 1ms
send 2 safe n times 50 every 1ms
`
	for _, kind := range []string{"stream", "ack", "join", "beacon", "propose", "answer", "hold", "install"} {
		script += "forge " + kind + " Header.Seq=+1 times 20 every 1ms\n"
		script += "replay " + kind + " times 20 every 1ms\n"
		script += "replay " + kind + " spoofed times 20 every 1ms\n"
	}
	var r Runner
	res := r.Run(parse(t, script+"wait 100ms\n"), Options{})
	if res.Failure != nil || r.w.lied {
		t.Errorf("%v; somebody took a forgery: %v", res.Failure, r.w.lied)
	}
	if c := res.Coverage; c.Lies < 100 || c.Replays < 200 || c.Nonces < 100 {
		t.Errorf("too little happened: %+v", c)
	}
}

// TestLiesOfEachKind lets a member forge a datagram of each kind. This must work even if no processor has sent a
// datagram of that kind yet.
func TestLiesOfEachKind(t *testing.T) {
	var r Runner
	for name := range datagramKinds {
		res := r.Run(parse(t, formed+"send 1 agreed m\nwait 50ms\nlie 1 "+name+" Header.Aru=+1 to 2\nwait 50ms\n"), Options{})
		if res.Failure != nil || res.Coverage.Lies != 1 {
			t.Errorf("%s: %d lies, %v", name, res.Coverage.Lies, res.Failure)
		}
	}
}

// A nonce may only seal the same datagram again.
func TestNoncesThatAreUsedTwiceAreFound(t *testing.T) {
	var r Runner
	if res := r.Run(parse(t, formed), Options{}); res.Failure != nil {
		t.Fatal(res.Failure)
	}
	w := &r.w
	clear := make([]byte, wire.HeaderBytes)
	wire.PutHeader(clear, &wire.Header{Kind: wire.KindStream, Sender: 1, Config: 2, Seq: 3})
	b := append(bytes.Clone(clear), make([]byte, seal.Overhead(wire.KindStream))...)
	b[wire.HeaderBytes] = 1 // the tag
	w.nonces.checkNonce(w.nodes[0], b, clear)
	w.nonces.checkNonce(w.nodes[0], b, clear)
	if w.failure != nil {
		t.Errorf("a datagram that is repeated counts as another one: %v", w.failure)
	}
	b[wire.HeaderBytes]++
	w.nonces.checkNonce(w.nodes[0], b, clear)
	if w.failure == nil || w.failure.Class != "nonce" {
		t.Errorf("two datagrams under one nonce: %v", w.failure)
	}
}
