package sim

import "testing"

// linked is the beginning of a script: processors 1, 2 and 3 are in one configuration, with two links each.
const linked = `processors 1 2 3
defaults
set links 2
start all
until all together
wait 100ms
`

// The rule of steady.go, and the conditions of tally.go, notice what they are meant to.
func TestJudgesOfLinks(t *testing.T) {
	const sending = "send 1 agreed times 30 every 10ms\nbegin\nwait 20ms\n"
	commands["again"] = action(func(w *world) { w.onEnter.publish(entering{w.nodes[0], w.nodes[0].config}) }) // as if 1 entered its configuration again
	defer delete(commands, "again")
	var r Runner
	for script, class := range map[string]string{
		"steady\ncrash 3\nwait 1s\nstart 3\nwait 1s\nleave 1\nwait 100ms": "",
		"steady\ndrop from 3\nwait 1s":                                    "steady",
		"steady\ncrash 3\ndrop from 2\nwait 1s":                           "steady",
		"steady\nagain":                                                   "steady",
		"steady\ncrash 3\nwait 500ms\nagain":                              "",
		"steady\ncrash 3\nwait 500ms\nagain\nagain":                       "steady",
		"steady\ncrash 3\nwait 2s\nagain":                                 "steady",
		"steady\non 1 unplug 2\non 2 cut 1>3":                             "",
		"steady\non 1 unplug 2\non 2 cut 2>3":                             "premise",
		"steady\non 1 unplug 2\non 2 network trains lost":                 "premise",

		sending + "require all counts gap 11ms and 1 uses 1":                         "",
		sending + "require 1 uses 2":                                                 "require",
		sending + "pause 2\nwait 50ms\nrequire 2 counts gap 45ms":                    "require",
		sending + "pause 2\nwait 50ms\nresume 2\nwait 1s\nrequire 2 counts gap 45ms": "require",
		sending + "wait 1s\nrequire all counts gap 11ms":                             "",
		sending + "crash 3\nwait 1s\nrequire 1 2 counts events 2":                    "",
		sending + "drop stream to 2 times 1\nwait 50ms\nrequire 2 counts requests 1": "",
	} {
		res := r.Run(parse(t, linked+script+"\nstop"), Options{})
		if res.Failure == nil && class != "" || res.Failure != nil && res.Failure.Class != class {
			t.Errorf("%q: found %v, want %q", script, res.Failure, class)
		}
	}
}
