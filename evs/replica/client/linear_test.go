package client_test

import (
	"cmp"
	"encoding/binary"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/internal/verify/linear"
)

// recordFailover lets 48 callers share a Reader and another one send commands, while the Reader's replica fails.
func recordFailover(t *testing.T, s *service, fault func(*service)) (calls []linear.Call) {
	s.startAll()
	connect(t.Context(), t, s.at("1")).Close() // waits until replica 1 serves
	s.Disturb(evstest.Faults{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	r := newReader(t, s.at("1", "2", "3"))
	began := time.Now()
	time.AfterFunc(300*time.Millisecond, func() { fault(s) })
	var mu sync.Mutex
	together(49, func(i int) {
		for time.Since(began) < time.Second {
			call := linear.Call{Reads: i > 0, Begin: time.Now().UnixNano()}
			var err error
			if call.Reads {
				var answer strings.Builder
				_, err = r.Query(t.Context(), nil, &answer)
				call.Value, _ = strconv.Atoi(answer.String())
			} else {
				var result []byte
				if result, err = s.host(3).Do(t.Context(), nil); err == nil {
					call.Value = int(binary.LittleEndian.Uint64(result))
				}
			}
			if err != nil {
				t.Error(err)
				return
			}
			call.End = time.Now().UnixNano()
			mu.Lock()
			calls = append(calls, call)
			mu.Unlock()
			time.Sleep(time.Duration(i) * 50 * time.Microsecond)
		}
	})
	return decisive(calls)
}

// decisive keeps the commands, and for each value the read that ends first and the one that begins last. If those fit
// an order, so do the other reads, whose permutations the check would otherwise try.
func decisive(calls []linear.Call) (kept []linear.Call) {
	reads := map[int][]linear.Call{}
	for _, c := range calls {
		if c.Reads {
			reads[c.Value] = append(reads[c.Value], c)
		} else {
			kept = append(kept, c)
		}
	}
	for _, same := range reads {
		kept = append(kept,
			slices.MinFunc(same, func(a, b linear.Call) int { return cmp.Compare(a.End, b.End) }),
			slices.MaxFunc(same, func(a, b linear.Call) int { return cmp.Compare(a.Begin, b.Begin) }))
	}
	return kept
}

func TestBatchedQueriesAreLinearizableDuringFailovers(t *testing.T) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, s *service) {
				s.query = (*echo).query
				if report, err := linear.Check(recordFailover(t, s, fault)); err != nil || report.Answered < 40 {
					t.Errorf("%v: %v", report, err)
				}
			})
		})
	}
}

func TestOneAnswerFromAnEarlierReadIsNotLinearizable(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		var mu sync.Mutex
		var answers []func(io.Writer) error
		s.query = func(m *echo, query []byte) func(io.Writer) error {
			mu.Lock()
			defer mu.Unlock()
			answers = append(answers, m.query(query))
			if len(answers) == 500 {
				return answers[50]
			}
			return answers[len(answers)-1]
		}
		if _, err := linear.Check(recordFailover(t, s, faults["cut off"])); err == nil {
			t.Error("the check accepts the stale answer")
		}
	})
}
