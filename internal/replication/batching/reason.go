package batching

// A Reason names what commands wait for. The package documentation explains each. If lanes wait for different reasons,
// the lowest one counts.
type Reason uint8

const (
	None Reason = iota
	Service
	CPU
	CatchUp
	Machine
	Pool
	Poll
	Window
	Results
	Hold
	Backlog
	Fill
	NumReasons
)

var reasonNames = [NumReasons]string{
	"none", "service", "cpu", "catch_up", "machine", "pool", "poll", "window", "results", "hold", "backlog", "fill",
}

func (r Reason) String() string { return reasonNames[r] }

// lowest returns the reason that counts, of two that may be None.
func lowest(a, b Reason) Reason {
	if a == None || b != None && b < a {
		return b
	}
	return a
}
