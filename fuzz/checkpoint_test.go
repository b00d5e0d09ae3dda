package fuzz

import (
	"bytes"
	"cmp"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"unsafe"

	"stampede/batch"
	"stampede/wire"
)

// checkpoint is a copy of all memory that is reachable from a pointer. Restoring processors in place is many times
// faster than starting new ones and forming their configuration for each input.
//
// It leaves out the variables of closures, the codecs, and whole chunks and pools. The parts of these buffers that are
// in use are saved through the shorter slices that refer to them.
type checkpoint struct {
	seen     map[region]bool
	copies   []reflect.Value // typed copies of the regions, which keep what they point to from being collected
	spans    []span
	mapSteps []func() // calls that refill the maps
}

// span is a range of memory with its saved contents. saved is nil if they are all zero.
type span struct{ live, saved []byte }

type region struct {
	start  unsafe.Pointer
	typ    reflect.Type
	length int
}

func (r region) slice() reflect.Value { return reflect.SliceAt(r.typ, r.start, r.length) }

func (r region) end() uintptr { return uintptr(r.start) + uintptr(r.length)*r.typ.Size() }

func newCheckpoint(root any) *checkpoint {
	c := &checkpoint{seen: map[region]bool{}}
	c.follow(reflect.ValueOf(root))
	byAddress := func(a, b region) int {
		return cmp.Or(cmp.Compare(uintptr(a.start), uintptr(b.start)), cmp.Compare(b.end(), a.end()))
	}
	var end uintptr
	for _, r := range slices.SortedFunc(maps.Keys(c.seen), byAddress) {
		if r.end() <= end {
			continue // the region lies within one that is already saved
		}
		end = r.end()
		saved := reflect.AppendSlice(reflect.Zero(r.slice().Type()), r.slice())
		c.copies = append(c.copies, saved)
		size := end - uintptr(r.start)
		c.addSpans(unsafe.Slice((*byte)(r.start), size), unsafe.Slice((*byte)(saved.UnsafePointer()), size))
	}
	return c
}

// addSpans divides a region into spans. Most of a processor is empty tables and histograms, which are faster to clear than to copy.
func (c *checkpoint) addSpans(live, saved []byte) {
	var zeros [256]byte
	for len(live) > 0 {
		empty := bytes.HasPrefix(saved, zeros[:])
		n := 0
		for n < len(saved) && bytes.HasPrefix(saved[n:], zeros[:]) == empty {
			n = min(n+len(zeros), len(saved))
		}
		s := span{live: live[:n]}
		if !empty {
			s.saved = saved[:n]
		}
		c.spans = append(c.spans, s)
		live = live[n:]
		saved = saved[n:]
	}
}

// restore writes the saved contents back. It bypasses the garbage collector's write barrier, so the caller must not
// keep a pointer that it has read from this memory since the checkpoint was made.
func (c *checkpoint) restore() {
	for _, s := range c.spans {
		if s.saved == nil {
			clear(s.live)
		} else {
			copy(s.live, s.saved)
		}
	}
	for _, step := range c.mapSteps {
		step()
	}
}

// follow saves what v refers to.
func (c *checkpoint) follow(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			c.save(region{v.UnsafePointer(), v.Type().Elem(), 1})
		}
	case reflect.Slice:
		if elem := v.Type().Elem(); elem.Kind() != reflect.Uint8 {
			c.save(region{v.UnsafePointer(), elem, v.Cap()})
		} else if v.Len() < batch.ChunkBytes {
			c.save(region{v.UnsafePointer(), elem, v.Len()})
		}
	case reflect.Interface:
		c.follow(v.Elem())
	case reflect.Array:
		c.followElements(v)
	case reflect.Map:
		c.saveMap(reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem())
	case reflect.Struct:
		switch v.Type() {
		case reflect.TypeFor[wire.Encoder](), reflect.TypeFor[wire.Decoder](), reflect.TypeFor[netip.Addr]():
			return
		}
		for _, field := range v.Fields() {
			c.follow(field)
		}
	}
}

func (c *checkpoint) followElements(v reflect.Value) {
	if v.Type().Elem().Kind() >= reflect.Array { // numbers and booleans refer to nothing
		for i := range v.Len() {
			c.follow(v.Index(i))
		}
	}
}

func (c *checkpoint) save(r region) {
	if r.length == 0 || c.seen[r] {
		return
	}
	c.seen[r] = true
	c.followElements(r.slice())
}

func (c *checkpoint) saveMap(field reflect.Value) {
	m := reflect.ValueOf(field.Interface())
	c.mapSteps = append(c.mapSteps, m.Clear)
	for key, value := range m.Seq2() {
		c.mapSteps = append(c.mapSteps, func() { m.SetMapIndex(key, value) })
		c.follow(value)
	}
}
