package archtest

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
	"testing"
)

const maxFields, maxMethods = 20, 40

// A reader must be able to learn each type of the protocol alone.
func TestProtocolTypesAreSmall(t *testing.T) {
	all := sources(t)
	for _, pkg := range []string{"order", "internal/protocol/member"} {
		files := slices.DeleteFunc(slices.Clone(all), func(f source) bool { return f.pkg != pkg || f.test })
		if len(files) == 0 {
			t.Errorf("there is no package %s", pkg)
		}
		for _, large := range largeTypes(files) {
			t.Errorf("%s: %s: divide it, or say in its comment why it needs these fields or methods", pkg, large)
		}
	}
}

// largeTypes describes the types of a package that have too many fields or methods, and whose
// comments do not speak of them. An embedded type counts as one field, and its methods are its own.
func largeTypes(files []source) (large []string) {
	methods := map[string]int{}
	var types []*ast.GenDecl
	for _, f := range files {
		for _, d := range f.syntax.Decls {
			switch d := d.(type) {
			case *ast.GenDecl:
				types = append(types, d)
			case *ast.FuncDecl:
				if d.Recv != nil {
					methods[firstName(d.Recv.List[0].Type)]++
				}
			}
		}
	}
	for _, d := range types {
		for _, spec := range d.Specs {
			t, ok := spec.(*ast.TypeSpec)
			if !ok {
				continue
			}
			name, fields := t.Name.Name, 0
			if s, ok := t.Type.(*ast.StructType); ok {
				fields = s.Fields.NumFields()
			}
			comment := d.Doc.Text() + t.Doc.Text()
			if fields > maxFields && !strings.Contains(comment, "field") ||
				methods[name] > maxMethods && !strings.Contains(comment, "methods") {
				large = append(large, fmt.Sprintf("%s has %d fields and %d methods", name, fields, methods[name]))
			}
		}
	}
	return large
}

// firstName returns T for T, *T and *T[P].
func firstName(e ast.Expr) string {
	for n := range ast.Preorder(e) {
		if id, ok := n.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}

func TestLargeTypesAreFound(t *testing.T) {
	fields := func(n int) string { return " struct{ " + strings.Repeat("_, ", n-1) + "_ int }\n" }
	methods := func(receiver string, n int) string { return strings.Repeat("func ("+receiver+") _() {}\n", n) }
	got := largeTypes([]source{
		parse(t, "package p\ntype small"+fields(maxFields)+"type wide"+fields(maxFields+1)+
			"// A field for each event.\ntype counters"+fields(maxFields+1)+"// Few fields.\ntype busy[P any] int\n"),
		parse(t, "package p\n"+methods("small", maxMethods)+methods("*busy[P]", maxMethods+1)),
	})
	if want := []string{"wide has 21 fields and 0 methods", "busy has 0 fields and 41 methods"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
