package fuzz

import (
	"bytes"
	"crypto/subtle"
	"strings"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// nonces has the tag of the datagram that each key stream has sealed. Two key streams are equal only if their keys and
// nonces are, so the check needs to know neither how keys are derived, nor where a nonce comes from.
type nonces map[keyStream][wire.TagBytes]byte

// keyStream is the first bytes that a cipher has added to a datagram.
type keyStream [16]byte

// checkNonce checks that the key and nonce with which n has sealed p have sealed no other datagram. A repair with
// the same nonce is the same datagram again, and has the same tag.
func (o *oracle) checkNonce(n *node, p Packet) {
	kind := kindOf(p.Bytes)
	opened, v := n.Config.Sealer.Peek(bytes.Clone(p.Bytes))
	if v != wire.OK {
		o.t.Fatalf("processor %d cannot open its own %v: %v", n.id, kind, v)
	}
	var stream keyStream
	subtle.XORBytes(stream[:], p.Bytes[wire.ClearBytes:][:len(stream)], opened[wire.ClearBytes:])
	tag := [wire.TagBytes]byte(p.Bytes[len(opened):])
	if earlier, ok := o.nonces[stream]; ok && earlier != tag {
		o.t.Fatalf("processor %d seals a %v with the key and the nonce of another datagram", n.id, kind)
	}
	o.nonces[stream] = tag
}

// zeros is a broken source of random bytes.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

func TestNonceMaySealOnlyTheSameDatagramAgain(t *testing.T) {
	for second, want := range map[string]string{"first": "", "other": "the nonce of another datagram"} {
		run := &trial{TB: t}
		failed := run.fails(func(t *trial) {
			o := &oracle{t: t, nonces: nonces{}}
			o.net = newNetwork(settings{members: 2, sealed: true}, cluster, o)
			form(o.net)
			n := o.net.nodes[0]
			n.Config.Sealer.Random, n.Config.Sealer.Clock = zeros{}, nil // so that the fresh bits repeat
			for _, body := range []string{"first", second} {
				b := append(make([]byte, wire.HeaderBytes), body...)
				wire.PutHeader(b, &wire.Header{
					Kind: wire.KindStream, Length: uint16(len(b)), Sender: n.id, Cluster: cluster, Config: n.Session().Tag(), Seq: 1000,
				})
				var in, out batch.SendBatch
				in.Add(address(2), &batch.Datagram{Bytes: b})
				n.Config.Sealer.Seal(&in, &out)
				for p := range n.packets(&out) {
					o.sent(p)
				}
			}
		})
		if failed != (want != "") || !strings.Contains(run.failure, want) {
			t.Errorf("%s: the finding is %q, want %q", second, run.failure, want)
		}
	}
}
