package differential

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// answer has the parts of a status line that differences are recognized by.
type answer struct {
	line                    string
	quorate                 bool
	total, expected, needed int
	members                 string // one digit for each
	votes                   int    // sum of the members' votes
	deviceVotes             int
}

func (a answer) has(text string) bool { return strings.Contains(a.line, text) }

func isQuorate(a answer) bool { return a.quorate }

func parse(line string) answer {
	a := answer{line: line, quorate: strings.HasPrefix(line, "yes")}
	fmt.Sscanf(line, "%s %d/%d need %d", new(string), &a.total, &a.expected, &a.needed)
	_, rows, _ := strings.Cut(line, "[")
	rows, device, _ := strings.Cut(rows, "]")
	fmt.Sscanf(device, " device %d", &a.deviceVotes)
	for row := range strings.FieldsSeq(rows) {
		a.members, a.votes = a.members+row[:1], a.votes+int(row[2]-'0')
	}
	return a
}

// mismatch is the first step of a story after which a host does not answer as Corosync does.
type mismatch struct {
	steps        []step // up to that one, with Corosync's answers
	host         int
	theirs, ours answer
	warnings     string // what stampede config check says of the last file
}

// before returns what a host of Corosync has answered before the last step.
func (m mismatch) before(host int) answer { return parse(m.steps[len(m.steps)-2].answers[host]) }

func (m mismatch) verb() string { return strings.Fields(m.steps[len(m.steps)-1].text)[0] }

// differences are those that docs/corosync.md has a row for, by the beginning of that row.
var differences = map[string]func(m mismatch) bool{
	"`two_node`, and more than two hosts": func(m mismatch) bool {
		return strings.Contains(m.warnings, "one vote is not enough") &&
			m.theirs.has("2Node") && !m.ours.has("2Node")
	},
	"A tie breaker, and an odd number": func(m mismatch) bool {
		return m.breaksTie() && 2*m.theirs.total == m.theirs.expected-1
	},
	"The tie breaker is `lowest` or `highest`": func(m mismatch) bool {
		return m.breaksTie() && !m.wereInLastMajority()
	},
	"A quorum device has a line `votes`": func(m mismatch) bool {
		return strings.Contains(m.warnings, "votes from its start") && m.ours.expected > m.theirs.expected
	},
	"A quorum device has several `votes`": func(m mismatch) bool {
		return m.hasStrongDevice() && m.ours.expected > m.theirs.expected
	},
	"`master_wins`": func(m mismatch) bool {
		return m.quorateWithFewVotes() && m.theirs.has("VM")
	},
	"Members with different expected votes": func(m mismatch) bool {
		differ := func(stepsAgo int) bool {
			return m.anyMember(stepsAgo, func(a answer) bool {
				return a.has("highest") ||
					m.anyMember(stepsAgo, func(b answer) bool { return a.expected != b.expected || a.needed != b.needed })
			})
		}
		return differ(1) && differ(0) && (m.anyMember(1, isQuorate) || m.anyMember(0, isQuorate))
	},
	"A host waits for all": func(m mismatch) bool {
		return !m.theirs.quorate && m.ours.quorate && m.theirs.total >= m.theirs.needed &&
			m.theirs.has("WaitForAll") && m.theirs.has("device") && m.anyMember(0, isQuorate)
	},
	"A host has missed a reload": func(m mismatch) bool {
		return m.ours.expected > m.theirs.expected &&
			m.anyMember(0, func(a answer) bool { return a.expected == m.ours.expected }) &&
			slices.ContainsFunc(m.steps, func(s step) bool {
				words := strings.Fields(s.text)
				if words[0] != "reload" {
					return false
				}
				at := parse(s.answers[int(words[1][0]-'0')])
				return at.expected == m.ours.expected && !strings.Contains(at.members, strconv.Itoa(m.host))
			})
	},
	"A reload adds votes": func(m mismatch) bool {
		was := m.before(m.host)
		return (m.verb() == "reload" && 2*was.total <= was.expected || m.lowersVotes()) &&
			(m.ours.votes < m.theirs.votes || m.ours.deviceVotes < m.theirs.deviceVotes)
	},
}

// hasStrongDevice reports whether some file has given the quorum device more than one vote, without wait_for_all.
func (m mismatch) hasStrongDevice() bool {
	severalVotes := regexp.MustCompile(`device=[2-9]`)
	return slices.ContainsFunc(m.steps, func(s step) bool {
		return severalVotes.MatchString(s.text) && !strings.Contains(s.text, "wait_for_all=1")
	})
}

// lowersVotes reports whether a reload has given some host fewer votes than an earlier file.
func (m mismatch) lowersVotes() bool {
	most := map[string]string{} // votes have one digit
	for _, s := range m.steps {
		if !strings.HasPrefix(s.text, "file ") && !strings.HasPrefix(s.text, "reload ") {
			continue
		}
		for word := range strings.FieldsSeq(s.text) {
			if host, votes, ok := strings.Cut(word, ":"); ok {
				if votes < most[host] {
					return true
				}
				most[host] = votes
			}
		}
	}
	return false
}

// anyMember reports whether Corosync's answer at some member, after a step, meets a condition. The last step is 0.
func (m mismatch) anyMember(stepsAgo int, holds func(answer) bool) bool {
	return strings.ContainsFunc(m.theirs.members, func(h rune) bool {
		line, runs := m.steps[len(m.steps)-1-stepsAgo].answers[int(h-'0')]
		return runs && holds(parse(line))
	})
}

func (m mismatch) breaksTie() bool {
	return m.quorateWithFewVotes() && m.theirs.has("AutoTieBreaker")
}

func (m mismatch) quorateWithFewVotes() bool {
	return m.theirs.quorate && !m.ours.quorate && m.theirs.total < m.theirs.needed
}

// wereInLastMajority reports whether all members have run since they were in the last ring that had a majority.
func (m mismatch) wereInLastMajority() bool {
	last := ""
	for _, s := range m.steps[:len(m.steps)-1] {
		if h, ok := strings.CutPrefix(s.text, "start "); ok {
			last = strings.ReplaceAll(last, h, "")
		}
		majority := ""
		for h, line := range s.answers {
			if a := parse(line); a.total >= a.needed {
				majority += strconv.Itoa(h)
			}
		}
		last = cmp.Or(majority, last)
	}
	return strings.Trim(m.theirs.members, last) == ""
}

// compare returns the number of steps in which two plays of a story agree, and the name of the difference in the next
// one, if there is one. An unknown difference is an error.
func compare(t *testing.T, theirs, ours story) (agreed int, difference string, err error) {
	for i, want := range theirs.steps {
		got := ours.steps[i]
		if got.refused == want.refused && maps.Equal(got.answers, want.answers) {
			continue
		}
		m := mismatch{steps: theirs.steps[:i+1], warnings: warnings(t, theirs.steps[:i+1])}
		for _, m.host = range slices.Sorted(maps.Keys(want.answers)) {
			m.theirs, m.ours = parse(want.answers[m.host]), parse(got.answers[m.host])
			for _, name := range slices.Sorted(maps.Keys(differences)) {
				if m.theirs != m.ours && differences[name](m) {
					return i, name, nil
				}
			}
		}
		return i, "", fmt.Errorf("an unknown difference; Corosync answers:\n%vStampede answers:\n%v",
			story{theirs.name, m.steps}, got)
	}
	return len(theirs.steps), "", nil
}

// warnings returns the warnings about the last file in the steps.
func warnings(t *testing.T, steps []step) string {
	c := newMachines(t)
	for _, s := range steps {
		if words := strings.Fields(s.text); words[0] == "file" {
			c.write(words[1:])
		} else if words[0] == "reload" {
			c.write(words[2:])
		}
	}
	return fmt.Sprint(c.file.Warnings)
}
