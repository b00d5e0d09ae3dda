package seal

import (
	"testing"

	"stampede/wire"
)

// keptDatagram is a TagKeeper for one datagram.
type keptDatagram struct {
	bytes []byte
	tag   wire.ShortTag
}

func (d *keptDatagram) NoteSealed(_ uint64, _ wire.ProcessorID, _ uint64, tag wire.ShortTag) {
	d.tag = tag
}
func (d *keptDatagram) RenewTags(renew func([]byte, wire.ShortTag) wire.ShortTag) {
	d.tag = renew(d.bytes, d.tag)
}

func TestTagsShowChangesAcrossAKeyRotation(t *testing.T) {
	old, next := Key{1}, Key{2}
	for changeAt := range 4 { // 3 means never.
		s, _ := two(t)
		d := &keptDatagram{bytes: datagram(wire.KindStream, 9, "payload")}
		s.Keeper = d
		sealed(s, d.bytes)
		for i, step := range []func() error{
			func() error { return s.Add(next) },
			func() error { return s.Use(next.ID()) },
			func() error { return s.Drop(old.ID()) },
		} {
			if err := step(); err != nil {
				t.Fatal(err)
			}
			if i == changeAt {
				d.bytes[wire.HeaderBytes]++
			}
			if differs := s.Differs(d.bytes, d.tag); differs != (i >= changeAt) {
				t.Errorf("changed after step %d: Differs is %v after step %d", changeAt, differs, i)
			}
		}
	}
}

// A datagram that comes in pieces must not get the tag of another one with its number, which was opened but not stored.
func TestTagIsThatOfTheArrival(t *testing.T) {
	from, to := two(t)
	whole, _ := to.Open(sealed(from, datagram(wire.KindStream, 9, "whole")))
	inPieces := datagram(wire.KindStream, 9, "in pieces")
	var h wire.Header
	wire.ReadHeader(whole, &h)
	if tag := to.Tag(&h, whole); to.Differs(whole, tag) || !to.Differs(inPieces, tag) {
		t.Error("the whole datagram has a wrong tag")
	}
	to.Open(sealed(from, datagram(wire.KindPiece, 9, "a piece")))
	if tag := to.Tag(&h, inPieces); to.Differs(inPieces, tag) || !to.Differs(whole, tag) {
		t.Error("the datagram in pieces has a wrong tag")
	}
	if !to.Differs(make([]byte, len(inPieces)), to.Tag(&h, inPieces)) {
		t.Error("a datagram matches its tag although even its header was cleared")
	}
}
