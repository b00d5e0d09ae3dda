package replica

import "time"

// overloadSeconds is for how long commands must wait for the state machine before the status shows an overload.
const overloadSeconds = 2

// overloadDetector decides Status.Overloaded.
type overloadDetector struct {
	waited  int64 // argument of the last call of add
	seconds int   // consecutive seconds in which commands have mostly waited
}

// add is called once a second, with the total time for which commands have waited for the state machine.
func (o *overloadDetector) add(waited int64) {
	if waited-o.waited > int64(time.Second/2) {
		o.seconds++
	} else {
		o.seconds = 0
	}
	o.waited = waited
}

func (o *overloadDetector) overloaded() bool { return o.seconds >= overloadSeconds }
