package interfaces

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var (
	warmup   = flag.Duration("warmup", 300*time.Millisecond, "time before the measured time of a run")
	duration = flag.Duration("duration", time.Second, "measured time of a run")
)

const top = "../../.."

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == replicaVerb {
		fmt.Fprintln(os.Stderr, runReplica(os.Args[2], os.Args[3]))
		os.Exit(1)
	}
	os.Exit(rig.Run(m))
}

// newLab returns three hosts whose network splits each GSO batch into packets, and merges them again by GRO.
func newLab(b *testing.B) *lab.Lab {
	l := rig.Lab(b, 3, 1)
	testenv.Must(b, l.CutTrains(b.Context()))
	testenv.Must(b, l.RejoinTrains(b.Context()))
	return l
}

// A load is the size of the messages of a run, and their number in a burst. A program completes a burst before it
// begins the next.
type load struct{ size, burst int }

var (
	messageLoads = []load{{64, 1000}, {1350, 1000}, {5000, 1000}, {64 << 10, 16}, {1 << 20, 16}}

	// By default, a command must be a little shorter than 1 MiB. record.sh gives stampede bench the same loads.
	commandLoads = []load{{64, 1000}, {1350, 1000}, {5000, 1000}, {64 << 10, 16}, {1_000_000, 16}}
)

// measure reports the rate that run returns for each of the loads.
func measure(b *testing.B, name string, loads []load, run func(*testing.B, load) float64) {
	b.Run(name, func(b *testing.B) {
		for _, l := range loads {
			b.Run(strconv.Itoa(l.size), func(b *testing.B) {
				b.ReportMetric(run(b, l), "messages/s")
				b.ReportMetric(0, "ns/op")
			})
		}
	})
}

// burstsPerSecond repeats a burst for the warmup and the measured time, and returns its rate in the latter.
func burstsPerSecond(burst func() error) (rate float64, err error) {
	for _, length := range []time.Duration{*warmup, *duration} {
		began, n := time.Now(), 0.
		for ; n == 0 || time.Since(began) < length; n++ {
			if err := burst(); err != nil {
				return 0, err
			}
		}
		rate = n / time.Since(began).Seconds()
	}
	return rate, nil
}

// script returns a run of a program in testdata. The program gets the size, the burst, and the seconds of the warmup
// and of the measured time as further arguments. It does what burstsPerSecond does, and prints its messages per second.
func script(h *rig.Host, command ...string) func(*testing.B, load) float64 {
	return func(b *testing.B, l load) float64 {
		arguments := strings.Fields(fmt.Sprint(l.size, l.burst, warmup.Seconds(), duration.Seconds()))
		output, err := h.Output(append(command, arguments...)...)
		testenv.Must(b, err)
		rate, err := strconv.ParseFloat(strings.TrimSpace(output), 64)
		testenv.Must(b, err)
		return rate
	}
}

func python(h *rig.Host, arguments ...string) func(*testing.B, load) float64 {
	return script(h, append([]string{"env", "PYTHONPATH=" + top + "/evs/python", "python3", "-B", "testdata/bursts.py"}, arguments...)...)
}

// label writes a number over the beginning of a payload, as an @ and eight letters.
func label(payload []byte, number int) []byte {
	payload[0] = '@'
	for i := range 8 {
		payload[8-i] = 'a' + byte(number>>(4*i)&15)
	}
	return payload
}

func (l load) payload() []byte { return []byte(strings.Repeat("x", l.size)) }
