package hosts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"
	"unicode"

	"stampede/internal/files/input"
	"stampede/internal/text/lazyregexp"
)

// Limits of a list.
const (
	MaxListed    = 10_000   // limit of distinct hosts in a list
	maxNameBytes = 253      // limit of the length of a host name, as in the DNS
	maxExpanded  = 100_000  // limit of the names that all distinct lines and ranges of a host list expand to, including repeated names
	maxFileBytes = 16 << 20 // limit of the size of a host file; it is large because PBS and LSF repeat a host for each core
	maxLineBytes = 1 << 20
	maxLines     = 100_000 // limit of distinct lines in a host file
)

// List returns the names of hosts that a text stands for. The text is the path of a file (see
// parseFile), or names with commas or spaces between them, in which brackets hold numbers as Slurm
// writes them:
//
//	login,node[01-03,7]  →  login node01 node02 node03 node7
//
// Only a file may name a host twice. way is as for Launch. A command of the user's own may expect any
// word, such as ns:pod or host:2222, so the names in the text are then taken literally.
func List(ctx context.Context, text, way string) ([]string, error) {
	custom := strings.Contains(way, "{host}")
	info, err := os.Stat(text)
	isPath := strings.Contains(text, "/")
	switch {
	case err == nil && (!info.IsDir() || isPath): // a directory may have the name of a host
		content, err := input.TextFile(ctx, text, "list of hosts", maxFileBytes)
		if err != nil {
			return nil, err
		}
		return parseFile(text, string(content), custom)
	case isPath:
		return nil, fmt.Errorf("%.200s: %w", text, errors.Unwrap(err))
	case errors.Is(err, fs.ErrNotExist) && fileName().MatchString(text):
		return nil, fmt.Errorf("%.200s: %w; if it is a host, write a comma after it", text, errors.Unwrap(err))
	case err == nil && fileName().MatchString(text):
		return nil, fmt.Errorf("%s is a directory: name a file that lists hosts", text)
	}
	l := list{typed: true, custom: custom}
	if err := l.addWords(withoutCounts(fields(text))); err != nil {
		return nil, err
	}
	if len(l.names) == 0 {
		return nil, fmt.Errorf("%q lists no host", text)
	}
	return l.names, nil
}

// fileName matches a word that is much more likely the name of a list than of a host.
var fileName = lazyregexp.New(`(?i)^[^,\s\[@]*\.(txt|conf|cfg|ini|ya?ml|li?st|hosts|csv|json|toml)$|^((host|node|machine)(s|s?[_-]?(file|list))|inventory)$`)

// list collects names in the order in which they first appear.
type list struct {
	typed    bool // whether the host names come from the command line, where duplicates are an error
	custom   bool // whether the user has given a custom command to reach hosts, which allows unusual names
	names    []string
	known    map[string]bool
	expanded int // number of host names that the patterns have expanded to so far, including repeated names
}

// fields splits a text at spaces, except at those beside a comma or inside brackets.
func fields(text string) []string {
	parts := strings.Split(text, ",")
	for i := range parts {
		parts[i] = strings.TrimSpace(parts[i])
	}
	return slices.DeleteFunc(split(strings.Join(parts, ","), unicode.IsSpace), func(s string) bool { return s == "" })
}

// split splits a text at each separator outside brackets.
func split(text string, isSeparator func(rune) bool) (parts []string) {
	start, open := 0, false
	for i, c := range text {
		if open = c == '[' || open && c != ']'; !open && isSeparator(c) {
			parts, start = append(parts, text[start:i]), i+len(string(c))
		}
	}
	return append(parts, text[start:])
}

func isNumber(word string) bool { return word != "" && strings.Trim(word, "0123456789") == "" }

// withoutCounts removes the numbers of slots or cores that follow names: "a 16 b 16", "a 0,1,2 0".
func withoutCounts(words []string) []string {
	isCount := func(word string) bool { return isNumber(strings.ReplaceAll(word, ",", "")) }
	var names []string
	for i, word := range words {
		if i > 0 && isCount(word) && !isCount(words[0]) {
			continue
		}
		if names = append(names, word); i > 0 && !isCount(words[i-1]) { // not every name has a count
			return words
		}
	}
	return names
}

// slots matches a name with a number of slots, as MPI ("node1:8") and LSF ("8*node1") write it.
var slots = lazyregexp.New(`^([^:]+|[^:]*\[.*\][^:]*):\d+$|^\d+\*(.+)$`)

// addWords adds the hosts of the words of one line, each of which may have commas and ranges.
func (l *list) addWords(words []string) error {
	literal := l.typed && l.custom
	number, name := "", "" // the last pattern of each kind
	if !l.typed {
		words = slices.Compact(words) // LSF repeats a host for each core, on one line
	}
	for _, word := range words {
		for _, pattern := range split(strings.TrimSuffix(word, ","), func(c rune) bool { return c == ',' }) {
			if !literal {
				pattern = slots().ReplaceAllString(pattern, "$1$2")
			}
			if isNumber(pattern) {
				number = pattern
			} else if !strings.HasPrefix(pattern, "[") {
				name = pattern
			}
			// Numbers may be all that a launcher needs, as in 'ssh node{host}'. Beside names they are counts.
			if number != "" && name != "" && !literal {
				return fmt.Errorf("%.80q is not the name of a host", number)
			}
			if err := l.addPattern(pattern); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *list) addPattern(pattern string) error {
	names, err := expand(pattern)
	if err != nil {
		return err
	}
	if l.expanded += len(names); l.expanded > maxExpanded {
		return fmt.Errorf("the lines and ranges stand for more than %d names, which is the limit", maxExpanded)
	}
	for _, name := range names {
		if err := l.add(name); err != nil {
			return err
		}
	}
	return nil
}

var errTooMany = fmt.Errorf("more than %d hosts, which is the limit", MaxListed)

func (l *list) add(name string) error {
	switch {
	case l.known[name] && l.typed:
		return fmt.Errorf("%s is listed twice", name)
	case l.known[name]:
		return nil
	case !l.isName(name):
		return fmt.Errorf("%.80q is not the name of a host", name)
	case len(l.names) == MaxListed:
		return fmt.Errorf("the list has %w", errTooMany)
	case l.known == nil:
		l.known = map[string]bool{}
	}
	l.names, l.known[name] = append(l.names, name), true
	return nil
}

var (
	// hostName matches the name of a host, container or pod, with an optional user, or a URL for ssh.
	hostName = lazyregexp.New(`^[\pL\pN_][\pL\pN_.@/+%\\-]*$|^ssh://[\w.@:%-]+$`)
	// otherSyntax matches a word that is part of a setting, YAML, JSON, XML or a shell script.
	otherSyntax = lazyregexp.New(`[={}"'<>|&;$!*^]|:$`)
)

// isName reports whether a word can be a host. ssh would take one with a leading hyphen for an option.
func (l *list) isName(name string) bool {
	if name == "" || name[0] == '-' || strings.ContainsFunc(name, func(c rune) bool { return c == ']' || !unicode.IsGraphic(c) || unicode.IsSpace(c) }) {
		return false
	}
	host := name[strings.LastIndex(name, "@")+1:]
	_, notAddress := netip.ParseAddr(host)
	_, notNetwork := netip.ParsePrefix(name)
	switch {
	case l.custom && l.typed:
		return true
	case notAddress == nil:
		return !otherSyntax().MatchString(strings.TrimRight(name, ":"))
	case notNetwork == nil:
		return false
	case l.custom:
		return !otherSyntax().MatchString(name)
	}
	return hostName().MatchString(name)
}
