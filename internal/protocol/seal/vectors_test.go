package seal

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// testdata/vectors.json lets a second implementation check itself. It has a cluster key, the keys
// that are derived from it, and datagrams of each class. They arrive in the order of the file.

const vectorsFile = "testdata/vectors.json"

var update = flag.Bool("update", false, "write "+vectorsFile)

type vectors struct {
	Comment       string              `json:"comment"`
	Cluster       uint64              `json:"cluster"`
	Key           string              `json:"key"`
	KeyID         string              `json:"key_id"`
	MembershipKey string              `json:"membership_key"`
	Random        string              `json:"random"` // from which each random nonce is made
	Configuration vectorConfiguration `json:"configuration"`
	Datagrams     []vector            `json:"datagrams"`
}

type vectorConfiguration struct {
	Epoch          uint64         `json:"epoch"`
	Representative uint32         `json:"representative"`
	Incarnation    uint64         `json:"incarnation"`
	Tag            string         `json:"tag"`
	Members        []vectorMember `json:"members"`
}

type vectorMember struct {
	ID   uint32      `json:"id"`
	Salt string      `json:"salt"`
	Keys []vectorKey `json:"keys"`
}

type vectorKey struct {
	Class string `json:"class"`
	Epoch uint64 `json:"epoch"`
	Key   string `json:"key"`
}

type vector struct {
	Name    string `json:"name"`
	Verdict string `json:"verdict"`
	Clear   string `json:"clear,omitempty"` // before it was sealed, with a checksum of 0
	Sealed  string `json:"sealed"`
}

func (c *vectorConfiguration) id() wire.ConfigID {
	return wire.ConfigID{Epoch: c.Epoch, Rep: wire.ProcessorID(c.Representative), RepIncarnation: c.Incarnation}
}

// sealer returns a processor of the configuration in v.
func (v *vectors) sealer(t testing.TB) *Sealer {
	random := bytes.Repeat(unhex(t, v.Random), 9)
	s, err := New(v.Cluster, bytes.NewReader(random), Key(unhex(t, v.Key)))
	if err != nil {
		t.Fatal(err)
	}
	var salts []wire.Salt
	for _, m := range v.Configuration.Members {
		salts = append(salts, wire.Salt{Member: wire.ProcessorID(m.ID), Bytes: [wire.SaltBytes]byte(unhex(t, m.Salt))})
	}
	id := v.Configuration.id()
	s.Salts = func(tag uint64) (wire.ConfigID, []wire.Salt) {
		if tag != id.Tag() {
			return wire.ConfigID{}, nil
		}
		return id, salts
	}
	return s
}

func unhex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestVectors(t *testing.T) {
	if *update {
		writeVectors(t)
	}
	text, err := os.ReadFile(vectorsFile)
	if err != nil {
		t.Fatal(err)
	}
	var v vectors
	if err := json.Unmarshal(text, &v); err != nil {
		t.Fatal(err)
	}
	key := Key(unhex(t, v.Key))
	if got := key.ID().String(); got != v.KeyID {
		t.Errorf("key_id %s, want %s", got, v.KeyID)
	}
	if got := fmt.Sprintf("%016x", v.Configuration.id().Tag()); got != v.Configuration.Tag {
		t.Errorf("tag %s, want %s", got, v.Configuration.Tag)
	}
	from, to := v.sealer(t), v.sealer(t)
	for _, d := range v.Datagrams {
		if d.Clear != "" {
			setFresh(from, unhex(t, d.Sealed)[2]&wire.FlagFresh != 0)
			if got := sealed(from, unhex(t, d.Clear)); hex.EncodeToString(got) != d.Sealed {
				t.Errorf("%s: sealed to\n%x, want\n%s", d.Name, got, d.Sealed)
			}
		}
		got, verdict := to.Open(unhex(t, d.Sealed))
		if verdict.String() != d.Verdict || verdict == wire.OK && hex.EncodeToString(got) != d.Clear {
			t.Errorf("%s: %v, %x, want %s, %s", d.Name, verdict, got, d.Verdict, d.Clear)
		}
	}
}

// A second implementation, in Python, agrees with the vectors.
func TestVectorsInPython(t *testing.T) {
	testenv.NeedCommand(t, "python3")
	if exec.Command("python3", "-c", "import cryptography").Run() != nil {
		testenv.Skip(t, "needs the Python module cryptography")
	}
	if out, err := exec.Command("python3", "-B", "testdata/open.py", vectorsFile).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// writeVectors makes the file of vectors.
func writeVectors(t *testing.T) {
	c := vectorConfiguration{Epoch: 1_766_000_000_005, Representative: 1, Incarnation: 1_766_000_000_001}
	v := &vectors{
		Comment: "Test vectors for the section Encryption of docs/protocol.md. Bytes, and the tag, are in hexadecimal digits. " +
			"The field check is 0 in clear. All nonces of 24 bytes are made from the same random bytes. A sender may choose any fresh bits but 0. " +
			"The datagrams arrive in this order at a member that has the key and has opened nothing before.",
		Cluster: 0x11223344556677, Key: fmt.Sprintf("%x", "a key for test vectors, no other"),
		Random: fmt.Sprintf("%x", "nonces of 24 bytes: 1234"),
	}
	key := Key(unhex(t, v.Key))
	v.KeyID = key.ID().String()
	v.MembershipKey = fmt.Sprintf("%x", key.derive("membership", unhex(t, "7766554433221100"), KeyBytes))
	c.Tag = fmt.Sprintf("%016x", c.id().Tag())
	for id := range uint32(2) {
		m := vectorMember{ID: id + 1, Salt: fmt.Sprintf("%x", fmt.Sprintf("salt of member %d", id+1))}
		info := keyContext(v.Cluster, c.id(), &wire.Salt{Member: wire.ProcessorID(m.ID), Bytes: [wire.SaltBytes]byte(unhex(t, m.Salt))})
		for _, class := range []string{"stream", "ack"} {
			for epoch := range uint64(2) {
				k := key.derive(class, append(bytes.Clone(info), byte(epoch), 0, 0, 0, 0, 0, 0, 0), KeyBytes)
				m.Keys = append(m.Keys, vectorKey{class, epoch, hex.EncodeToString(k)})
			}
		}
		c.Members = append(c.Members, m)
	}
	v.Configuration = c
	v.addDatagrams(t)
	text, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		err = os.WriteFile(vectorsFile, append(text, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (v *vectors) addDatagrams(t *testing.T) {
	from := v.sealer(t)
	add := func(name string, h wire.Header, body []byte) []byte {
		b := append(make([]byte, wire.HeaderBytes), body...)
		h.Length, h.Sender, h.Cluster = uint16(len(b)), 2, v.Cluster
		wire.PutHeader(b, &h)
		s := sealed(from, b)
		v.Datagrams = append(v.Datagrams, vector{name, "ok", hex.EncodeToString(b), hex.EncodeToString(s)})
		return s
	}
	tag := v.Configuration.id().Tag()
	in := func(k wire.Kind, seq uint64) wire.Header {
		return wire.Header{Kind: k, Config: tag, Seq: seq, Backlog: 3, Aru: 40, Released: 30, Stable: 20}
	}
	first := in(wire.KindStream, 7)
	first.First = 11
	message := append(wire.AppendInline(nil, wire.Agreed, 1, 0, wire.GroupBytes+5), "0123456789abcdef0123456789abcdefhello"...)
	stream := add("stream", first, message)
	add("the same again, as a repair", first, message)
	add("stream without a message", in(wire.KindStream, 8), wire.AppendStamp(nil, 1, 5, 6))
	ack := add("ack", in(wire.KindAck, 8), (&wire.Ack{Sent: 12345, Digest: 40}).AppendTo(nil))
	add("nack", in(wire.KindNack, 8), (&wire.Nack{Ranges: []wire.Range{{Stream: 1, Asked: 1, First: 3, Count: 2}}}).AppendTo(nil))
	leave := add("leave", in(wire.KindLeave, 8), (&wire.Leave{Config: v.Configuration.id(), Incarnation: 9}).AppendTo(nil))
	add("profile", in(wire.KindProfile, 8), (&wire.Profile{Proposal: v.Configuration.id(), Bytes: []byte("the kind with the highest number")}).AppendTo(nil))
	setFresh(from, true)
	freshStream := add("stream with fresh bits, as a repair", first, message)
	add("the same again, with other fresh bits", first, message)
	freshAck := add("ack with fresh bits", in(wire.KindAck, 8), (&wire.Ack{Sent: 12346, Digest: 40}).AppendTo(nil))
	add("hello with fresh bits", in(wire.KindHello, 8), (&wire.Hello{Number: 1, Lists: []byte{1, 1}}).AppendTo(nil))

	refuse := func(name string, verdict wire.Verdict, b []byte, at int, to ...byte) {
		b = bytes.Clone(b)
		copy(b[at:], to)
		v.Datagrams = append(v.Datagrams, vector{Name: name, Verdict: verdict.String(), Sealed: hex.EncodeToString(b)})
	}
	refuse("an ack that arrived before", wire.Replayed, ack, 0)
	refuse("shorter than a header", wire.Short, stream[:71], 0)
	refuse("header only", wire.Short, stream[:72], 4, 72, 0)
	refuse("cut", wire.BadLength, stream[:100], 0)
	refuse("cut, with its length", wire.BadSeal, stream[:100], 4, 100, 0)
	refuse("another version", wire.BadVersion, stream, 0, 2)
	refuse("another cluster", wire.BadCluster, stream, 16, 1)
	refuse("in the clear", wire.NotSealed, stream, 2, 0)
	refuse("unknown kind", wire.BadKind, stream, 1, 99)
	refuse("another key", wire.NoKey, stream, 8, stream[8]+1)
	refuse("another configuration", wire.BadConfig, stream, 24, stream[24]+1)
	refuse("not a member", wire.BadConfig, stream, 12, 9)
	refuse("another member", wire.BadSeal, stream, 12, 1)
	refuse("a number that is too far ahead", wire.BadNumber, stream, 32, 0, 0, 0, 0, 1)
	refuse("another number", wire.BadSeal, stream, 32, 9)
	refuse("aru changed", wire.BadSeal, stream, 40, 41)
	refuse("stream, ciphertext changed", wire.BadSeal, stream, 80, stream[80]^1)
	refuse("stream, tag changed", wire.BadSeal, stream, len(stream)-1, stream[len(stream)-1]^1)
	refuse("ack, counter changed", wire.BadSeal, ack, len(ack)-8, 9)
	refuse("leave, nonce changed", wire.BadSeal, leave, len(leave)-1, leave[len(leave)-1]^1)
	refuse("leave, tag changed", wire.BadSeal, leave, len(leave)-40, leave[len(leave)-40]^1)
	refuse("an ack with fresh bits that arrived before", wire.Replayed, freshAck, 0)
	refuse("no room for fresh bits", wire.Short, freshStream[:95], 4, 95, 0)
	refuse("the flag for fresh bits is cleared", wire.BadSeal, freshStream, 2, wire.FlagSealed)
	refuse("the flag for fresh bits is added", wire.BadSeal, stream, 2, wire.FlagSealed|wire.FlagFresh)
	refuse("stream, low half of the fresh bits changed", wire.BadSeal, freshStream, len(freshStream)-8, freshStream[len(freshStream)-8]^1)
	refuse("stream, high half of the fresh bits changed", wire.BadSeal, freshStream, len(freshStream)-1, freshStream[len(freshStream)-1]^1)
	refuse("stream, fresh bits of 0", wire.BadSeal, freshStream, len(freshStream)-8, make([]byte, wire.FreshBytes)...)
	refuse("ack, fresh bits changed", wire.BadSeal, freshAck, len(freshAck)-16, freshAck[len(freshAck)-16]^1)
}
