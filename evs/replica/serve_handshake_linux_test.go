package replica

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stampede/internal/testkit/testenv"
)

// The connections are pipes, so a turn ends after blindTurn, whether the client is silent or its handshake is slow.
func TestHandshakesTakeTurnsNewestFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &handshakeGate{free: 1}
		began := time.Now()
		turns := make([]time.Duration, 4)
		for i := range turns {
			near, far := net.Pipe()
			defer near.Close()
			go g.handshake(t.Context(), tls.Server(far, new(tls.Config)))
			go func() {
				near.Write([]byte{22})
				turns[i] = time.Since(began) / blindTurn
			}()
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if g.enter(ctx) {
			t.Error("two handshakes have a turn")
		}
		synctest.Sleep(time.Second)
		if !slices.Equal(turns, []time.Duration{0, 3, 2, 1}) || g.free != 1 {
			t.Errorf("the turns are %d, and %d are free", turns, g.free)
		}
	})
}

func clientHello() []byte {
	near, far := net.Pipe()
	defer far.Close()
	go tls.Client(near, &tls.Config{ServerName: "replica"}).Handshake()
	b := make([]byte, 1<<14)
	n, _ := far.Read(b)
	return b[:n]
}

func TestOnlyAHandshakeThatComputesHasATurn(t *testing.T) {
	testenv.Real(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer l.Close()
	sending := func(b []byte) (near, far net.Conn) {
		near, err := net.Dial("tcp", l.Addr().String())
		testenv.Must(t, err)
		t.Cleanup(func() { near.Close() })
		far, err = l.Accept()
		testenv.Must(t, err)
		t.Cleanup(func() { far.Close() })
		near.Write(b)
		return near, far
	}
	hello := clientHello()
	_, key, _ := ed25519.GenerateKey(nil)
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{{0}}, PrivateKey: key}}}

	for _, n := range []int{0, 1, len(hello) - 1} {
		_, far := sending(hello[:n])
		far.SetDeadline(time.Now().Add(20 * time.Millisecond))
		if err := new(handshakeGate).handshake(t.Context(), tls.Server(far, config)); err == errNoTurn {
			t.Errorf("a client that is silent after %d bytes has waited for a turn", n)
		}
	}

	// This client is silent after its first message, so only the reply can end the turn.
	_, far := sending(hello)
	probe := newHandshakeProbe(far)
	if complete, err := probe.awaitClientHello(); !complete || err != nil {
		t.Fatalf("the first message is complete: %v, %v", complete, err)
	}
	go tls.Server(far, config).Handshake()
	g := new(handshakeGate)
	ctx := testenv.Context(t)
	g.leaveAfterReply(probe, 0, time.Hour, ctx.Done())
	testenv.Must(t, ctx.Err())

	near, far := sending(hello)
	near.Close()
	probe = newHandshakeProbe(far)
	for !probe.clientHasLeft() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	if err := g.handshake(ctx, tls.Server(far, config)); err != io.EOF || probe.segmentsSent() > 0 {
		t.Errorf("a client that has left gets %d segments: %v", probe.segmentsSent(), err)
	}
}

func FuzzFirstRecord(f *testing.F) {
	f.Add([]byte("\x16\x03\x01\x00\x05\x01\x00\x00\x01"))
	f.Add([]byte("\x16\x03\x01\xff\xff\x01\x00\x00\x01"))
	f.Fuzz(func(t *testing.T, head []byte) {
		if needed, complete := firstRecord(head); needed > 5+1<<14 || complete && needed < tlsHeadBytes {
			t.Errorf("%x needs %d bytes, and is then complete: %v", head, needed, complete)
		}
	})
}
