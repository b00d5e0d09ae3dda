package worker

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// deliverer compiles the check of the load client in C.
func deliverer(t *testing.T) string {
	t.Helper()
	testenv.NeedCommand(t, "gcc")
	path := filepath.Join(t.TempDir(), "deliver")
	const client = "../../cclient/client"
	gcc := exec.Command("gcc", "-O1", "-g", "-Wall", "-Wextra", "-Werror", "-fsanitize=undefined", "-fno-sanitize-recover=all",
		"-I"+client, "-o", path, "testdata/deliver.c", client+"/check.c", client+"/histogram.c")
	testenv.Output(t, gcc)
	return path
}

// told is what a check makes of events.
type told struct {
	Counts   []bool
	Complete bool
	Order    Digest
	All      Bars `json:",omitempty"`
}

func deliverInC(t *testing.T, path string, events []evs.Event, size, senders, clients int, g evs.Guarantee) (c told) {
	t.Helper()
	var in bytes.Buffer
	for _, e := range events {
		for _, v := range []uint64{uint64(e.Sender), e.Number, uint64(len(e.Payload))} {
			in.Write(binary.NativeEndian.AppendUint64(nil, v))
		}
		in.Write(e.Payload)
	}
	cmd := exec.Command(path, strconv.Itoa(size), strconv.Itoa(int(g-evs.Unordered)), strconv.Itoa(senders), strconv.Itoa(clients))
	cmd.Stdin = &in
	testenv.Must(t, json.Unmarshal([]byte(testenv.Output(t, cmd)), &c))
	return c
}

// spoil drops, doubles, swaps, damages and foists by chance.
func spoil(chance *rand.Rand, events []evs.Event) []evs.Event {
	events = slices.Clone(events)
	for range chance.IntN(8) {
		i, k := chance.IntN(len(events)), chance.IntN(len(events))
		switch chance.IntN(7) {
		case 0:
			events = slices.Delete(events, i, i+1)
		case 1:
			events = slices.Insert(events, k, events[i])
		case 2:
			events[i], events[k] = events[k], events[i]
		case 3:
			events[i].Payload = slices.Clone(events[i].Payload)
			if n := len(events[i].Payload); n > 0 {
				events[i].Payload[chance.IntN(n)] ^= 1 << chance.IntN(8)
			}
		case 4:
			events[i].Payload = append(slices.Clone(events[i].Payload), 0)
		case 5:
			events[i].Sender = evs.ProcessorID(chance.IntN(6))
		case 6: // as if so many had been lost
			for sender, lost := events[i].Sender, []uint64{9, 1 << 24, 1 << 25}[chance.IntN(3)]; i < len(events); i++ {
				if events[i].Sender == sender {
					events[i].Number += lost
				}
			}
		}
	}
	return events
}

// Clients in Go and in C that saw the same tell the same, whatever that was.
func TestChecksInGoAndCAgree(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	path := deliverer(t)
	for seed := range uint64(100) {
		chance := rand.New(rand.NewPCG(seed, 4))
		size := []int{0, 1, 7, 8, 15, 16, 17, 23, 24, 64}[chance.IntN(10)]
		clients := 1 + chance.IntN(2)
		g := allGuarantees[chance.IntN(len(allGuarantees))]
		events := sent(chance, testSenders, testCount, size)
		if seed%4 > 0 {
			events = spoil(chance, events)
		}
		k := newCheck(size, testSenders, clients, g)
		want := told{}
		for i := range events {
			want.Counts = append(want.Counts, k.deliver(&events[i]))
		}
		want.Complete, want.Order = k.complete(), k.digest()
		got := deliverInC(t, path, events, size, testSenders, clients, g)
		got.All = nil
		if !reflect.DeepEqual(got, want) {
			t.Errorf("seed %d, %d B, %v, %d clients: in C\n%+v, in Go\n%+v", seed, size, g, clients, got, want)
		}
	}
}

// Latencies that were put into bars in C have the quantiles that they have in Go.
func TestHistogramsInGoAndCAgree(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	path := deliverer(t)
	const seed = 5
	chance := rand.New(rand.NewPCG(seed, 0))
	want, got := NewHistogram(), NewHistogram()
	var events []evs.Event
	for range 1000 {
		ns := chance.Int64N(1 << chance.IntN(40))
		events = append(events, evs.Event{Sender: 1, Number: uint64(ns)})
		want.RecordValue(max(1, ns))
	}
	deliverInC(t, path, events, 0, 1, 1, evs.Unordered).All.AddTo(got)
	for _, q := range []float64{0, 1, 25, 50, 90, 99, 99.9, 100} {
		if a, b := got.ValueAtQuantile(q), want.ValueAtQuantile(q); a != b {
			t.Errorf("%g %%: %d, not %d", q, a, b)
		}
	}
	if got.TotalCount() != want.TotalCount() {
		t.Errorf("%d values, not %d", got.TotalCount(), want.TotalCount())
	}
}
