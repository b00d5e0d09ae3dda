package throughput

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"math"
)

// Cost is the CPU time, in ns, of one kind of step: for each time, for each
// byte, and for each member of the configuration.
type Cost struct {
	Each   float64 `json:"each_ns"`
	Byte   float64 `json:"byte_ns,omitempty"`
	Member float64 `json:"member_ns,omitempty"`
}

// Costs are the costs of all steps, and where they were measured.
type Costs struct {
	Date    string `json:"date"`
	Command string `json:"command"`
	Machine string `json:"machine"` // description of the measuring machine: CPU, cores, kernel and Go version
	Steps   Steps  `json:"steps"`
}

// Steps has the cost of each step. As JSON it is an object with the steps' names.
type Steps [NumSteps]Cost

// Step is a kind of work that takes time.
type Step int

const (
	Wake    Step = iota // work of putting the processor's loop to sleep and waking it
	Call                // work of one recvmmsg call that returns something
	Send                // kernel work to take a train from sendmmsg to the link
	Forward             // kernel work to take a train from the link to one receiver's socket buffer
	Receive             // kernel work to take a train from the socket buffer to the program
	Judge               // work of validating a received data datagram, including its CRC, and of placing it in the order
	Frame               // work of validating one message in a received datagram
	Ack                 // work of handling an acknowledgement, or another datagram without data
	Pass                // work of one step of the protocol, which runs once in each pass of the loop
	Own                 // work of giving an outgoing datagram its sequence number and its CRC
	Deliver             // work of one delivery; its cost per byte applies only to reassembled messages
	Pack                // work of packing an outgoing message into a datagram
	Take                // work of handing a message to the application as an event
	NumSteps
)

var stepNames = [NumSteps]string{"wake", "call", "send", "forward", "receive", "judge", "frame", "ack", "pass", "own", "deliver", "pack", "take"}

//go:embed costs.json
var recorded []byte

// RecordedCosts returns the costs in costs.json, which names their machine.
func RecordedCosts() Costs {
	c, err := ParseCosts(recorded)
	if err != nil {
		panic(err) // a test parses them
	}
	return c
}

// ParseCosts parses JSON that was written by hand or from a Costs. It must have every
// step, and nothing else.
func ParseCosts(text []byte) (c Costs, err error) {
	if err := json.Unmarshal(text, &c); err != nil {
		return Costs{}, fmt.Errorf("costs: %w", err)
	}
	if c.Steps == (Steps{}) {
		return Costs{}, errors.New("costs: there are no steps")
	}
	return c, nil
}

func (s Steps) MarshalJSON() ([]byte, error) {
	named := map[string]Cost{}
	for i, name := range stepNames {
		named[name] = s[i]
	}
	return json.Marshal(named)
}

func (s *Steps) UnmarshalJSON(text []byte) error {
	var named map[string]Cost
	if err := json.Unmarshal(text, &named); err != nil {
		return err
	}
	for i, name := range stepNames {
		cost, ok := named[name]
		if !ok {
			return fmt.Errorf("step %q is missing", name)
		}
		delete(named, name)
		for _, v := range []float64{cost.Each, cost.Byte, cost.Member} {
			if v < 0 || v > 1e9 || math.IsNaN(v) {
				return fmt.Errorf("step %q takes %v ns: use 0 to 1e9", name, v)
			}
		}
		s[i] = cost
	}
	for name := range named {
		return fmt.Errorf("no step is called %q", name)
	}
	return nil
}

// times returns the costs of a CPU that takes factor times as long.
func (c Costs) times(factor float64) *Costs {
	for s, p := range c.Steps {
		c.Steps[s] = Cost{Each: p.Each * factor, Byte: p.Byte * factor, Member: p.Member * factor}
	}
	return &c
}

// work counts what was done, by step.
type work [NumSteps]struct{ count, bytes, members int64 }

func (w *work) add(s Step, count, bytes int) {
	w[s].count += int64(count)
	w[s].bytes += int64(bytes)
}

func (w *work) addAll(x *work) {
	for s := range w {
		w[s].count += x[s].count
		w[s].bytes += x[s].bytes
		w[s].members += x[s].members
	}
}

// price returns the CPU time, in ns, of the work of one step.
func (c *Costs) price(s Step, w *work) float64 {
	p := &c.Steps[s]
	return float64(w[s].count)*p.Each + float64(w[s].bytes)*p.Byte + float64(w[s].members)*p.Member
}

// total returns the CPU time, in ns, of all steps.
func (c *Costs) total(w *work) (ns float64) {
	for s := range NumSteps {
		ns += c.price(s, w)
	}
	return ns
}

// shares returns the part of each step in the total.
func (c *Costs) shares(w *work) map[string]float64 {
	all, parts := max(c.total(w), 1), map[string]float64{}
	for s, name := range stepNames {
		parts[name] = c.price(Step(s), w) / all
	}
	return parts
}
