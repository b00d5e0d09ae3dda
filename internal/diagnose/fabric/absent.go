package fabric

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// topicAbsent is the topic of a host whose network was not tested.
const topicAbsent = "absent"

// cures has advice for the error messages of ssh, srun, a shell and this program. The first match counts.
var cures = []struct {
	cause *regexp.Regexp
	cure  string
}{
	{regexp.MustCompile(`(?i)host key|host identification`), "verify its ssh host key, and put it into known_hosts"},
	{regexp.MustCompile(`(?i)pam_slurm|no active jobs|node configuration is not available|node not available|not (in|part of) the (job )?allocation`), "include it in the allocation"},
	{regexp.MustCompile(`(?i)could not resolve|name or service not known|invalid node name`), "correct its name in the list"},
	{regexp.MustCompile(`(?i)permission denied \(|authentication failures`), "permit a login without a password"},
	{regexp.MustCompile(`(?i)connection refused`), "start its ssh server"},
	{regexp.MustCompile(`has no address`), "give it an address, or choose another network with --network"},
	{regexp.MustCompile(`--port|--program|install the same|not Linux`), ""}, // the cause contains its cure
	{regexp.MustCompile(``), "check that it runs and lets you log in"},
}

// judgeAbsent returns a finding for each host that could not be tested. The verdict prints only the first
// few findings in full, so the list begins with one host for each cause.
func judgeAbsent(absent []Host) []Finding {
	first, rest := []Finding{}, []Finding{}
	for _, h := range absent {
		found := strings.Join(strings.Fields(h.Absent.Error()), " ")
		if !strings.HasPrefix(found, h.Name) {
			found = h.Name + " cannot run the test: " + found
		}
		f := Finding{Topic: topicAbsent, Hosts: []string{h.Name}, Unproven: true, Found: shorten(found), Change: "its network was not tested"}
		for _, c := range cures {
			if c.cause.MatchString(strings.TrimPrefix(found, h.Name)) {
				f.Change = strings.TrimPrefix(c.cure+"; "+f.Change, "; ")
				break
			}
		}
		if slices.ContainsFunc(first, func(other Finding) bool { return other.Change == f.Change }) {
			rest = append(rest, f)
		} else {
			first = append(first, f)
		}
	}
	return append(first, rest...)
}

// shorten keeps the beginning and the end of a long text. ssh prints a banner before the cause.
func shorten(text string) string {
	const head, tail = 100, 280
	if runes := []rune(text); len(runes) > head+tail {
		return fmt.Sprint(string(runes[:head]), " … ", string(runes[len(runes)-tail:]))
	}
	return text
}

// addAbsent puts the hosts that could not be tested before the other findings.
func (r *Result) addAbsent(absent []Host) {
	r.Findings, r.Untested = append(judgeAbsent(absent), r.Findings...), []string{}
	for _, h := range absent {
		r.Untested = append(r.Untested, h.Name)
	}
}
