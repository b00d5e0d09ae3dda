package config

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"stampede/internal/corosync/cmap"
	"stampede/internal/files/input"
	"stampede/internal/protocol/seal"
)

// Limits of a file.
const (
	maxFileBytes = 1 << 20
	maxDepth     = 8
)

// section is a part of a file between braces, or the whole file.
type section struct {
	entry    // the section's opening line, whose key is its dotted path, such as "nodelist.node"; the file's root has the key ""
	entries  []*entry
	sections []*section
}

// entry is a line "name: value".
type entry struct {
	place      string // position of the line, as "FILE:LINE"; for a missing setting, that of the section searched, or only "FILE"
	key        string // full dotted name of the setting, including its sections, such as "totem.token"
	text       string
	value      cmap.Value // the setting's value as a typed string or number; zero for a missing setting, and for a section's opening line
	used       bool       // whether the daemon has looked the setting up; if not, it warns or fails, unless the key is one for other programs
	replacedBy *entry     // later line with the same key, which overrides this line; nil if no lookup has found one
}

func (e *entry) exists() bool { return e.value.Type != 0 }

func (e *entry) name() string { return e.key[strings.LastIndexByte(e.key, '.')+1:] }

func (e *entry) errorf(format string, args ...any) error {
	err := fmt.Errorf("%s: %s: %w", e.place, e.key, fmt.Errorf(format, args...))
	if len(e.text) >= seal.MinSecretBytes && slices.Contains(args, any(e.text)) {
		return quotingError{err, e}
	}
	return err
}

// quotingError is an error that quotes a value which is long enough to be a key, as when totem.key was written into
// the wrong line.
type quotingError struct {
	error
	entry *entry
}

func (q quotingError) Unwrap() error { return q.error }

// Redacted returns a text for those who may not read the file.
func (q quotingError) Redacted() string {
	return fmt.Sprintf("%s: %s: its value is refused: the daemon's log has the reason", q.entry.place, q.entry.key)
}

var validName = regexp.MustCompile(`^[\w/-]+$`)

// parse returns the sections and entries in the text of a file. Errors do not quote lines, which may hold a secret.
func parse(path string, text []byte) (*section, error) {
	open := []*section{{place: path}}
	number := 0
	for line := range strings.Lines(string(input.Text(text))) {
		number++
		line = strings.TrimSpace(line)
		s, place := open[len(open)-1], fmt.Sprintf("%s:%d", path, number)
		name, value, isEntry := strings.Cut(line, ":")
		isSection := false
		if !isEntry {
			name, isSection = strings.CutSuffix(line, "{")
		} else if strings.Trim(value, ": \t") == "{" { // a colon may follow the name of a section
			isSection, value = true, ""
		}
		name = strings.TrimSpace(name)
		e := entry{place: place, key: strings.TrimPrefix(s.key+"."+name, "."), text: strings.TrimSpace(value)}
		switch {
		case line == "" || line[0] == '#':
		case line == "}" && len(open) == 1:
			return nil, fmt.Errorf("%s: this } closes no section: remove it", place)
		case line == "}":
			open = open[:len(open)-1]
		case (isEntry || isSection) && strings.Contains(name, "."):
			return nil, fmt.Errorf("%s: a name cannot contain a dot: write the setting into its section", place)
		case !isEntry && !isSection || !validName.MatchString(name) || strings.ContainsRune(value, 0):
			return nil, fmt.Errorf(`%s: write "name: value", "section {", "}" or a comment, each on a line of its own`, place)
		case len(e.key) > cmap.MaxKeyBytes || len(open) > maxDepth:
			return nil, fmt.Errorf("%s: a name with its sections can have %d bytes, and %d levels", place, cmap.MaxKeyBytes, maxDepth)
		case isSection:
			inner := &section{entry: e}
			s.sections, open = append(s.sections, inner), append(open, inner)
		default:
			if err := e.setValue(); err != nil {
				return nil, err
			}
			s.entries = append(s.entries, &e)
		}
	}
	if len(open) > 1 {
		return nil, open[len(open)-1].errorf("the section has no end: add a line with }")
	}
	return open[0], nil
}

// numberType is an integer type of cmap: the keys that have it, and its highest value.
type numberType struct {
	keys *regexp.Regexp
	most uint64
}

// numbers lists the keys that cmap has as numbers. All others are strings.
var numbers = sync.OnceValue(func() []numberType {
	return []numberType{
		{regexp.MustCompile(`^(quorum\.(two_node|wait_for_all|auto_tie_breaker|last_man_standing|allow_downscale|expected_votes_tracking|device\.master_wins)|` +
			`totem\.interface\.(linknumber|ringnumber|ttl|knet_link_priority))$`), math.MaxUint8},
		{regexp.MustCompile(`^totem\.interface\.mcastport$`), math.MaxUint16},
		{regexp.MustCompile(`^(quorum\.(expected_votes|votes|last_man_standing_window|device\.(votes|timeout|sync_timeout))|nodelist\.node\.(nodeid|quorum_votes)|` +
			`totem\.(version|nodeid|token|token_(coefficient|retransmit|warning|retransmits_before_loss_const)|hold|join|send_join|consensus|merge|downcheck|` +
			`fail_recv_const|seqno_unchanged_const|heartbeat_failures_allowed|max_network_delay|window_size|max_messages|miss_count_const|netmtu|` +
			`knet_(pmtud_interval|mtu|compression_threshold)|interface\.knet_(ping_(interval|timeout|precision)|pong_count)))$`), math.MaxUint32},
		{regexp.MustCompile(`^totem\.config_version$`), math.MaxUint64},
	}
})

// setValue gives the value the type that programs expect of the key.
func (e *entry) setValue() error {
	e.value = cmap.String(e.text)
	for _, kind := range numbers() {
		if !kind.keys.MatchString(e.key) {
			continue
		}
		n, err := strconv.ParseUint(strings.TrimPrefix(e.text, "+"), 10, 64)
		if err != nil || n > kind.most {
			return e.errorf("%.40q is not a number from 0 to %d", e.text, kind.most)
		}
		e.value = map[uint64]cmap.Value{
			math.MaxUint8: cmap.Uint8(uint8(n)), math.MaxUint16: cmap.Uint16(uint16(n)), math.MaxUint32: cmap.Uint32(uint32(n)), math.MaxUint64: cmap.Uint64(n),
		}[kind.most]
	}
	return nil
}

// walk calls f for s and all sections in it, in the order of the file.
func (s *section) walk(f func(*section)) {
	f(s)
	for _, inner := range s.sections {
		inner.walk(f)
	}
}

// all returns the sections with a path.
func (s *section) all(key string) (found []*section) {
	s.walk(func(inner *section) {
		if inner.key == key {
			found = append(found, inner)
		}
	})
	return found
}

// get returns the last entry with a key, and marks all of them as used. If there is none, it returns one
// without a value, at the place of s.
func (s *section) get(key string) *entry {
	found := &entry{place: s.place, key: key}
	s.walk(func(inner *section) {
		for _, e := range inner.entries {
			if e.key == key {
				found.replacedBy = e
				found, e.used = e, true
			}
		}
	})
	return found
}

// number returns the value of an entry that is listed in numbers, or absent if it has none.
func (e *entry) number(absent uint64) uint64 {
	if e.exists() {
		return e.value.Uint()
	}
	return absent
}
