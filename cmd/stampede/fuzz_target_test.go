package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/internal/diagnose/capture"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// capturedFrom returns a datagram of a processor: an Ack, or the Join if that is not nil.
func capturedFrom(id uint16, join *wire.Join) *capture.Datagram {
	h := wire.Header{Kind: wire.KindAck, Sender: wire.ProcessorID(id), Config: 1}
	b := make([]byte, wire.HeaderBytes)
	if join != nil {
		h.Kind = wire.KindJoin
		b = join.AppendTo(b)
	}
	h.Length = uint16(len(b))
	wire.PutHeader(b, &h)
	return &capture.Datagram{From: netip.AddrPortFrom(netip.IPv6Loopback(), id), Time: time.Now(), Bytes: b}
}

// joinOf returns the Join of a processor whose configuration has an epoch; 0 means that it has none.
func joinOf(incarnation, epoch uint64) *wire.Join {
	j := &wire.Join{Incarnation: incarnation, MinVersion: 1, MaxVersion: 1}
	if epoch != 0 {
		j.Config = wire.ConfigID{Epoch: epoch, Rep: 1, RepIncarnation: incarnation}
		j.Seen = j.Config
	}
	return j
}

// begunAttack returns an attack on the first of four members that has sent one datagram. It has no sockets.
func begunAttack(t *testing.T) *attack {
	x := &attack{
		target: capturedFrom(1, nil).From, keep: filepath.Join(t.TempDir(), "kept"), recoveryTimeout: time.Minute,
		count: 1, last: []string{"00\n"},
		positions: map[netip.AddrPort]position{}, peers: map[wire.ProcessorID]netip.AddrPort{}, roster: roster{},
	}
	for id := range uint16(4) {
		x.observe(capturedFrom(1+id, nil))
	}
	return x
}

func wantKept(t *testing.T, path, want string) {
	t.Helper()
	if text, err := os.ReadFile(path); string(text) != want {
		t.Errorf("%s has %q, want %q (%v)", path, text, want, err)
	}
}

func TestFuzzTellsARestartFromANewConfiguration(t *testing.T) {
	for name, c := range map[string]struct {
		joins     []*wire.Join
		restarted bool
	}{
		"a new configuration":            {[]*wire.Join{joinOf(5, 1), joinOf(5, 2)}, false},
		"a late copy of the first Join":  {[]*wire.Join{joinOf(5, 1), joinOf(5, 0)}, false},
		"a start that was not captured":  {[]*wire.Join{joinOf(5, 1), joinOf(6, 2)}, true},
		"a clock that was set back":      {[]*wire.Join{joinOf(5, 1), joinOf(4, 0)}, true},
		"an end before the first Beacon": {[]*wire.Join{joinOf(6, 0)}, true},
	} {
		x := begunAttack(t)
		for _, j := range c.joins {
			x.observe(capturedFrom(1, j))
		}
		if x.targetRestarted() != c.restarted {
			t.Errorf("%s: restarted is %v", name, !c.restarted)
		}
	}
}

func TestFuzzNamesOtherMembersThatHaveDied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := begunAttack(t)
		x.observe(capturedFrom(9, joinOf(5, 0))) // it never becomes a member
		time.Sleep(time.Millisecond)
		datagrams := make(chan capture.Datagram, 3)
		time.AfterFunc(1500*time.Millisecond, func() {
			datagrams <- *capturedFrom(1, nil)
			datagrams <- *capturedFrom(2, nil)
			datagrams <- *capturedFrom(3, joinOf(6, 0))
		})
		testenv.Must(t, x.awaitMembers(t.Context(), datagrams))
		var out strings.Builder
		x.roster.printLosses(&out, x.target)
		text := out.String()
		if strings.Count(text, "\n") != 2 || !strings.Contains(text, ":3, has restarted") || !strings.Contains(text, ":4, has been silent") {
			t.Error(text)
		}
	})
}

func TestFuzzFailsIfTheTargetDiesAfterTheLastRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := begunAttack(t)
		time.Sleep(time.Millisecond)
		if x.awaitMembers(t.Context(), make(chan capture.Datagram)) == nil {
			t.Error("a silent target passes")
		}
		wantKept(t, x.keep, "00\n")
	})
}

func TestInterruptedFuzzKeepsTheDatagramsOfAStuckGroup(t *testing.T) {
	for wait, want := range map[time.Duration]string{900 * time.Millisecond: "", 1100 * time.Millisecond: "00\n"} {
		synctest.Test(t, func(t *testing.T) {
			x := begunAttack(t)
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			datagrams := make(chan capture.Datagram, 1)
			time.AfterFunc(wait-time.Millisecond, func() { datagrams <- *capturedFrom(1, nil) }) // the target still runs
			if err := x.check(ctx, datagrams); !errors.Is(err, errInterrupted) {
				t.Error(err)
			}
			wantKept(t, x.keep, want)
		})
	}
}

func TestFuzzSaysIfItMayHaveTestedNothing(t *testing.T) {
	for name, c := range map[string]struct {
		count       int
		sendErr     error
		firstConfig uint64 // the last one is 1
		failure     string
		warns       bool
	}{
		"nothing to send":     {firstConfig: 1, failure: "raise --time"},
		"all sends refused":   {sendErr: os.ErrPermission, firstConfig: 2, failure: "permission denied"},
		"no reaction":         {count: 100, firstConfig: 1, warns: true},
		"a new configuration": {count: 100, sendErr: os.ErrInvalid, firstConfig: 2},
	} {
		x := begunAttack(t)
		x.count = c.count
		x.sendErr = c.sendErr
		var out strings.Builder
		err := x.checkEffect(&out, c.firstConfig)
		if (err != nil) != (c.failure != "") || !strings.Contains(fmt.Sprint(err), c.failure) || strings.Contains(out.String(), "arrived") != c.warns {
			t.Errorf("%s: the error is %v, and the output %q", name, err, &out)
		}
	}
}

func TestFuzzKeepsTheFindingsOfEarlierRuns(t *testing.T) {
	x := begunAttack(t)
	for _, found := range []string{"a", "b", "", "c"} {
		testenv.Must(t, prepareKeep(x.keep, found != "b"))
		wantKept(t, x.keep, "")
		if found != "" {
			x.last = []string{found}
			x.failure(errRestarted)
		}
	}
	x.last = []string{"d"} // of a run that had begun before the last one failed
	if err := x.failure(errRestarted); !strings.HasSuffix(err.Error(), "an earlier run in "+x.keep+".3") {
		t.Error(err)
	}
	for suffix, want := range map[string]string{".1": "a", ".2": "b", ".3": "c", "": "d"} {
		wantKept(t, x.keep+suffix, want)
	}
}

func TestFuzzNeedsNoWritableDirectoryWithoutKeep(t *testing.T) {
	x := begunAttack(t)
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	t.Setenv("TMP", temporary)
	x.keep = filepath.Join(x.keep, "missing")
	testenv.Must(t, prepareKeep(x.keep, false))
	err := x.failure(errRestarted)
	kept, _ := filepath.Glob(filepath.Join(temporary, "*"))
	if len(kept) != 1 || !strings.Contains(err.Error(), kept[0]) {
		t.Fatalf("%v; kept: %v", err, kept)
	}
	wantKept(t, kept[0], "00\n")
}

func TestFuzzRefusesAKeepFileThatItCannotWrite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, path := range []string{filepath.Join(dir, "missing", "kept"), dir, ""} {
		// There is no such interface, so nothing is sent even if the path is accepted.
		o := run(t, "fuzz", "--target", "127.0.0.1:1", "--live", "no such one", "--keep", path)
		if o.status != 1 || !strings.Contains(o.stderr, "fuzz: --keep: ") {
			t.Errorf("%q: %+v", path, o)
		}
	}
}
