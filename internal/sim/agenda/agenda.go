// Package agenda holds the time of a simulated world, and what will happen in it.
package agenda

// Agenda is a clock with a queue of events. The zero value is an empty agenda at time 0.
type Agenda struct {
	Now    int64 // current simulated time in ns
	events Queue[func()]
}

// At adds an event: do is called at the given time.
func (a *Agenda) At(time int64, do func()) { a.events.Add(time, do) }

// Next goes to the time of the next event and lets it happen. If there is none up to the time
// end, it goes there and returns false.
func (a *Agenda) Next(end int64) bool {
	if !a.events.hasDue(end) {
		a.Now = max(a.Now, end)
		return false
	}
	e := a.events.remove()
	a.Now = e.at
	e.value()
	return true
}
