package programs

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/protocol/core"
)

const ms = time.Millisecond

// pick returns a random element. One that is listed several times is more likely.
func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// oneIn returns true once in n calls, on average.
func oneIn(r *rand.Rand, n int) bool { return r.IntN(n) == 0 }

// upTo returns a random time below limit.
func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

// fork returns a source for another goroutine.
func fork(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), 0)) }

// ownSource returns a source that depends only on the seed of the world and on a key.
func ownSource(key any) *rand.Rand {
	seed := sha256.Sum256(fmt.Append(nil, os.Getenv("EVSTEST_SEED"), " ", key))
	return rand.New(rand.NewChaCha8(seed))
}

// drawShared draws the settings that must be equal at all hosts, and the codec that most of them use.
func drawShared(r *rand.Rand, hosts int) evs.Config {
	c := evs.Config{
		Expect:         evs.Expected{Count: hosts},
		Secret:         pick(r, nil, nil, []byte("sixteen or more bytes")),
		Compress:       pick(r, evs.CompressNone, evs.CompressNone, evs.CompressS2, evs.CompressS2, evs.CompressS2, evs.CompressZstd),
		FailureTimeout: pick(r, 100*ms, 140*ms),
		Limits:         evs.Limits{MaxMessageBytes: pick(r, 1<<10, 20_000, 20_000, 20_000, 140_000)},
		Protocol:       evs.Protocol{Checksum: pick(r, evs.SwitchAuto, evs.SwitchAuto, evs.SwitchOff)},
		Logger:         slog.New(slog.DiscardHandler),
	}
	if oneIn(r, 6) {
		allowLending(&c)
	}
	if oneIn(r, 3) {
		for i := range hosts {
			c.Peers = append(c.Peers, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 5500))
		}
	} else {
		c.Multicast = netip.MustParseAddrPort("239.192.7.1:5500")
	}
	return c
}

// allowLending chooses the only settings that let McastZeroCopy send without a copy.
func allowLending(c *evs.Config) {
	c.Secret = nil
	c.Compress = evs.CompressNone
	c.Limits.MaxMessageBytes = batch.DefaultMinLendBytes + 9000
}

// drawConfig draws the settings of one host. Memory is mostly as scarce as package evs and c allow.
func drawConfig(r *rand.Rand, c evs.Config) evs.Config {
	hosts, l := c.Expect.Count, &c.Limits
	l.HistoryBytes = max(l.HistoryBytes, core.LeastHistory(hosts)*pick(r, 1, 1, 4))
	l.ReassemblyBytes = max(l.ReassemblyBytes, core.LeastReassembly(hosts, l.MaxMessageBytes)*pick(r, 1, 1, 1, 2))
	l.WindowBytes = pick(r, 0, 0, 100_000)
	l.SendQueueBytes = pick(r, 0, 128<<10, 300_000)
	c.Compress = pick(r, c.Compress, c.Compress, c.Compress, evs.CompressNone)
	c.MTU = pick(r, 1500, 1500, 1500, 1500, 1280, evs.MinMTU)
	c.Protocol.MoveSequencer = pick(r, evs.SwitchAuto, evs.SwitchOff)
	c.Protocol.CongestionControl = pick(r, evs.SwitchAuto, evs.SwitchOff)
	return c
}

func drawOptions(r *rand.Rand) evs.HandleOptions {
	return evs.HandleOptions{
		QueueBytes:   pick(r, 0, 10_000, 10_000, 300_000, 64<<20),
		WhenFull:     pick(r, evs.OverflowDefault, evs.OverflowBlock, evs.OverflowDisconnect),
		AllGroups:    oneIn(r, 6),
		GroupChanges: oneIn(r, 3),
		InParts:      oneIn(r, 2),
	}
}

// The values of fields, other than a particular reason why a field is not drawn.
const (
	drawn       = ""
	ofSockets   = "it concerns real sockets, which the simulated network replaces"
	ofForming   = "it decides who is a member, and when, which internal/sim tests"
	ofSimulated = "package evstest sets it"
	onlyAName   = "it is only a name"
)

// fields says for each setting that the worlds draw it, or why they do not.
var fields = map[string]string{
	"Config.Cluster":        onlyAName,
	"Config.ID":             ofSimulated,
	"Config.Expect":         drawn,
	"Config.OnlyExpected":   ofForming,
	"Config.StartTogether":  ofForming,
	"Config.Bind":           ofSockets,
	"Config.BindName":       ofSockets,
	"Config.Multicast":      drawn,
	"Config.Interface":      ofSockets,
	"Config.Links":          "the network of package evstest has one link; internal/sim has several",
	"Config.AwaitAddress":   ofSockets,
	"Config.PeerLinks":      "it needs Links",
	"Config.Peers":          drawn,
	"Config.PeerNames":      "it needs a name server, and only adds to Peers",
	"Config.MTU":            drawn,
	"Config.KeyFile":        "Secret turns on the same encryption without a file",
	"Config.Secret":         drawn,
	"Config.Insecure":       "it only permits a start without a key",
	"Config.Compress":       drawn,
	"Config.FailureTimeout": drawn,
	"Config.Logger":         "it does not change what is delivered",
	"Config.Socket":         ofSockets,
	"Config.Network":        ofSimulated,
	"Config.configAccess":   "only a daemon sets these options",

	"Limits.MaxMessageBytes": drawn,
	"Limits.HistoryBytes":    drawn,
	"Limits.ReassemblyBytes": drawn,
	"Limits.WindowBytes":     drawn,
	"Limits.SendQueueBytes":  drawn,

	"Protocol.JoinInterval":      ofForming,
	"Protocol.HeartbeatInterval": ofForming,
	"Protocol.BeaconInterval":    ofForming,
	"Protocol.Checksum":          drawn,
	"Protocol.MoveSequencer":     drawn,
	"Protocol.CongestionControl": drawn,
	"Protocol.KeepWarm":          "Poll does not run the loop in simulated time",

	"HandleOptions.QueueBytes":   drawn,
	"HandleOptions.WhenFull":     drawn,
	"HandleOptions.AllGroups":    drawn,
	"HandleOptions.GroupChanges": drawn,
	"HandleOptions.InParts":      drawn,
	"HandleOptions.Name":         onlyAName,
	"HandleOptions.PID":          onlyAName,
	"HandleOptions.SocketOnly":   "it concerns only Dial",
}

func TestEachSettingIsDrawnOrSaysWhyNot(t *testing.T) {
	values := map[string]map[string]bool{}
	var note func(v reflect.Value)
	note = func(v reflect.Value) {
		for field, value := range v.Fields() {
			if field.Type == reflect.TypeFor[evs.Limits]() || field.Type == reflect.TypeFor[evs.Protocol]() {
				note(value)
				continue
			}
			name := v.Type().Name() + "." + field.Name
			if values[name] == nil {
				values[name] = map[string]bool{}
			}
			values[name][fmt.Sprint(value)] = true
		}
	}
	r := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		note(reflect.ValueOf(drawConfig(r, drawShared(r, drawHosts(r)))))
		note(reflect.ValueOf(drawOptions(r)))
	}
	for name, seen := range values {
		if why, listed := fields[name]; !listed {
			t.Errorf("%s is not in the list: draw it, or say there why it is not drawn", name)
		} else if (why == drawn) != (len(seen) > 1) {
			t.Errorf("%s takes %d values, but the list says %q", name, len(seen), why)
		}
	}
	for name := range fields {
		if values[name] == nil {
			t.Errorf("%s is in the list, but there is no such field", name)
		}
	}
}
