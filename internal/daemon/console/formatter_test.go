package console

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
	"stampede/internal/text/printable"
)

// Only a processor can give groups to an event.
func TestFormatterAgreesWithPackageJSONWhileGroupsAndTimesChange(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		p, err := evs.New(c.Config(1))
		testenv.Must(t, err)
		defer p.Close()
		h, err := p.Handle(evs.HandleOptions{AllGroups: true})
		testenv.Must(t, err)
		testenv.Must(t, p.Start(t.Context()))
		groups := []evs.Group{evs.GroupNamed("a"), evs.GroupNamed(`"<é>\`), {1, 2}}
		random := rand.New(rand.NewPCG(1, 2))
		var f Formatter
		for events, sent := make([]evs.Event, 1), 0; sent < 500; sent++ {
			payloads := []string{"", "plain <text>", `{"a":"\\"}`, "\xff", "\u2028\n", testenv.AwkwardString(random)}
			payload := payloads[random.IntN(len(payloads))]
			testenv.Must(t, h.McastGroups(t.Context(), evs.Agreed, groups[random.IntN(len(groups)):], []byte(payload)))
			time.Sleep(time.Duration(random.IntN(2)))
			_, err := h.Receive(t.Context(), events)
			testenv.Must(t, err)
			e, now := &events[0], time.Now()
			if got, want := string(f.AppendJSON([]byte("x"), e, now)), "x"+string(appendEncoded(nil, RecordOf(e, now)))+"\n"; got != want {
				t.Fatalf("the JSON is\n%swant\n%s", got, want)
			}
			var names []string
			for _, g := range e.Groups() {
				names = append(names, printable.Line(g.String()))
			}
			want := fmt.Sprintf("%d#%d %s: %s\n", e.Sender, e.Number, strings.Join(names, ","), printable.Line(string(e.Payload)))
			if got := string(f.AppendShort(nil, e)); got != want {
				t.Fatalf("the text is\n%swant\n%s", got, want)
			}
		}
	})
}

func TestPlainMessagesAreFormattedWithoutAllocations(t *testing.T) {
	e := &evs.Event{Kind: evs.Deliver, Guarantee: evs.Agreed, Payload: []byte(`{"a": 1}`)}
	b, now := make([]byte, 0, 1000), time.Now()
	var f Formatter
	if n := testing.AllocsPerRun(100, func() { f.AppendJSON(f.AppendShort(b, e), e, now) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
