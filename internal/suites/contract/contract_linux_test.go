package contract

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/doctest"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var update = flag.Bool("update", false, "write the table in docs/promises.md")

func TestMain(m *testing.M) {
	switch os.Args[min(1, len(os.Args)-1)] {
	case goSenderVerb:
		os.Exit(runGoSender(os.Args[2:]))
	case goProbeVerb:
		runGoProbe(os.Args[2], os.Args[3:])
	default:
		testenv.RealPackage()
		os.Exit(rig.Run(m))
	}
}

var promises = []string{"End", "Input", "Buffer", "Cancel", "Reader", "Output", "Rejoin"}

// cells returns the cells in the order of promises.
func (r row) cells() []cell {
	return []cell{r.end, r.input, r.buffer, r.cancel, r.reader, r.output, r.rejoin}
}

// testName returns the row's name in a form that -run can take.
func (r row) testName() string {
	return strings.NewReplacer("`", "", ",", "", "/", "-").Replace(r.name)
}

// isInSample reports whether a plain go test runs the first check of a cell. The sample has all promises of one
// interface. Of the others it has one that is quick to check and takes messages all the way to a receiver.
func isInSample(r row, promise string) bool { return r.name == rows[0].name || promise == "Buffer" }

func TestPromisesHold(t *testing.T) {
	if testing.Short() {
		testenv.NotShort(t)
	}
	t.Logf("-seed %d", *seed)
	for _, r := range rows {
		t.Run(r.testName(), func(t *testing.T) {
			t.Parallel()
			for i, c := range r.cells() {
				for n, check := range c.checks {
					if testenv.Quick() && (n > 0 || !isInSample(r, promises[i])) {
						break
					}
					t.Run(promises[i], func(t *testing.T) { check(t, r.client) })
				}
			}
		})
	}
}

func TestEachCellHoldsOrHasAReason(t *testing.T) {
	for _, r := range rows {
		for i, c := range r.cells() {
			if len(c.checks)+len(c.tests) == 0 && c.absence+c.exemption == "" {
				t.Errorf("%s: the promise %s has neither a test nor a reason", r.name, promises[i])
			}
			for _, test := range c.tests {
				dir, name, _ := strings.Cut(test, " ")
				if len(search(t, dir+"/*test*.*", `(?:func|def) (`+name+`)\(`)) == 0 {
					t.Errorf("%s: %s has no test %s", r.name, dir, name)
				}
			}
		}
	}
}

// search returns the first submatches of a regular expression in the files that match a pattern.
func search(t *testing.T, files, expression string) (found []string) {
	paths, err := filepath.Glob(filepath.Join(top, files))
	testenv.Must(t, err)
	re := regexp.MustCompile(expression)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		testenv.Must(t, err)
		for _, match := range re.FindAllSubmatch(text, -1) {
			found = append(found, string(match[1]))
		}
	}
	return found
}

func TestEachInterfaceHasARow(t *testing.T) {
	var covered []string
	for _, r := range rows {
		covered = append(covered, r.covers...)
	}
	found := slices.Concat(goInterfaces(t), otherInterfaces(t))
	for _, name := range found {
		if !slices.Contains(covered, name) {
			t.Errorf("%s sends, receives or closes, and needs a row in table_linux_test.go", name)
		}
	}
	for _, name := range covered {
		if !slices.Contains(found, name) {
			t.Errorf("a row covers %s, which is not found in the source", name)
		}
	}
}

// goInterfaces returns the exported types in and below evs and sock that have a method which sends or closes.
func goInterfaces(t *testing.T) (found []string) {
	method := regexp.MustCompile(`^(Close$|(Try)?(Send|Mcast))`)
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(top, path), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && method.MatchString(f.Name.Name) && ast.IsExported(receiverName(f)) {
				found = append(found, filepath.Dir(path)+"."+receiverName(f))
			}
		}
		return nil
	}
	for _, dir := range []string{"evs", "sock"} {
		testenv.Must(t, fs.WalkDir(os.DirFS(top), dir, visit))
	}
	return found
}

func receiverName(f *ast.FuncDecl) string {
	for n := range ast.Preorder(f.Recv.List[0].Type) {
		if name, ok := n.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

// otherInterfaces returns the classes that can be closed in Python and Node.js, the libraries in C, and the files of the
// verbs that send their input or print events.
func otherInterfaces(t *testing.T) (found []string) {
	const resource = `(?m)^class ([A-Z]\w*)\(.*_Resource\)`
	for prefix, names := range map[string][]string{
		"stampede.":     search(t, "evs/python/stampede/_*.py", resource),
		"stampede.aio.": search(t, "evs/python/stampede/aio.py", resource),
		"node.":         search(t, "evs/node/*.d.ts", `export (?:interface|class) (\w+).*\{\n(?:(?: .*)?\n)*?  (?:close|send)\(`),
	} {
		for _, name := range names {
			found = append(found, prefix+name)
		}
	}
	libraries, _ := fs.Glob(os.DirFS(top), "evs/*/include")
	for _, path := range libraries {
		found = append(found, filepath.Dir(path))
	}
	verbs, _ := fs.Glob(os.DirFS(top), "cmd/stampede/client_*.go")
	for _, path := range verbs {
		if !strings.HasSuffix(path, "_test.go") && len(search(t, path, `(standardInput|\.stream)\(`)) > 0 {
			found = append(found, filepath.Base(path))
		}
	}
	return found
}

func TestManualHasTheTable(t *testing.T) {
	var exemptions []string
	table := fmt.Sprintf("\n| | %s |\n|%s\n", strings.Join(promises, " | "), strings.Repeat("---|", 1+len(promises)))
	for _, r := range rows {
		table += "| " + r.name
		for _, c := range r.cells() {
			switch {
			case c.absence != "":
				table += " |"
			case c.exemption != "":
				if !slices.Contains(exemptions, c.exemption) {
					exemptions = append(exemptions, c.exemption)
				}
				table += fmt.Sprintf(" | (%d)", 1+slices.Index(exemptions, c.exemption))
			default:
				table += " | ✓"
			}
		}
		table += " |\n"
	}
	table += "\n"
	for i, text := range exemptions {
		table += fmt.Sprintf("%d. %s\n", i+1, text)
	}
	const command = "go test ./internal/suites/contract -run TestManualHasTheTable -update"
	doctest.Generated(t, top+"/docs/promises.md", command, table+"\n", *update)
}
