package sock

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/kernel/poll"
	"stampede/internal/lab"
)

// BenchmarkInterrupts shows what suspended interrupts change for a busy program, for a quiet one,
// and for another program that uses the same card. It needs a network card eth0, and a card eth1 in the
// network namespace "peer" that is connected to it. testdata/interrupts.sh makes both, in a virtual
// machine.
//
// The delays are from sending a datagram to receiving it. All other results are for one datagram; the
// card that sends it causes one of the softirqs.
func BenchmarkInterrupts(b *testing.B) {
	if _, err := os.Stat("/run/netns/peer"); err != nil {
		b.Skip("needs a namespace with another card: see testdata/interrupts.sh")
	}
	for _, c := range []struct {
		name          string
		defers, flush int
		poll          time.Duration
	}{
		{"usual", 0, 0, 0},
		{"deferred-100", 100, 20_000, 0},
		{"suspended-100", 100, 20_000, 50 * time.Microsecond},
		{"suspended-10", 10, 20_000, 50 * time.Microsecond},
	} {
		here, peer := newCard(b), &lab.Host{Namespace: "peer"}
		here.set(poll.NAPIDefers, c.defers)
		here.set(poll.NAPIFlush, c.flush)
		s := openAt(b, here.Host, Config{Group: rawGroup, Interface: "eth0", BusyPoll: c.poll, GRO: Off})
		from := openAt(b, peer, Config{Group: rawGroup, Interface: "eth1"})
		other := mustOpen(b, Config{Bind: netip.AddrPortFrom(s.Local().Addr(), 0), GRO: Off})
		if on := s.Info().BusyPoll.Mode == ModeOn; on != (c.poll > 0) {
			b.Fatal(s.Info().BusyPoll)
		}
		send := func(to netip.AddrPort) time.Time {
			now := time.Now()
			mustSend(b, from, batchOf(to, run(1, 100, 0)...))
			return now
		}
		here.measure(b, "busy/"+c.name, func() time.Duration { // the datagram arrives while the program works
			work(100 * time.Microsecond)
			sent := send(everyone)
			work(100 * time.Microsecond)
			collect(b, s, 1)
			return time.Since(sent)
		})
		here.measure(b, "quiet/"+c.name, func() time.Duration { // the program has waited for 5 ms
			sent := make(chan time.Time, 1)
			time.AfterFunc(5*time.Millisecond, func() { sent <- send(everyone) })
			collect(b, s, 1)
			return time.Since(<-sent)
		})
		here.measure(b, "other/"+c.name, func() time.Duration { // the program has received one, and does not poll now
			send(everyone)
			collect(b, s, 1)
			sent := send(other.Local())
			collect(b, other, 1)
			return time.Since(sent)
		})
		for _, s := range []*Socket{s, from, other} {
			s.Close()
		}
	}
}

// newCard returns the card eth0 of this host.
func newCard(b *testing.B) *polledHost {
	p := &polledHost{Host: &lab.Host{Namespace: "home"}, t: b}
	var err error
	if p.ifi, err = net.InterfaceByName("eth0"); err != nil {
		b.Fatal(err)
	}
	if p.netdev, err = poll.DialNetdev(); err != nil {
		b.Fatal(err)
	}
	return p
}

// measure runs a benchmark. round returns the delay of a datagram.
func (p *polledHost) measure(b *testing.B, name string, round func() time.Duration) {
	b.Run(name, func(b *testing.B) {
		counts := func() [3]int {
			return [3]int{count(b, "interrupts", "eth0-rx"), count(b, "softirqs", "NET_RX"), p.polled()}
		}
		before := counts()
		var delays []time.Duration
		for b.Loop() {
			delays = append(delays, round())
		}
		for i, n := range counts() {
			b.ReportMetric(float64(n-before[i])/float64(b.N), [...]string{"interrupts", "softirqs", "polled"}[i])
		}
		slices.Sort(delays)
		b.ReportMetric(float64(delays[len(delays)/2])/1000, "p50-µs")
		b.ReportMetric(float64(delays[len(delays)*99/100])/1000, "p99-µs")
	})
}

// work keeps the processor busy.
func work(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
	}
}

// count returns the sum of the first numbers in the lines of /proc/interrupts or /proc/softirqs with
// a name: those of the first core.
func count(b *testing.B, file, name string) (sum int) {
	text, err := os.ReadFile("/proc/" + file)
	must(b, err)
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, name) {
			var n int
			fmt.Sscan(strings.Fields(line)[1], &n)
			sum += n
		}
	}
	return sum
}
