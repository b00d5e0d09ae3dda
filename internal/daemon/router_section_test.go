package daemon

import (
	"bytes"
	"testing"

	"stampede/internal/ipc"
)

func TestLongPayloadIsNotCopiedIntoASectionForSocketClients(t *testing.T) {
	m := ipc.Message{Number: 7, Payload: bytes.Repeat([]byte("odd"), batchBytes/3+1)}
	want := m.AppendTo(nil)
	var b records
	b.addSingly(&m)
	b.finish(1)
	if !bytes.Equal(bytes.Join(b.parts, nil), want) {
		t.Error("the record differs from a copied one")
	}
	if len(b.buf) >= len(m.Payload) {
		t.Errorf("the section has copied %d bytes", len(b.buf))
	}
}
