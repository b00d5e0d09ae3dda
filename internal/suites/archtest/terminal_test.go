package archtest

import (
	"go/ast"
	"strings"
	"testing"
)

// Text of others reaches a terminal only through package printable: no code of the program writes to os.Stdout or os.Stderr itself.
func TestTerminalGetsPrintableText(t *testing.T) {
	for _, f := range sources(t) {
		if f.test || f.pkg == "internal/text/printable" || strings.HasPrefix(f.pkg, "examples/") || f.pkg == "bench/consensus" {
			continue
		}
		for _, line := range directOutput(f) {
			t.Errorf("%s:%d: write to printable.Stdout or printable.Stderr", f.path, line)
		}
	}
}

// directOutput returns the lines that print to standard output or standard error.
func directOutput(f source) (lines []int) {
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		pkg, name := selected(call.Fun)
		prints := pkg == "fmt" && strings.HasPrefix(name, "Print")
		if len(call.Args) > 0 && (pkg == "fmt" && strings.HasPrefix(name, "Fprint") || pkg == "io" && name == "WriteString") {
			prints = prints || isTerminal(call.Args[0])
		}
		if s, ok := call.Fun.(*ast.SelectorExpr); ok && strings.HasPrefix(s.Sel.Name, "Write") {
			prints = prints || isTerminal(s.X)
		}
		if prints {
			lines = append(lines, f.fset.Position(call.Pos()).Line)
		}
		return true
	})
	return lines
}

func isTerminal(e ast.Expr) bool {
	pkg, name := selected(e)
	return pkg == "os" && (name == "Stdout" || name == "Stderr")
}

// selected returns the two names of an expression like os.Stdout.
func selected(e ast.Expr) (pkg, name string) {
	if s, ok := e.(*ast.SelectorExpr); ok {
		if x, ok := s.X.(*ast.Ident); ok {
			return x.Name, s.Sel.Name
		}
	}
	return "", ""
}

func TestDirectOutputIsFound(t *testing.T) {
	f := parse(t, `package p
func f(w io.Writer) {
	fmt.Println("x")
	fmt.Fprintf(os.Stderr, "x")
	io.WriteString(os.Stdout, "x")
	os.Stderr.WriteString("x")
	fmt.Fprint(w, "x")
	os.Stdout.Close()
}`)
	if got := directOutput(f); len(got) != 4 {
		t.Errorf("found in lines %v, want 3 to 6", got)
	}
}
