package replication

import (
	"reflect"
	"slices"
	"unsafe"
)

// cloneCore returns a deep copy. It works by reflection, so new fields need no change here. A violation is replayed
// without copies before it is reported.
func cloneCore(c *Core) *Core {
	clone := *c
	// Only Slabs have bytes that are still to be written. Most copies are dropped before they could fill a whole block.
	clone.out.heads = Slab[byte]{free: make([]byte, 1024)}
	clone.epoch.bodies = Slab[byte]{free: make([]byte, 512)}
	detachCore(unsafe.Pointer(&clone), c, &clone)
	return &clone
}

// A detacher turns the shallow copy at p into a deep one. Pointers into one Core become pointers into the other.
type detacher func(p unsafe.Pointer, from, to *Core)

var detachCore = detacherOf(reflect.TypeFor[Core]())

// detacherOf returns nil if a shallow copy is enough. Bytes, errors and functions never change.
func detacherOf(t reflect.Type) detacher {
	switch kind := t.Kind(); {
	case kind == reflect.Struct:
		return structDetacher(t)
	case kind == reflect.Pointer:
		return pointerDetacher(t)
	case kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		return sliceDetacher(t)
	case kind == reflect.Map:
		return mapDetacher(t)
	case kind == reflect.Array && detacherOf(t.Elem()) != nil:
		panic("detacherOf needs a case for " + t.String())
	}
	return nil
}

func structDetacher(t reflect.Type) detacher {
	var offsets []uintptr
	var fields []detacher
	for f := range t.Fields() {
		if detach := detacherOf(f.Type); detach != nil {
			offsets = append(offsets, f.Offset)
			fields = append(fields, detach)
		}
	}
	if fields == nil {
		return nil
	}
	return func(p unsafe.Pointer, from, to *Core) {
		for i, detach := range fields {
			detach(unsafe.Add(p, offsets[i]), from, to)
		}
	}
}

func pointerDetacher(t reflect.Type) detacher {
	inner := detacherOf(t.Elem())
	return func(p unsafe.Pointer, from, to *Core) {
		target := (*unsafe.Pointer)(p)
		if offset := uintptr(*target) - uintptr(unsafe.Pointer(from)); offset < unsafe.Sizeof(*from) {
			*target = unsafe.Add(unsafe.Pointer(to), offset)
		} else if *target != nil {
			*target = deepCopy(reflect.NewAt(t.Elem(), *target).Elem(), inner, from, to).UnsafePointer()
		}
	}
}

func sliceDetacher(t reflect.Type) detacher {
	inner := detacherOf(t.Elem())
	return func(p unsafe.Pointer, from, to *Core) {
		header := (*[]struct{})(p)
		*header = slices.Clip(*header)
		if len(*header) == 0 {
			return
		}
		v := reflect.NewAt(t, p).Elem()
		v.Grow(1) // The slice is full, so this moves it.
		for i := 0; inner != nil && i < v.Len(); i++ {
			inner(v.Index(i).Addr().UnsafePointer(), from, to)
		}
	}
}

func mapDetacher(t reflect.Type) detacher {
	inner := detacherOf(t.Elem())
	return func(p unsafe.Pointer, from, to *Core) {
		v := reflect.NewAt(t, p).Elem()
		if v.IsNil() {
			return
		}
		clone := reflect.MakeMap(t)
		for i := v.MapRange(); i.Next(); {
			clone.SetMapIndex(i.Key(), deepCopy(i.Value(), inner, from, to).Elem())
		}
		v.Set(clone)
	}
}

// deepCopy returns a pointer to a copy of v.
func deepCopy(v reflect.Value, detach detacher, from, to *Core) reflect.Value {
	p := reflect.New(v.Type())
	p.Elem().Set(v)
	if detach != nil {
		detach(p.UnsafePointer(), from, to)
	}
	return p
}
