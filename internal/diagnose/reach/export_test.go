package reach

// The tests of package verdict judge the results of simulated hosts. They are in this directory, because only here can
// they use a world.

type World = world

var NewWorld = newWorld

func (w *world) Rounds(n int)            { w.rounds(n) }
func (w *world) Result(host int) *Result { return w.runs[host].result() }
func (w *world) Hosts() int              { return len(w.runs) }

// MakeGuest makes a host a running processor.
func (w *world) MakeGuest(host int) {
	w.runs[host].guest = true
	w.runs[host].Peers = nil
}

// Duplicate makes a host receive everything twice.
func (w *world) Duplicate(host int) { w.cables = append(w.cables, w.cables[host]) }
