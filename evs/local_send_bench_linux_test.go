package evs_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/evs"
)

// BenchmarkLend compares lent messages (McastZeroCopy) with copied ones (McastGroups), from one
// of two processors over the loopback interface, until both have them. Both variants alternate. The
// results are in processor time of the whole process.
//
//	go test ./evs -run - -bench Lend -benchtime 60x
func BenchmarkLend(b *testing.B) {
	for _, size := range []int{8000, 64_000, 128 << 10, 256 << 10, 512 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("clear/%dB", size), func(b *testing.B) { benchmarkLend(b, configs(b, 2, multicast), size) })
		b.Run(fmt.Sprintf("sealed/%dB", size), func(b *testing.B) {
			cs := configs(b, 2, multicast)
			sealed(b, cs)
			benchmarkLend(b, cs, size)
		})
	}
}

func benchmarkLend(b *testing.B, cs []evs.Config, size int) {
	hs := handles(b, open(b, cs))
	received := receivers(hs, receiveForms["Serve"])
	defer received.stop()
	to, message := []evs.Group{testGroup}, [][]byte{make([]byte, size)}
	send := map[bool]func() error{
		false: func() error { return hs[0].McastGroups(b.Context(), evs.Agreed, to, message...) },
		true: func() error {
			_, err := hs[0].McastZeroCopy(b.Context(), evs.Agreed, to, message)
			return err
		},
	}
	times := map[bool][]int64{}
	lend := false
	for b.Loop() {
		for range 2 {
			began, target := processorTime(), received.count.Load()
			for n := 0; n < 8<<20; n += size {
				must(b, send[lend]())
				target += uint64(len(hs))
			}
			for received.count.Load() < target {
				time.Sleep(100 * time.Microsecond)
			}
			times[lend] = append(times[lend], processorTime()-began)
			lend = !lend
		}
		lend = !lend // the next pair begins with the other variant
	}
	slices.Sort(times[false])
	slices.Sort(times[true])
	half := len(times[true]) / 2
	b.ReportMetric(float64(times[true][half])/float64(times[false][half]), "lent/copied")
}

// processorTime returns the processor time of this process in ns.
func processorTime() int64 {
	var t unix.Timespec
	unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t)
	return t.Nano()
}
