package lab

import (
	"context"
	"math"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// radios makes a lab with a radio on every host. The tests send what must not
// arrive and then, the fault being over, what must: had the first arrived, it
// would have been told first.
func radios(t *testing.T, hosts int) (*Lab, []*radio) {
	t.Helper()
	testenv.NeedLab(t, "nft")
	testenv.NeedCommand(t, "ping")
	l := newLab(t, hosts)
	var all []*radio
	for i := range l.Hosts {
		l.Hosts[i].reach(t, l.address(1+(i+1)%hosts))
		all = append(all, startRadio(t, &l.Hosts[i]))
	}
	return l, all
}

func (l *Lab) address(host int) string { return l.Hosts[host-1].IPv4.String() }

var must = testenv.Must

func TestCutIsOneWay(t *testing.T) {
	l, r := radios(t, 2)
	for name, to := range map[string][2]string{
		"unicast":   {l.address(1), l.address(2)},
		"multicast": {radioGroup, radioGroup},
	} {
		r[0].must(1, to[1], name) // and the hosts learn their link addresses
		r[1].want(name)
		must(t, l.Cut(t.Context(), Cut{From: 1, To: 2}))
		r[0].must(1, to[1], "cut")
		r[1].must(1, to[0], "back")
		r[0].want("back")
		must(t, l.Heal(t.Context()))
		r[0].must(1, to[1], "healed")
		r[1].want("healed")
	}
}

// A switch that loses only multicast.
func TestCutOfMulticast(t *testing.T) {
	l, r := radios(t, 2)
	must(t, l.Cut(t.Context(), Cut{From: 1, To: 2, Multicast: true}))
	r[0].must(1, radioGroup, "multicast")
	r[0].must(1, l.address(2), "unicast")
	r[1].want("unicast")
	r[1].must(1, radioGroup, "back")
	r[0].want("back")
	must(t, l.Heal(t.Context()))
	r[0].must(1, radioGroup, "healed")
	r[1].want("healed")
}

func TestPartitionAndMerge(t *testing.T) {
	l, r := radios(t, 4)
	must(t, l.Cut(t.Context(), Between([]int{1, 3}, []int{2, 4})...))
	r[0].must(1, radioGroup, "odd")
	r[3].must(1, radioGroup, "even")
	for i, text := range []string{"", "even", "odd", ""} {
		if text != "" {
			r[i].want(text)
		}
	}
	// The next cuts replace those.
	must(t, l.Cut(t.Context(), Between([]int{1, 2}, []int{3, 4})...))
	r[0].must(1, radioGroup, "low")
	r[1].want("low")
	must(t, l.Heal(t.Context()))
	r[0].must(1, radioGroup, "all")
	for _, other := range r[1:] {
		other.want("all")
	}
}

func TestLossIsOfWhatArrives(t *testing.T) {
	const n = 2000
	l, r := radios(t, 2)
	for _, percent := range []float64{1, 5, 20, 100} {
		must(t, l.Hosts[1].Loss(t.Context(), percent))
		r[1].must(1, radioGroup, "lossless") // the other way
		r[0].want("lossless")
		r[0].must(n, radioGroup, "x")
		must(t, l.Hosts[1].Loss(t.Context(), 0))
		r[0].must(1, radioGroup, "end")
		lost := n
		for r[1].next() == "x" {
			lost--
		}
		p := percent / 100
		mean, deviation := n*p, math.Sqrt(n*p*(1-p))
		if math.Abs(float64(lost)-mean) > 7*deviation {
			t.Errorf("lost %d of %d with a loss of %g %%", lost, n, percent)
		}
	}
}

func TestDownAndUp(t *testing.T) {
	l, r := radios(t, 2)
	h := &l.Hosts[0]
	must(t, h.Down(t.Context()))
	r[0].must(1, radioGroup, "down") // the kernel takes it, knowing the interface by the sender's address
	if how := r[0].send(1, l.address(2), "down"); !strings.HasPrefix(how, "refused: ") {
		t.Errorf("from a host that is down: %s", how)
	}
	r[1].must(1, radioGroup, "down")
	must(t, h.Up(t.Context()))
	h.reach(t, l.address(2))
	for _, to := range []string{radioGroup, l.address(1)} {
		r[1].must(1, to, "up")
		r[0].want("up")
	}
	for _, to := range []string{radioGroup, l.address(2)} {
		r[0].must(1, to, "up")
		r[1].want("up")
	}
	for range 2 {
		must(t, h.Up(t.Context())) // does no harm to one that is up
	}
	if h.IPv6.IsValid() {
		l.Hosts[1].reach(t, h.IPv6.String())
	}
}

func TestFaultOfOneLinkLeavesTheOther(t *testing.T) {
	testenv.NeedLab(t, "nft")
	testenv.NeedCommand(t, "ping")
	l, err := NewWithLinks(t.Context(), 2, 2)
	must(t, err)
	t.Cleanup(func() { must(t, l.Close()) })
	from, to := &l.Hosts[0], &l.Hosts[1]
	sender, receiver := startRadio(t, from), startRadio(t, to)
	type step = func(context.Context) error
	second := &to.Links[1]
	for name, f := range map[string][2]step{
		"cable":  {second.Unplug, second.Plug},
		"ifdown": {second.Down, second.Up},
		"switch": {func(ctx context.Context) error { return l.StopSwitch(ctx, 2) }, func(ctx context.Context) error { return l.StartSwitch(ctx, 2) }},
		"loss":   {func(ctx context.Context) error { return second.Loss(ctx, 100) }, func(ctx context.Context) error { return second.Loss(ctx, 0) }},
		"cut":    {func(ctx context.Context) error { return l.Cut(ctx, Cut{From: 1, To: 2, Link: 2}) }, l.Heal},
	} {
		from.reach(t, to.IPv4.String())
		from.reach(t, second.IPv4.String())
		sender.must(1, second.IPv4.String(), "before")
		receiver.want("before")
		must(t, f[0](t.Context()))
		sender.must(1, second.IPv4.String(), "lost")
		sender.must(1, to.IPv4.String(), name)
		receiver.want(name)
		must(t, f[1](t.Context()))
	}
}
