package perf

import (
	"reflect"
	"strconv"
	"strings"
	"unicode"
)

// Each calls f for every number in v, which is a struct or a pointer to one, in
// the order of the fields:
//
//   - an integer; a negative one is reported as 0;
//   - a bool as 0 or 1;
//   - the fields of a nested struct, with the name of that struct and "_"
//     before theirs; the fields of an embedded struct without it;
//   - the elements of an array or slice, with their index: "dropped_0",
//     "dropped_1";
//   - a Histogram as count, sum, p50, p99, p999 and max.
//
// The names are those of the fields in snake_case: GSOTrains becomes
// "gso_trains". The tag `perf:"name"` sets another name, and `perf:"-"` omits
// the field. Each ignores unexported fields, nil pointers and fields of other
// types. It uses reflection and allocates, so do not call it for every message.
func Each(v any, f func(name string, value uint64)) {
	Walk(v, f, func(name string, h *Histogram) {
		f(join(name, "count"), h.Count())
		f(join(name, "sum"), h.Sum())
		f(join(name, "p50"), uint64(h.Quantile(0.5)))
		f(join(name, "p99"), uint64(h.Quantile(0.99)))
		f(join(name, "p999"), uint64(h.Quantile(0.999)))
		f(join(name, "max"), uint64(h.Max()))
	})
}

// Walk is like Each, but calls histogram for each Histogram.
func Walk(v any, number func(name string, value uint64), histogram func(name string, h *Histogram)) {
	w := walker{func(name string, value uint64, _ reflect.Kind) { number(name, value) }, histogram}
	w.walk("", reflect.ValueOf(v))
}

type walker struct {
	number    func(string, uint64, reflect.Kind)
	histogram func(string, *Histogram)
}

func (w *walker) walk(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			w.walk(name, v.Elem())
		}
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[Histogram]() { // v.Interface would copy each struct, with all histograms in it
			h := reflect.New(v.Type())
			h.Elem().Set(v)
			w.histogram(name, h.Interface().(*Histogram))
			return
		}
		w.walkFields(name, v)
	case reflect.Array, reflect.Slice:
		for i := range v.Len() {
			w.walk(join(name, strconv.Itoa(i)), v.Index(i))
		}
	case reflect.Bool:
		var n uint64
		if v.Bool() {
			n = 1
		}
		w.number(name, n, v.Kind())
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		w.number(name, uint64(max(v.Int(), 0)), v.Kind())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		w.number(name, v.Uint(), v.Kind())
	}
}

func (w *walker) walkFields(prefix string, v reflect.Value) {
	t := v.Type()
	for i := range t.NumField() {
		field := t.Field(i)
		tag := field.Tag.Get("perf")
		if tag == "-" || !field.IsExported() {
			continue
		}
		name := prefix
		switch {
		case tag != "":
			name = join(prefix, tag)
		case !field.Anonymous:
			name = join(prefix, snake(field.Name))
		}
		w.walk(name, v.Field(i))
	}
}

func join(prefix, name string) string {
	if prefix == "" {
		return name
	}
	return prefix + "_" + name
}

// snake converts a Go name to snake_case. A sequence of capitals is one word.
// If a small letter follows, the last capital begins the next word: GSOTrains
// becomes gso_trains. An s that makes a plural belongs to the capitals: NACKs
// becomes nacks.
func snake(name string) string {
	var out strings.Builder
	r := []rune(name)
	for i, c := range r {
		if unicode.IsUpper(c) && i > 0 {
			afterSmall := !unicode.IsUpper(r[i-1])
			beforeSmall := i+1 < len(r) && unicode.IsLower(r[i+1]) && !plural(r, i+1)
			if afterSmall || beforeSmall || i > 1 && plural(r, i-1) {
				out.WriteByte('_')
			}
		}
		out.WriteRune(unicode.ToLower(c))
	}
	return out.String()
}

// plural reports whether r[i] is the s at the end of a word of capitals.
func plural(r []rune, i int) bool {
	return r[i] == 's' && unicode.IsUpper(r[i-1]) && (i+1 == len(r) || unicode.IsUpper(r[i+1]))
}
