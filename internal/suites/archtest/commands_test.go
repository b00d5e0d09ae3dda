package archtest

import (
	"fmt"
	"go/ast"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// testCommand matches a command go test with packages, up to the end of its code span, line or comment.
var testCommand = regexp.MustCompile("(?m)((?:LONG_TESTS=1 )?go test (?:-\\S+ )*\\./.*?)(?:`| #| -->|$)")

// Each command go test in a document names tests that exist, and that it does not skip.
func TestCommandsInDocumentsRunTheirTests(t *testing.T) {
	commands := 0
	for _, path := range files(t) {
		if filepath.Ext(path) != ".md" || path == "CHANGELOG.md" {
			continue
		}
		text, err := os.ReadFile(root + path)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range testCommand.FindAllStringSubmatch(string(text), -1) {
			commands++
			if err := checkCommand(m[1], sources(t)); err != nil {
				t.Errorf("%s: %s: %v", path, m[1], err)
			}
		}
	}
	if commands < 20 {
		t.Errorf("only %d commands were found", commands)
	}
}

func TestCommandsThatRunNothingAreFound(t *testing.T) {
	f := parse(t, `package p
		var seeds = flag.Int("seeds", 0, "")
		func prepare() { testenv.Long(t) }
		func TestLong() { prepare() }
		func TestSlow() { testenv.NotShort(t); t.Run("part", nil) }
		func BenchmarkFast() {}`)
	f.pkg, f.test = "p", true
	for command, want := range map[string]string{
		"go test ./p -seeds 3":               "<nil>",
		"go test ./p -run Slow/part":         "<nil>",
		"go test ./p -run '^$' -bench Fast":  "<nil>",
		"LONG_TESTS=1 go test ./p -run Long": "<nil>",
		"go test ./p -run=Long":              "TestLong is skipped",
		"go test ./p -short -run Slow":       "TestSlow is skipped",
		"go test ./p -run Gone":              "nothing to run",
		"go test ./p -run - -bench Slow":     "nothing to run",
		"go test ./p ./q":                    "nothing to run",
		"go test ./p -run Slow/gone":         "no subtest",
		"go test ./p -worlds 3":              "no flag",
	} {
		if err := checkCommand(command, []source{f}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", command, err, want)
		}
	}
}

// goTestFlags are the flags of the go command that documents may use. Tests must declare all others.
var goTestFlags = strings.Fields("bench benchmem benchtime count coverpkg coverprofile fuzz fuzztime " +
	"parallel race run short tags timeout v")

// checkCommand judges a command by the source of the tests, because some commands take hours or write files.
func checkCommand(command string, all []source) error {
	words := strings.Fields(strings.NewReplacer("'", "", "=", " ").Replace(command))
	kinds, pattern := "^(Test|Fuzz|Example)", ""
	if i := slices.Index(words, "-bench"); i >= 0 {
		kinds, pattern = "^Benchmark", words[i+1]
	} else if i := slices.Index(words, "-run"); i >= 0 {
		pattern = words[i+1]
	}
	pattern, subtest, _ := strings.Cut(pattern, "/")
	kind, selected := regexp.MustCompile(kinds), regexp.MustCompile(pattern)
	long, short := strings.Contains(command, "LONG_TESTS=1"), slices.Contains(words, "-short")
	for word := range strings.FieldsSeq(command) {
		pkg, ok := strings.CutPrefix(word, "./")
		if !ok || strings.HasSuffix(pkg, "...") {
			continue
		}
		s, running := suiteOf(pkg, all), 0
		for name := range s.calls {
			if name == "TestMain" || !kind.MatchString(name) || !selected.MatchString(name) {
				continue
			}
			if (long || !s.reaches(name, "testenv.Long")) && (!short || !s.reaches(name, "testenv.NotShort")) {
				running++
			} else if pattern != "" {
				return fmt.Errorf("%s is skipped: it needs LONG_TESTS=1, or no -short", name)
			}
		}
		if running == 0 {
			return fmt.Errorf("%s has nothing to run", pkg)
		}
		if subtest != "" && !s.literals[subtest] {
			return fmt.Errorf("%s has no subtest %s", pkg, subtest)
		}
		for _, w := range words {
			if flag, ok := strings.CutPrefix(w, "-"); ok && flag != "" && !slices.Contains(s.flags, flag) {
				return fmt.Errorf("%s has no flag %s", pkg, w)
			}
		}
	}
	return nil
}

// A suite is what the source says about the tests of a package.
type suite struct {
	calls    map[string][]string // the functions that each function calls
	literals map[string]bool
	flags    []string
}

func suiteOf(pkg string, all []source) *suite {
	s := &suite{map[string][]string{}, map[string]bool{}, slices.Clone(goTestFlags)}
	for _, f := range all {
		if f.pkg != pkg || !f.test {
			continue
		}
		caller := ""
		for node := range ast.Preorder(f.syntax) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				caller = n.Name.Name
				s.calls[caller] = append(s.calls[caller], caller)
			case *ast.BasicLit:
				s.literals[strings.Trim(n.Value, `"`)] = true
			case *ast.CallExpr:
				callee := types.ExprString(n.Fun)
				s.calls[caller] = append(s.calls[caller], callee)
				if strings.HasPrefix(callee, "flag.") && len(n.Args) >= 3 { // the name, a default and the usage
					s.flags = append(s.flags, strings.Trim(types.ExprString(n.Args[len(n.Args)-3]), `"`))
				}
			}
		}
	}
	return s
}

// reaches reports whether a function calls another one, directly or through helpers.
func (s *suite) reaches(from, to string) bool {
	found := []string{from}
	for i := 0; i < len(found); i++ {
		for _, callee := range s.calls[found[i]] {
			if !slices.Contains(found, callee) {
				found = append(found, callee)
			}
		}
	}
	return slices.Contains(found, to)
}
