// Package mutants checks that the simulator and the tests notice when a rule of the protocol
// is broken. A mutant is the protocol with one rule of docs/protocol.md removed; rules has
// all of them. For each, a world of internal/sim or a test is run that fails with the mutant,
// and passes without it. Only rules of safety and recovery have mutants.
//
//	LONG_TESTS=1 go test ./internal/sim/mutants -v -run TestMutants/NAME
//	                        runs one mutant, and prints what fails
//	... -budget 3000        tries 3000 random worlds if nothing known fails
package mutants

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A mutant is written in rules/*.mutants like this:
//
//	mutant NAME
//	drops SECTION                              where its rule is: a number in docs/protocol.md, "security" or "replication"
//	caught WORLD as CLASS...                   a scenario's name, a seed, or loaded-SEED
//	caught FIRST..LAST as CLASS...             a range of seeds, in which some random world must fail
//	caught go test PACKAGE TEST [FLAG...]
//	harmless: why nothing breaks without it
//	in FILE
//	 context
//	-line to remove
//	+line to insert
//
// The lines that begin with a space or a minus must occur in FILE exactly once.
// There may be several such pieces. The worlds and tests after "caught" are known
// to fail. "as any" allows every class of failure. # begins a comment.
type mutant struct {
	name     string
	section  string
	known    []catch
	harmless string
	pieces   []piece
}

// catch is a world or a test that is known to fail with a mutant.
type catch struct {
	world       string
	first, last int // seeds, if world is a range
	classes     []string
	pkg         string // package of the test
	test        string
	flags       []string // command-line flags for the test
}

// piece is one replacement.
type piece struct{ file, old, new string }

const root = "../../../"

// mutants reads all of them.
func mutants(t *testing.T) (list []*mutant) {
	t.Helper()
	files, err := filepath.Glob("rules/*.mutants")
	if err != nil || len(files) == 0 {
		t.Fatal("no mutants: ", err)
	}
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for n, line := range strings.Split(string(text), "\n") {
			if list, err = parseLine(list, line); err != nil {
				t.Fatalf("%s:%d: %v", path, n+1, err)
			}
		}
	}
	return list
}

func parseLine(list []*mutant, line string) ([]*mutant, error) {
	verb, rest, _ := strings.Cut(line, " ")
	if verb == "mutant" {
		return append(list, &mutant{name: rest}), nil
	}
	if line == "" || line[0] == '#' {
		return list, nil
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%q is before the first mutant", line)
	}
	m := list[len(list)-1]
	if strings.ContainsRune(" +-", rune(line[0])) && len(m.pieces) > 0 {
		m.pieces[len(m.pieces)-1].add(line)
		return list, nil
	}
	ok := true
	switch verb {
	case "drops":
		m.section = rest
	case "caught":
		ok = m.parseCatch(strings.Fields(rest))
	case "harmless:":
		m.harmless = rest
	case "in":
		m.pieces = append(m.pieces, piece{file: rest})
	default:
		ok = false
	}
	if !ok {
		return nil, fmt.Errorf("%q is not a line of a mutant", line)
	}
	return list, nil
}

func (p *piece) add(line string) {
	if line[0] != '+' {
		p.old += line[1:] + "\n"
	}
	if line[0] != '-' {
		p.new += line[1:] + "\n"
	}
}

func (m *mutant) parseCatch(words []string) bool {
	switch {
	case len(words) >= 4 && words[0] == "go" && words[1] == "test":
		m.known = append(m.known, catch{pkg: words[2], test: words[3], flags: words[4:]})
	case len(words) >= 3 && words[1] == "as":
		c := catch{world: words[0], classes: words[2:]}
		if strings.Contains(c.world, "..") {
			if _, err := fmt.Sscanf(c.world, "%d..%d", &c.first, &c.last); err != nil || c.last <= c.first {
				return false
			}
		}
		m.known = append(m.known, c)
	default:
		return false
	}
	return true
}

// seed reports whether the world is made from a seed.
func (c *catch) seed() bool { return seedLike.MatchString(c.world) }

// isRange reports whether the world is a range of seeds.
func (c *catch) isRange() bool { return c.last > c.first }

var seedLike = regexp.MustCompile(`^(loaded-)?\d+$`)

// arguments returns the arguments with which the tests of internal/sim run the world.
func (c *catch) arguments() []string {
	if seed, ok := strings.CutPrefix(c.world, "loaded-"); ok {
		return []string{"-test.run", "^TestLoadedWorlds$", "-seed", seed, "-seeds", "1"}
	}
	if c.isRange() {
		return randomWorlds(strconv.Itoa(c.first), strconv.Itoa(c.last-c.first+1))
	}
	if c.seed() {
		return randomWorlds(c.world, "1")
	}
	return []string{"-test.run", "^TestScenarios$/^" + c.world + "$"}
}

func randomWorlds(first, count string) []string {
	return []string{"-test.run", "^TestRandomWorlds$", "-seed", first, "-seeds", count}
}

func (c *catch) allows(class string) bool {
	return slices.Contains(c.classes, class) || slices.Contains(c.classes, "any")
}

// mutate returns the changed text of each file. It fails when a text is not
// found exactly once.
func (m *mutant) mutate() (map[string]string, error) {
	changed := map[string]string{}
	for _, p := range m.pieces {
		text, ok := changed[p.file]
		if !ok {
			b, err := os.ReadFile(root + p.file)
			if err != nil {
				return nil, err
			}
			text = "\n" + string(b)
		}
		if n := strings.Count(text, "\n"+p.old); n != 1 || p.old == "" {
			return nil, fmt.Errorf("%s: these lines occur %d times, not once:\n%s", p.file, n, p.old)
		}
		changed[p.file] = strings.Replace(text, "\n"+p.old, "\n"+p.new, 1)
	}
	for file := range changed {
		changed[file] = changed[file][1:]
	}
	return changed, nil
}

// TestMutantsApply checks that each mutant names a section of the manual, that
// its lines are in the source, and that all can be built together.
func TestMutantsApply(t *testing.T) {
	sections := manualSections(t)
	names := map[string]bool{}
	list := mutants(t)
	if _, err := combine(list); err != nil {
		t.Error(err)
	}
	for _, m := range list {
		if names[m.name] {
			t.Errorf("two mutants are called %s", m.name)
		}
		names[m.name] = true
		if !sections[m.section] {
			t.Errorf("%s: the manual has no section %q", m.name, m.section)
		}
		if len(m.pieces) == 0 && m.harmless == "" || (m.harmless == "") == (len(m.known) == 0) {
			t.Errorf("%s: it needs lines to change, and either 'caught' or 'harmless'", m.name)
		}
		if _, err := m.mutate(); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
	}
}

// manualSections returns what a mutant may name: the numbered sections of docs/protocol.md, and two other pages.
func manualSections(t *testing.T) map[string]bool {
	t.Helper()
	text, err := os.ReadFile(root + "docs/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]bool{}
	for _, s := range strings.Split(string(text), "\n## ")[1:] {
		number, _, _ := strings.Cut(s, ". ")
		sections[number] = true
	}
	for _, page := range []string{"security", "replication"} {
		sections[page] = exists("docs/" + page + ".md")
	}
	return sections
}
