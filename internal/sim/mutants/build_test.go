package mutants

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// All mutants are built into the same test programs, because a build for each of them would take minutes. Each
// function that mutants change begins with jumps to its changed copies:
//
//	func (s *Session) credit() int {if mutant == "no-credit-limit" { return s.credit_7() };
//		...
//	}
//
//	func (s *Session) credit_7() int { ... }
//
// The environment variable MUTANT chooses the mutant; without it, the programs do what they should. So a mutant can
// change only what is inside of functions.

// A decl is a declaration of a source file.
type decl struct {
	ast.Decl
	text string
}

// declarations returns those of a file, and the name of its package.
func declarations(text string) (list []decl, pkg string, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		return nil, "", err
	}
	for _, d := range file.Decls {
		list = append(list, decl{d, text[d.Pos()-1 : d.End()-1]})
	}
	return list, file.Name.Name, nil
}

// A source is a file that mutants change.
type source struct {
	text   string
	pkg    string
	decls  []decl
	jumps  []string // at the begin of each declaration's body
	copies strings.Builder
}

func readSource(file string) (*source, error) {
	b, err := os.ReadFile(root + file)
	if err != nil {
		return nil, err
	}
	s := &source{text: string(b)}
	s.decls, s.pkg, err = declarations(s.text)
	s.jumps = make([]string, len(s.decls))
	return s, err
}

// add adds the functions that a mutant changes. n is its number, and text the file as the mutant has it.
func (s *source) add(mutant string, n int, text string) error {
	changed, _, err := declarations(text)
	if err != nil {
		return err
	}
	if len(changed) != len(s.decls) {
		return fmt.Errorf("it adds or removes a declaration")
	}
	for i, old := range s.decls {
		if changed[i].text == old.text {
			continue
		}
		f, ok := old.Decl.(*ast.FuncDecl)
		g, same := changed[i].Decl.(*ast.FuncDecl)
		if !ok || !same || s.text[f.Pos()-1:f.Body.Lbrace] != text[g.Pos()-1:g.Body.Lbrace] {
			return fmt.Errorf("it changes more than the inside of a function: %s", old.text)
		}
		name := fmt.Sprintf("%s_%d", f.Name.Name, n)
		call, err := callOf(f, name)
		if err != nil {
			return err
		}
		s.jumps[i] += fmt.Sprintf("if mutant == %q { %s };", mutant, call)
		s.copies.WriteString("\n" + text[g.Pos()-1:g.Name.Pos()-1] + name + text[g.Name.End()-1:g.End()-1] + "\n")
	}
	return nil
}

// callOf returns a statement that ends f with what the function name does, which has the same parameters.
func callOf(f *ast.FuncDecl, name string) (string, error) {
	var args []string
	for _, p := range f.Type.Params.List {
		for _, n := range p.Names {
			args = append(args, n.Name)
		}
		if _, ok := p.Type.(*ast.Ellipsis); ok && len(p.Names) > 0 {
			args[len(args)-1] += "..."
		}
		if len(p.Names) == 0 || slices.Contains(args, "_") {
			return "", fmt.Errorf("a parameter of %s has no name", f.Name.Name)
		}
	}
	call := name + "(" + strings.Join(args, ", ") + ")"
	if f.Recv != nil {
		if len(f.Recv.List[0].Names) == 0 {
			return "", fmt.Errorf("the receiver of %s has no name", f.Name.Name)
		}
		call = f.Recv.List[0].Names[0].Name + "." + call
	}
	if f.Type.Results == nil {
		return call + "; return", nil
	}
	return "return " + call, nil
}

// String returns the file with all mutants.
func (s *source) String() string {
	text := s.text
	for i, d := range slices.Backward(s.decls) {
		if f, ok := d.Decl.(*ast.FuncDecl); ok && s.jumps[i] != "" {
			text = text[:f.Body.Lbrace] + s.jumps[i] + text[f.Body.Lbrace:]
		}
	}
	return text + s.copies.String()
}

// combine returns the files that all mutants change, with all their changes.
func combine(list []*mutant) (map[string]*source, error) {
	sources := map[string]*source{}
	for n, m := range list {
		changed, err := m.mutate()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
		for file, text := range changed {
			if sources[file] == nil {
				if sources[file], err = readSource(file); err != nil {
					return nil, err
				}
			}
			if err := sources[file].add(m.name, n, text); err != nil {
				return nil, fmt.Errorf("%s: %s: %w", m.name, file, err)
			}
		}
	}
	return sources, nil
}

// build builds the tests that must notice mutants, with all mutants in them. It returns the directory of the programs:
// that of internal/sim is sim.test.
func build(t *testing.T, list []*mutant) string {
	t.Helper()
	sources, err := combine(list)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	replaced := map[string]string{}
	replace := func(file, text string) {
		original, err := filepath.Abs(root + file)
		if err != nil {
			t.Fatal(err)
		}
		replaced[original] = filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(replaced[original], []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	for file, s := range sources {
		replace(file, s.String())
		replace(filepath.Dir(file)+"/mutant.go", "package "+s.pkg+"\n\nimport \"os\"\n\nvar mutant = os.Getenv(\"MUTANT\")\n")
	}
	b, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		t.Fatal(err)
	}
	overlay := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlay, b, 0o666); err != nil {
		t.Fatal(err)
	}
	args := []string{"test", "-c", "-overlay", overlay, "-ldflags", "-s -w", "-o", dir + "/", "./internal/sim"}
	for _, m := range list {
		for _, c := range m.known {
			if c.pkg != "" && !slices.Contains(args, c.pkg) {
				args = append(args, c.pkg)
			}
		}
	}
	if out, err := command(t, ".", "", "go", args...); err != nil {
		t.Fatalf("it does not build: %v\n%s", err, bytes.TrimSpace(out))
	}
	return dir
}
