// Package linear records what callers of replicated counters saw, and judges it: whether there is one order of all
// calls, in which each takes effect between its beginning and its end, that explains all results. This is called
// linearizable (Herlihy and Wing, 1990).
//
//	caller 1   ├─ add a: 1 ─┤       ├─ read a: 2 ─┤
//	caller 2        ├─ add a: 2 ─┤                    fine: 1, 2, 2
//	caller 2        ├─ add a: 1 ─┤                    wrong: one of the two was lost
//
// It also judges leases, which callers have by turns: two of them must never have one at the same time.
//
// A call is recorded when it begins. If its caller is killed, the record shows that the call may have taken effect.
package linear

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"

	"github.com/anishathalye/porcupine"
)

// Call is one call. The values of a counter begin at 0.
type Call struct {
	Counter string
	Reads   bool  // whether the call reads the counter; otherwise it adds 1
	Leased  bool  // whether the entry records a period in which a caller held the counter's lease, instead of a call
	Begin   int64 // time at which the call or the lease began, in ns by the clock of Now
	End     int64 // time at which the answer arrived or the lease ended, in ns by the clock of Now; 0 if there was no answer
	Value   int   // value of the counter that the call returned
}

// Recorder appends calls to a file. Any goroutine may use it.
type Recorder struct {
	file *os.File
	life uint64
}

// line is one line of the file: the beginning of a call, or its end.
type line struct {
	Life    uint64 `json:"life"`
	Call    uint64 `json:"call"` // number of the call, unique within one run of the calling program
	At      int64  `json:"at"`
	Counter string `json:"counter,omitempty"` // name of the counter; empty in a line that ends a call
	Reads   bool   `json:"reads,omitempty"`
	Void    bool   `json:"void,omitempty"`  // whether the call has failed and is certain never to take effect
	Until   int64  `json:"until,omitempty"` // time in ns at which a lease ends; 0 in the lines of calls
	Value   int    `json:"value,omitempty"`
}

// NewRecorder opens a file for the calls of one life of a program, which a random number names.
func NewRecorder(path string, life uint64) (*Recorder, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o666)
	return &Recorder{f, life}, err
}

func (r *Recorder) write(l line) error {
	l.Life = r.life
	if l.At == 0 {
		l.At = Now()
	}
	b, err := json.Marshal(l)
	if err == nil {
		_, err = r.file.Write(append(b, '\n')) // one write, so lines stay whole
	}
	return err
}

// Begin writes that a call begins. Each call has a number of its own.
func (r *Recorder) Begin(call uint64, counter string, reads bool) error {
	return r.write(line{Call: call, Counter: counter, Reads: reads})
}

// End writes the answer.
func (r *Recorder) End(call uint64, value int) error { return r.write(line{Call: call, Value: value}) }

// Void writes that a call has failed without an effect. A call without an end or a void may have had one.
func (r *Recorder) Void(call uint64) error { return r.write(line{Call: call, Void: true}) }

// Lease writes that a caller has the lease that belongs to a counter, between two times.
func (r *Recorder) Lease(counter string, from, until int64) error {
	return r.write(line{At: from, Counter: counter, Until: until})
}

// Close closes the file.
func (r *Recorder) Close() error { return r.file.Close() }

// Read returns the calls in a file. The last line may be incomplete.
func Read(in io.Reader) ([]Call, error) {
	type name struct{ life, call uint64 }
	calls := map[name]*Call{}
	var all []Call
	lines := json.NewDecoder(in)
	for {
		var l line
		err := lines.Decode(&l)
		if err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		n := name{l.Life, l.Call}
		switch c := calls[n]; {
		case l.Until != 0:
			all = append(all, Call{Counter: l.Counter, Leased: true, Begin: l.At, End: l.Until})
		case l.Counter != "" && c == nil:
			calls[n] = &Call{Counter: l.Counter, Reads: l.Reads, Begin: l.At}
		case c == nil || l.Counter != "" || c.End != 0:
			return nil, fmt.Errorf("call %d of life %x begins or ends twice", l.Call, l.Life)
		case l.Void:
			delete(calls, n)
		default:
			c.End, c.Value = l.At, l.Value
		}
	}
	for _, c := range calls {
		all = append(all, *c)
	}
	return all, nil
}

// Report says what Check has judged.
type Report struct {
	Answered, Unanswered, Counters, Leases int
}

func (r Report) String() string {
	return fmt.Sprintf("%d calls answered, %d without an answer, %d counters, %d leases", r.Answered, r.Unanswered, r.Counters, r.Leases)
}

// Check returns an error if no order explains all calls, or if two callers had a lease at the same time.
func Check(calls []Call) (r Report, err error) {
	counters, leases := map[string][]porcupine.Operation{}, map[string][]*Call{}
	for i := range calls {
		c := &calls[i]
		if c.Leased {
			leases[c.Counter] = append(leases[c.Counter], c)
			r.Leases++
			continue
		}
		end := c.End
		if end == 0 {
			end = math.MaxInt64
			r.Unanswered++
		} else {
			r.Answered++
		}
		counters[c.Counter] = append(counters[c.Counter], porcupine.Operation{ClientId: i, Input: c, Output: c, Call: c.Begin, Return: end})
	}
	r.Counters = len(counters)
	for name, operations := range counters {
		if !porcupine.CheckOperations(model, operations) {
			err = errors.Join(err, fmt.Errorf("no order explains the answers of counter %q:%s", name, describe(operations)))
		}
	}
	for name, all := range leases {
		slices.SortFunc(all, func(a, b *Call) int { return cmp.Compare(a.Begin, b.Begin) })
		for i, c := range all[1:] {
			if both := all[i].End - c.Begin; both > 0 {
				err = errors.Join(err, fmt.Errorf("two callers had lease %q at the same time, for %.3f ms", name, float64(both)/1e6))
			}
		}
	}
	return r, err
}

var model = porcupine.Model{
	Init: func() any { return 0 },
	Step: func(state, input, _ any) (bool, any) {
		value, c := state.(int), input.(*Call)
		if !c.Reads {
			value++
		}
		return c.End == 0 || c.Value == value, value
	},
}

// describe lists calls by their end.
func describe(operations []porcupine.Operation) (text string) {
	slices.SortFunc(operations, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	first := operations[0].Call
	for _, o := range operations {
		first = min(first, o.Call)
	}
	for _, o := range operations {
		c, what, answer := o.Input.(*Call), "add", "no answer"
		if c.Reads {
			what = "read"
		}
		if c.End != 0 {
			answer = fmt.Sprintf("%d after %.3f ms", c.Value, float64(c.End-first)/1e6)
		}
		text += fmt.Sprintf("\n%10.3f ms  %s: %s", float64(c.Begin-first)/1e6, what, answer)
	}
	return text
}
