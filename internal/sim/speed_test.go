package sim

import (
	"testing"
	"time"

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
		overrun = "network rate 100000 queue 2000\nsend 1 agreed size 500 times 20\nwait 20ms\n"
	)
	var r Runner
	for script, want := range map[string]string{
		timed + "wait 100ms":                                    "",
		timed + "path 1>2 delay 6ms\nwait 100ms":                "timely",
		timed + "wait 4s\npause 2\nwait 35ms":                   "timely",
		flood + "settled for 200ms":                             "",
		flood + "throttle\nsettled for 200ms":                   "settled",
		"timely 1 2":                                            unmeasured,
		"settled for 10ms":                                      unmeasured,
		"measure all for 10ms":                                  unmeasured,
		"begin\nrequire all counts gap 1us":                     unmeasured,
		timed + "begin\nwait 50ms\nrequire all counts gap 1us":  "require",
		timed + "begin\nwait 50ms\nrequire all counts gap 20ms": "",
		overrun + "again":                                       "congestion",
		overrun + "cut 1>2\nwait 20ms\nagain\nstop":             "",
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

func TestMeasureFindsWhatTheScriptCauses(t *testing.T) {
	res := new(Runner).Run(parse(t, `processors 1 2 3
		defaults all
		set sequencer fixed
		network delay 1ms
		start all
		until all together
		path 1>3 2>3 delay 20ms
		port 3 rate 10000 queue 10000 downloads 1
		wait 1s
		send 1 agreed size 125 times 1000 every 1ms
		when 1 sent data 100 do handoff 1 to 2
		measure 1 2 for 1s`), Options{})
	s := res.Speed
	isNear := func(d, want time.Duration) bool { return want <= d && d < want+ms/2 }
	if res.Failure != nil || s.Goodput < 0.99 || s.Goodput > 1 || !isNear(s.P50, ms) || !isNear(s.P99, 2*ms) || s.Gap < ms || s.Gap > 3*ms ||
		s.HandOffs != 1 || s.Changes != 0 || s.Packets < 1 || s.Lag < 20*ms || s.Foreign < 0.3 || s.Foreign > 0.9 {
		t.Errorf("failure %v, speed %+v", res.Failure, s)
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

// Without batches, the sequencer would need almost three times the packets that it can send.
func TestShortMessagesShareDatagramsUnderAPacketLimit(t *testing.T) {
	for _, poll := range []string{"off", "on"} {
		res := new(Runner).Run(parse(t, `processors 1 2 3
			defaults all
			set transport unicast
			set poll `+poll+`
			network delay 40us
			port all rate 10000000 packets 10000
			start all
			wait 1s
			load all agreed size 64 rate 4500
			wait 300ms
			measure all for 200ms`), Options{})
		isLimited := res.Speed.Packets < 0.75
		if res.Failure != nil || !isLimited || res.Speed.P99 > 15*time.Millisecond {
			t.Errorf("poll %s: failure %v, speed %+v", poll, res.Failure, res.Speed)
		}
	}
}
