//go:build !exported

package replica

import "testing"

func TestPlugHoldsCommandsOnlyWhileCallersWakeUp(t *testing.T) {
	for _, c := range []struct {
		name                          string
		answered, abandoned, returned int
		next                          call
		held                          bool
	}{
		{name: "one caller has yet to return", answered: 3, returned: 2, held: true},
		{name: "all have returned", answered: 3, returned: 3},
		{name: "the last one has given up", answered: 3, abandoned: 1, returned: 2},
		{name: "a lone caller", answered: 1},
		{name: "slow callers", answered: 3, next: call{began: int64(maxPlugTime)}},
		{name: "a full batch", answered: 3, next: call{command: make([]byte, batchBytes)}},
	} {
		var l callers
		l.init(1 << 20)
		l.plug.lane = &l.commands
		answered := callList{waiting: c.answered - c.abandoned}
		for range c.answered {
			answered.calls = append(answered.calls, new(call))
		}
		l.plug.hold(0, &answered)
		for _, call := range answered.calls[:c.returned] {
			l.plug.noteReturn(call)
		}
		l.add(&c.next)
		if held := l.local.next(true) == nil; held != c.held {
			t.Errorf("%s: held is %v, want %v", c.name, held, c.held)
		}
	}
}
