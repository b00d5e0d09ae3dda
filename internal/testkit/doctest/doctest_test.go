package doctest

import (
	"testing"

	"stampede/internal/testkit/testenv"
)

const page = "a\n<!-- generated: one -->\nb\n<!-- end -->\nc\n<!-- generated: two -->\nd\n<!-- end -->\n"

// recorder notes that a test has failed.
type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Errorf(string, ...any) { r.failed = true }

func TestGenerated(t *testing.T) {
	path := testenv.TempFile(t, "page.md", page)
	for _, step := range []struct {
		command, want string
		update, fails bool
	}{
		{"two", "d\n", false, false},
		{"two", "new\n", false, true},
		{"two", "new\n", true, false},
		{"two", "new\n", false, false},
		{"one", "b\n", false, false},
	} {
		r := &recorder{TB: t}
		if Generated(r, path, step.command, step.want, step.update); r.failed != step.fails {
			t.Errorf("%+v: failed is %v", step, r.failed)
		}
	}
}

func TestProse(t *testing.T) {
	if got, err := Prose(page); got != "a\nc\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for _, open := range []string{"<!-- generated: x -->\n" + page, page + "<!-- generated: x -->\n"} {
		if got, err := Prose(open); err == nil {
			t.Errorf("a part without an end gives %q, and no error", got)
		}
	}
}

func TestFileFailsUntilItIsUpdated(t *testing.T) {
	path := testenv.TempFile(t, "file", "old")
	for _, step := range []struct{ update, fails bool }{{false, true}, {true, false}, {false, false}} {
		r := &recorder{TB: t}
		if File(r, path, []byte("new"), step.update); r.failed != step.fails {
			t.Errorf("%+v: failed is %v", step, r.failed)
		}
	}
}
