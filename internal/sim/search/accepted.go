package main

import "regexp"

// lastRelease is the commit with which the search compares by default. At each release, update it and empty
// the list accepted.
const lastRelease = "bf003f62"

// An exception accepts that some situations are worse than in the last release.
type exception struct {
	names  string // a regular expression, because the search seldom draws the same name twice
	reason string
}

// accepted lists the findings that do not fail the search. The changelog names those that users would notice.
var accepted = []exception{
	{`^flood/jitter[0-9.]+/sequencer/.*unicast`, "the role no longer follows a flood by unicast, so it stays with a host whose jitter is too small to cost it the role"},
	{`^flood/(slowport|policer)[0-9.]+/sequencer/.*unicast`, "the same for a host whose slow port delays the others by too little, or only now and then"},
	{`^flood/join/sequencer/.*unicast/.*safe`, "the role no longer follows a flood by unicast, and after this join the flood's SAFE messages keep a longer queue"},
	{`^steady[0-9]+/slowport`, "a member behind a slow port requests more repairs at first, until it can be told from one that shares a fast port with TCP"},
	{`^flood/(crash|cut|down|outage|pauses?)[0-9.]*/sequencer/.*unicast`, "the role no longer follows a flood by unicast, so the host that fails is still the sequencer, where in 0.7.0 it had become a follower"},
	{`^large[0-9]+/lossin[0-9.]+/sequencer/.*zones`, "a lossy host between zones now gives up the role, which speeds up short messages, but a long one waits longer for a lossy follower than for a lossy sequencer"},
}

// reasonFor returns the reason why a list accepts a finding, or "". A broken promise is never accepted.
func reasonFor(f *finding, list []exception) string {
	for _, e := range list {
		if f.verdict == worse && regexp.MustCompile(e.names).MatchString(f.Name) {
			return e.reason
		}
	}
	return ""
}
