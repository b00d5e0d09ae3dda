package linear

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestCheck(t *testing.T) {
	add := func(begin, end int64, value int) Call {
		return Call{Counter: "a", Begin: begin, End: end, Value: value}
	}
	read := func(begin, end int64, value int) Call {
		return Call{Counter: "a", Reads: true, Begin: begin, End: end, Value: value}
	}
	lease := func(begin, end int64) Call { return Call{Counter: "a", Leased: true, Begin: begin, End: end} }
	for name, c := range map[string]struct {
		calls []Call
		good  bool
	}{
		"one after another":                       {[]Call{add(1, 2, 1), read(3, 4, 1), add(5, 6, 2)}, true},
		"at the same time":                        {[]Call{add(1, 9, 2), add(2, 8, 1), read(3, 7, 0)}, true},
		"a lost add":                              {[]Call{add(1, 2, 1), add(3, 4, 1)}, false},
		"an old read":                             {[]Call{add(1, 2, 1), read(3, 4, 0)}, false},
		"an unanswered add with an effect":        {[]Call{add(1, 0, 0), read(3, 4, 1)}, true},
		"an unanswered add without an effect":     {[]Call{add(1, 0, 0), read(3, 4, 0)}, true},
		"an unanswered add with an effect, twice": {[]Call{add(1, 0, 0), read(3, 4, 2)}, false},
		"an effect before the call":               {[]Call{read(1, 2, 1), add(3, 4, 1)}, false},
		"leases by turns":                         {[]Call{lease(3, 5), lease(1, 3), add(1, 2, 1)}, true},
		"two leases at the same time":             {[]Call{lease(3, 5), lease(1, 4)}, false},
		"another counter":                         {[]Call{add(1, 2, 1), {Counter: "b", Begin: 3, End: 4, Value: 1}}, true},
	} {
		if _, err := Check(c.calls); (err == nil) != c.good {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRecorder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "calls")
	for life := uint64(1); life <= 2; life++ {
		r, err := NewRecorder(path, life)
		if err != nil {
			t.Fatal(err)
		}
		r.Begin(1, "a", false)
		r.Begin(2, "a", true)
		r.Begin(3, "a", false)
		r.End(1, int(life))
		r.Void(3)
		r.Lease("a", int64(10*life), int64(10*life+5))
		r.Close()
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, in := range [][]byte{b, append(b, `{"life":`...)} {
		calls, err := Read(bytes.NewReader(in))
		if err != nil || len(calls) != 6 {
			t.Fatalf("%+v, %v", calls, err)
		}
		if r, err := Check(calls); err != nil || r != (Report{Answered: 2, Unanswered: 2, Counters: 1, Leases: 2}) {
			t.Errorf("%+v, %v", r, err)
		}
	}
}
