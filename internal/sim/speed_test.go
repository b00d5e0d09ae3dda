package sim

import (
	"testing"

	"stampede/internal/protocol/member"
)

// Each script breaks a rule, or comes close to it, whatever the protocol does.
func TestRulesOfLoadedWorldsCanFail(t *testing.T) {
	commands["throttle"] = action(func(w *world) {
		if w.options.Log != nil { // the control has no log
			w.nets[0].ports[1].Rate /= 4
		}
	})
	commands["again"] = action(func(w *world) {
		w.onEnter.publish(entering{w.nodes[0], &member.Change{Members: w.nodes[0].config.Members}})
	})
	defer delete(commands, "throttle")
	defer delete(commands, "again")
	const (
		timed   = "timely 1 2\nload 1 agreed rate 1000\n"
		flood   = "set detect 2s\nport all rate 4000\nload 1 agreed size 500\nwait 300ms\n"
		overrun = "wait 1s\nnetwork rate 100000 queue 2000\nsend 1 agreed size 500 times 20\nwait 20ms\n"
	)
	var r Runner
	for script, want := range map[string]string{
		timed + "wait 100ms":                        "",
		timed + "path 1>2 delay 6ms\nwait 100ms":    "timely",
		timed + "wait 4s\npause 2\nwait 35ms":       "timely",
		flood + "settled for 200ms":                 "",
		flood + "throttle\nsettled for 200ms":       "settled",
		overrun + "again":                           "congestion",
		overrun + "cut 1>2\nwait 20ms\nagain\nstop": "",
	} {
		var got Failure
		if f := r.Run(parse(t, formed+script), Options{Log: func(string) {}}).Failure; f != nil {
			got = *f
		}
		if got.Class != want {
			t.Errorf("%q: found %v, want %q", script, &got, want)
		}
	}
}

// CI requires each other limit to bind in its random worlds. Stamps can use up the slots only in larger configurations.
func TestASequencerWaitsForSlotsAndGoesOn(t *testing.T) {
	res := new(Runner).Run(parse(t, `processors 1 2 3 4 5 6 7 8 9 10 11 12
		set history 48
		set sequencer fixed
		start all
		until all together
		app 12 stopped
		load 2 3 4 5 6 7 8 9 10 11 12 agreed rate 20
		wait 600ms
		send 1 agreed
		wait 50ms`), Options{})
	if res.Failure != nil || res.Coverage.Waits["slots"] == 0 {
		t.Errorf("failure %v, waits %v", res.Failure, res.Coverage.Waits)
	}
}
