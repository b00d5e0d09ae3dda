package hosts

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"stampede/internal/text/lazyregexp"
)

// parseFile returns the hosts of a file that another program may have written. What follows a # is a
// comment, and a host may appear several times. These lines are understood:
//
//	node1, node[2-4]                   names, as for List
//	node1 slots=8    node1:8 ifhn=x    Open MPI, MPICH, PBS, Ansible
//	node1 16         16*node1          LSF
//	node1 16 all.q@node1 UNDEFINED     Grid Engine
//	NodeName=node[1-2] CPUs=16         slurm.conf, whose other settings are skipped
//	[group]                            Ansible's INI format, whose variables and children are skipped
//	10.0.0.1 node1 alias               /etc/hosts
//
// Only the names count, so NodeAddr and ansible_host are ignored.
// Any other line is an error: a guess could make the program log in to a host that was not meant.
// custom says that the user has given the command that reaches a host, which allows more names.
func parseFile(path, content string, custom bool) ([]string, error) {
	if strings.Contains(content, "\x00") || strings.HasPrefix(content, "\x1f\x8b") {
		return nil, fmt.Errorf("%s is not a text: if it is compressed, unpack it first", path)
	}
	if strings.Contains(strings.ReplaceAll(strings.TrimSpace(content), "\r\n", "\n"), "\r") { // A comment would hide all later hosts.
		return nil, fmt.Errorf("%s has lines that end with a lone CR: save it with LF or CR LF", path)
	}
	lines, err := distinctLines(content)
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	if len(lines) > 1 && title().MatchString(lines[0].text) {
		return nil, fmt.Errorf("%s:%d: %.80q looks like the heading of a table: keep only the names of the hosts", path, lines[0].number, lines[0].text)
	}
	hostsOf := chooseFormat(lines)
	hosts := list{custom: custom}
	for _, l := range lines {
		words, err := hostsOf(l.text)
		if err == nil {
			err = hosts.addWords(words)
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, l.number, err)
		}
	}
	if len(hosts.names) == 0 {
		return nil, fmt.Errorf("%s lists no host", path)
	}
	return hosts.names, nil
}

// title matches the first line of a spreadsheet, or of the output of sinfo or kubectl.
var title = lazyregexp.New(`(?i)^(host_?names?|names?|nodelist|hosts|nodes)(,|$)|^(host|node),`)

// chooseFormat returns a function that gives the hosts of each line. It must be called for the lines in order.
func chooseFormat(lines []line) func(text string) ([]string, error) {
	switch {
	case slices.ContainsFunc(lines, func(l line) bool { return slurmNode().MatchString(l.text) }):
		return new(slurmConf).hosts
	case len(lines) > 1 && !slices.ContainsFunc(lines, func(l line) bool { return !isEtcHostsLine(strings.Fields(l.text)) }):
		return etcHosts
	}
	return newColumns(lines).hosts
}

type line struct {
	number int // line number in the host file, from 1
	text   string
}

// section matches the header of a section in Ansible's INI format.
var section = lazyregexp.New(`^\[[A-Za-z_][\w.-]*(:vars|:children|:hosts)?\]$`)

// variables matches what follows a host in Ansible's INI format. Values may contain spaces in many ways.
var variables = lazyregexp.New(`\s+(\w+=|;).*`)

// distinctLines returns each line that may name hosts once, without its comment. A backslash at the end
// of a line continues it. Errors begin with the number of a line.
func distinctLines(content string) (lines []line, err error) {
	seen, number, skip := map[string]bool{}, 0, false
	if !strings.Contains(content, "\n") {
		content = strings.ReplaceAll(content, "\r", "\n")
	}
	var continued []byte
	isAnsible := false
	for text := range strings.Lines(content + "\n\n") { // the empty line ends a last continuation
		if number++; len(continued)+len(text) > maxLineBytes {
			return nil, fmt.Errorf("%d: the line is longer than %d bytes, which is the limit", number, maxLineBytes)
		}
		text, _, _ = strings.Cut(text, "#")
		if start, ok := strings.CutSuffix(strings.TrimRightFunc(text, unicode.IsSpace), `\`); ok {
			continued = append(continued, start...)
			continue
		}
		text, continued = strings.TrimSpace(string(continued)+text), continued[:0]
		switch {
		case text == "" || text[0] == ';':
		case text[0] == '[' && section().MatchString(text):
			isAnsible, skip = true, strings.HasSuffix(text, ":vars]") || strings.HasSuffix(text, ":children]")
		case skip || seen[text] && !slurmNode().MatchString(text): // the meaning of a node's line depends on the defaults before it
		case len(lines) == maxLines:
			return nil, fmt.Errorf("%d: the file has more than %d different lines, which is the limit", number, maxLines)
		default:
			lines, seen[text] = append(lines, line{number, text}), true
		}
	}
	for i := 0; isAnsible && i < len(lines); i++ {
		lines[i].text = variables().ReplaceAllString(lines[i].text, "")
	}
	return lines, nil
}

var (
	slurmNode    = lazyregexp.New(`(?i)^NodeName\s*=\s*"?([^\s"\\]+)`)
	slurmSetting = lazyregexp.New(`^\w+\s*=`)
	slurmState   = lazyregexp.New(`(?i)\sState\s*=\s*"?(\w+)`)
)

// slurmConf reads the lines of slurm.conf.
type slurmConf struct {
	defaultState string // node state that a NodeName=DEFAULT line of slurm.conf has set for the lines that follow
}

func (c *slurmConf) hosts(text string) ([]string, error) {
	state := c.defaultState
	if m := slurmState().FindStringSubmatch(text); m != nil {
		state = m[1]
	}
	switch node := slurmNode().FindStringSubmatch(text); {
	case node != nil && strings.EqualFold(node[1], "DEFAULT"):
		c.defaultState = state
		return nil, nil
	case node != nil && !strings.EqualFold(state, "FUTURE"): // a future node does not exist yet
		return node[1:], nil
	case slurmSetting().MatchString(text):
		return nil, nil
	}
	return nil, fmt.Errorf("%.80q is not a setting of Slurm, and included files are not read: list the hosts with sinfo -hN -o %%N", text)
}

var (
	// option matches a setting that follows a name, with what separates the two.
	option     = lazyregexp.New(`[\s:,]+[A-Za-z_][\w.-]*\s*=\s*("[^"]*"|'[^']*'|\S*)`)
	gridEngine = lazyregexp.New(`^(\S+)\s+\d+\s+\S+@\S+(\s+\S+)?$`)
	torque     = lazyregexp.New(`^(\S+)\s+np=\d+`)  // matches a line of Torque's nodes file; the words after np= are properties, not hosts
	listHosts  = lazyregexp.New(`^hosts \(\d+\):$`) // matches the heading that ansible --list-hosts prints
	yaml       = lazyregexp.New(`^---|^[\w.-]+:(\s|$)`)
)

// isEtcHostsLine reports whether words are an address followed by a name.
func isEtcHostsLine(words []string) bool {
	isAddress := func(word string) bool { _, err := netip.ParseAddr(word); return err == nil }
	return len(words) > 1 && isAddress(words[0]) && !isAddress(words[1]) && !isNumber(words[1]) && !strings.ContainsAny(words[1], "[=,")
}

// etcHosts returns the host of a line of /etc/hosts, unless every machine has this entry.
func etcHosts(text string) ([]string, error) {
	words := strings.Fields(text)
	if address, _ := netip.ParseAddr(words[0]); !address.IsGlobalUnicast() || strings.HasPrefix(words[1], "ip6-") {
		return nil, nil
	}
	return words[1:2], nil
}

// lineWords returns the words of a line without the settings and counts that schedulers add.
func lineWords(text string) []string {
	for _, format := range []*regexp.Regexp{gridEngine(), torque(), listHosts()} {
		if m := format.FindStringSubmatch(text); m != nil && strings.Count(text, "np=") < 2 {
			return m[1:min(2, len(m))]
		}
	}
	if strings.Contains(text, "=") {
		text = option().ReplaceAllString(text, " ")
	}
	return withoutCounts(fields(text))
}

// columns tells a list with several hosts in a line from a table that has hosts only in its first column.
type columns struct {
	lines      int
	firstStems map[string]int  // number of lines in the host file, by the stem of their first word (its letters: "node" for node1)
	firstWords map[string]bool // set of the words that begin a line of the host file
	laterStems map[string]bool // set of the stems ("node" for node1) of the words after the first column of the host file
	laterWords map[string]int  // number of times that each word appears after the first column of the host file
}

func newColumns(lines []line) *columns {
	c := &columns{len(lines), map[string]int{}, map[string]bool{}, map[string]bool{}, map[string]int{}}
	for _, l := range lines {
		words := lineWords(l.text)
		if len(words) == 0 {
			continue
		}
		c.firstStems[stem(words[0])]++
		c.firstWords[words[0]] = true
		for _, word := range slices.Compact(words[1:]) {
			if len(c.laterWords) < maxExpanded { // a longer list is refused later
				c.laterStems[stem(word)] = true
				c.laterWords[word]++
			}
		}
	}
	return c
}

// heading matches the first word of a table's heading, or of a block in ssh_config or lsf.cluster.
var heading = lazyregexp.New(`(?i)^(host|host_?name|name|node|nodelist|begin|include)$`)

// isRow reports whether words seem to be a host and its properties, as in "node1 rack1" and "node2 rack2".
func (c *columns) isRow(words []string) bool {
	if c.lines == 1 || len(words) < 2 {
		return false
	}
	first := stem(words[0])
	ownColumn := c.firstStems[first] > 1 && !c.laterStems[first]
	return heading().MatchString(words[0]) || isEtcHostsLine(words) || slices.ContainsFunc(words[1:], func(word string) bool {
		return stem(word) != first && (ownColumn || c.laterWords[word] > 1 && !c.firstWords[word])
	})
}

func (c *columns) hosts(text string) ([]string, error) {
	words := lineWords(text)
	switch {
	case yaml().MatchString(text):
		return nil, fmt.Errorf("%.80q looks like YAML, which is not read: list the hosts with ansible all -i FILE --list-hosts", text)
	case c.isRow(words):
		return nil, fmt.Errorf("%.80q: it is not clear which words are hosts: write a name in each line, or commas between names", text)
	}
	return words, nil
}

// stem returns the letters of a word, which are the same for node1 and node2.
func stem(word string) string {
	return strings.Join(strings.FieldsFunc(word, func(c rune) bool { return !unicode.IsLetter(c) }), "")
}
