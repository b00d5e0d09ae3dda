package slowreader

import (
	"testing"
	"time"
)

func TestCallGoesThroughItsStates(t *testing.T) {
	// The times are in ms. Each call begins at 1000.
	type pass struct {
		at, relievedAt int64
		received       uint64
		inCycle        bool
		want           callState
	}
	for _, c := range []struct {
		name     string
		failedAt int64
		passes   []pass
	}{
		{name: "it waits for itself", passes: []pass{
			{at: 1000, inCycle: true, want: callWaiting}, {at: 1199, inCycle: true, want: callWaiting},
			{at: 1200, inCycle: true, want: callInCycle}, {at: 1399, inCycle: true, want: callInCycle},
			{at: 1400, inCycle: true, want: callStuck},
		}},
		{name: "it waits for another reader", passes: []pass{
			{at: 1000, want: callWaiting}, {at: 1200, want: callBlocked}, {at: 100_000, want: callBlocked},
		}},
		{name: "the cycle is interrupted", passes: []pass{
			{at: 1000, want: callWaiting}, {at: 1200, inCycle: true, want: callInCycle}, {at: 1300, want: callBlocked},
			{at: 1400, inCycle: true, want: callInCycle}, {at: 1599, inCycle: true, want: callInCycle},
		}},
		{name: "another goroutine receives", passes: []pass{
			{at: 1000, want: callWaiting}, {at: 1200, inCycle: true, want: callInCycle},
			{at: 1400, received: 1, inCycle: true, want: callWaiting},
		}},
		{name: "a relief gets time to take effect", passes: []pass{
			{at: 1000, want: callWaiting}, {at: 1200, inCycle: true, want: callInCycle}, {at: 1400, inCycle: true, want: callStuck},
			{at: 1410, relievedAt: 1400, inCycle: true, want: callWaiting}, {at: 1600, relievedAt: 1400, inCycle: true, want: callInCycle},
			{at: 1800, relievedAt: 1400, inCycle: true, want: callStuck},
		}},
		{name: "another call is relieved in the same pass", passes: []pass{
			{at: 1000, want: callWaiting}, {at: 1200, inCycle: true, want: callInCycle},
			{at: 1210, relievedAt: 1200, inCycle: true, want: callWaiting},
		}},
		{name: "the program goes on after a relief", passes: []pass{{at: 1000, relievedAt: 900, received: 1, want: callBlocked}}},
		{name: "it has not received since", passes: []pass{{at: 1000, relievedAt: 900, want: callWaiting}}},
		{name: "the relief was long ago", passes: []pass{{at: 1000, relievedAt: 600, received: 1, want: callWaiting}}},
		{name: "the last call has failed", failedAt: 900, passes: []pass{
			{at: 1000, inCycle: true, want: callInCycle}, {at: 1200, inCycle: true, want: callStuck},
		}},
		{name: "that was long ago", failedAt: 800, passes: []pass{{at: 1000, want: callWaiting}}},
		{name: "that was before a relief", failedAt: 900, passes: []pass{{at: 1000, relievedAt: 950, want: callWaiting}}},
	} {
		const ms = int64(time.Millisecond)
		var call waitingCall
		for _, p := range c.passes {
			call.advance(&callFacts{
				now: p.at * ms, received: p.received, waitsForItself: p.inCycle,
				relievedAt: p.relievedAt * ms, hasReceivedSince: p.received > 0, failedAt: c.failedAt * ms,
			})
			if call.state != p.want {
				t.Errorf("%s: at %d ms, the call is %v, want %v", c.name, p.at, call.state, p.want)
			}
		}
	}
}

func TestBlockedReaderIsNotSilent(t *testing.T) {
	for _, c := range []struct {
		reader Reader
		want   State
	}{
		{Reader{Idle: silentTimeout - 1}, Reading},
		{Reader{Idle: silentTimeout}, silent},
		{Reader{Idle: silentTimeout, BlockedUntil: 11}, Blocked},
		{Reader{BlockedUntil: 11, inCycle: true}, inCycle},
		{Reader{BlockedUntil: 10, inCycle: true}, Reading},
	} {
		if got := c.reader.State(10); got != c.want {
			t.Errorf("%+v: the reader is %v, want %v", c.reader, got, c.want)
		}
	}
}
