package chaos

import (
	"errors"
	"testing"
	"time"
)

func TestSpread(t *testing.T) {
	var s durations
	if s.String() != "unknown" {
		t.Error(s.String())
	}
	for _, ms := range []time.Duration{30, 10, 20, 50} {
		s.add([]Silence{{Last: ms * time.Millisecond}, {Last: time.Millisecond}})
	}
	s.add(nil)
	if got, want := s.String(), "p50 20.0 ms, max 50.0 ms"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestLifeOfATrace(t *testing.T) {
	path := t.TempDir() + "/trace"
	writeTrace(t, path, 1, 5, []int64{7, 9}, "")
	judge := func(guarantee string) *life {
		c := &cluster{o: &Options{Guarantee: guarantee}, hosts: []*host{nil, {id: 1, traces: []string{path}}}}
		all, _, err := c.judge(t.Context())
		if !errors.As(err, &failure{}) { // what was delivered had not been sent
			t.Fatal(err)
		}
		return all[0].lives[0]
	}
	if other := judge("safe"); len(other.delivered) > 0 || other.last != 9 {
		t.Errorf("of safe messages: %+v", other)
	}
	s := judge("agreed")
	if s.first != 5 || s.last != 9 || len(s.delivered) != 2 ||
		len(s.changes) != 1 || s.changes[0].at != 5 {
		t.Errorf("%+v", s)
	}
}
