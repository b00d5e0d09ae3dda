package hosts

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"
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
// Any other line is an error: a guess could make the program log in to a host that was not meant.
func parseFile(path, content string) ([]string, error) {
	if strings.Contains(content, "\x00") || strings.HasPrefix(content, "\x1f\x8b") {
		return nil, fmt.Errorf("%s is not a text: if it is compressed, unpack it first", path)
	}
	lines, err := distinctLines(content)
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	isSlurm := slices.ContainsFunc(lines, func(l line) bool { return slurmNode.MatchString(l.text) })
	var hosts list
	for _, l := range lines {
		var words []string
		if isSlurm {
			words, err = slurmHosts(l.text)
		} else {
			words, err = lineHosts(l.text, len(lines) == 1)
		}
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

type line struct {
	number int // from 1
	text   string
}

// section matches the header of a section in Ansible's INI format.
var section = regexp.MustCompile(`^\[[A-Za-z_][\w.-]*(:vars|:children|:hosts)?\]$`)

// distinctLines returns each line that may name hosts once, without its comment. Errors begin with the
// number of a line.
func distinctLines(content string) (lines []line, err error) {
	seen, number, skip := map[string]bool{}, 0, false
	for text := range strings.Lines(content) {
		if number++; len(text) > maxLineBytes {
			return nil, fmt.Errorf("%d: the line is longer than %d bytes, which is the limit", number, maxLineBytes)
		}
		text, _, _ = strings.Cut(text, "#")
		switch text = strings.TrimSpace(text); {
		case text == "" || text[0] == ';':
		case text[0] == '[' && section.MatchString(text):
			skip = strings.HasSuffix(text, ":vars]") || strings.HasSuffix(text, ":children]")
		case skip || seen[text]:
		case len(lines) == maxLines:
			return nil, fmt.Errorf("%d: the file has more than %d different lines, which is the limit", number, maxLines)
		default:
			lines, seen[text] = append(lines, line{number, text}), true
		}
	}
	return lines, nil
}

var (
	slurmNode    = regexp.MustCompile(`(?i)^NodeName\s*=\s*"?([^\s"\\]+)`)
	slurmSetting = regexp.MustCompile(`^\w+\s*=`)
	slurmFuture  = regexp.MustCompile(`(?i)\sState\s*=\s*FUTURE\b`) // such a node does not exist yet
)

// slurmHosts returns the hosts in a line of slurm.conf.
func slurmHosts(text string) ([]string, error) {
	switch node := slurmNode.FindStringSubmatch(text); {
	case node != nil && !strings.EqualFold(node[1], "DEFAULT") && !slurmFuture.MatchString(text):
		return node[1:], nil
	case slurmSetting.MatchString(text):
		return nil, nil
	}
	return nil, fmt.Errorf("%.80q is not a setting of Slurm, and included files are not read: list the hosts with sinfo -hN -o %%N", text)
}

var (
	// option matches a setting that follows a name, with what separates the two.
	option     = regexp.MustCompile(`[\s:,]+[A-Za-z_][\w.-]*\s*=\s*("[^"]*"|'[^']*'|\S*)`)
	gridEngine = regexp.MustCompile(`^(\S+)\s+\d+\s+\S+@\S+(\s+\S+)?$`)
	torque     = regexp.MustCompile(`^(\S+)\s+np=\d+`)  // the words that follow are properties
	listHosts  = regexp.MustCompile(`^hosts \(\d+\):$`) // the first line of ansible --list-hosts
	yaml       = regexp.MustCompile(`^---|^[\w.-]+:(\s|$)`)
)

// lineHosts returns the words of a line that name hosts. only says that the file has no other line.
func lineHosts(text string, only bool) ([]string, error) {
	for _, format := range []*regexp.Regexp{gridEngine, torque, listHosts} {
		if m := format.FindStringSubmatch(text); m != nil {
			return m[1:min(2, len(m))], nil
		}
	}
	if yaml.MatchString(text) {
		return nil, fmt.Errorf("%.80q looks like YAML, which is not read: list the hosts with ansible all -i FILE --list-hosts", text)
	}
	words := fields(text)
	if strings.Contains(text, "=") {
		words = fields(option.ReplaceAllString(text, " "))
	}
	words = withoutCounts(words)
	if len(words) < 2 {
		return words, nil
	}
	address, notAddress := netip.ParseAddr(words[0])
	if _, notSecond := netip.ParseAddr(words[1]); notAddress == nil && notSecond != nil && !strings.Contains(words[1], "[") {
		if !address.IsGlobalUnicast() || strings.HasPrefix(words[1], "ip6-") || words[1] == "broadcasthost" {
			return nil, nil // /etc/hosts has these entries on every machine
		}
		return words[1:2], nil
	}
	// In a table, only the first column has hosts. Names such as node1 and node2 differ in numbers alone.
	if !only && slices.ContainsFunc(words, func(w string) bool { return stem(w) != stem(words[0]) }) {
		return nil, fmt.Errorf("%.80q: %w", text, errColumns)
	}
	return words, nil
}

var errColumns = errors.New("it is not clear which words are hosts: write a name in each line, or commas between names")

// stem returns the letters of a word.
func stem(word string) string {
	return strings.Join(strings.FieldsFunc(word, func(c rune) bool { return !unicode.IsLetter(c) }), "")
}
