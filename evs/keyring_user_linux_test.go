package evs_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/keyfile"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

// keyless returns the settings of two processors that have no key, and do not wait for each other, with their logs.
func keyless(t *testing.T) (cs []evs.Config, logs [2]*logLines) {
	testenv.Real(t)
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	cs = configs(t, 2, unicast)
	for i := range cs {
		logs[i] = new(logLines)
		cs[i].Logger, cs[i].StartTogether = slog.New(logs[i]), false
		friend.Field(&cs[i]).InClear = false
	}
	return cs, logs
}

func TestProcessorsWithoutAKeyMeetWithThatOfTheirUser(t *testing.T) {
	for name, wrap := range map[string]func(*sock.Socket) evs.Network{
		"own socket":     nil,
		"Listen":         func(s *sock.Socket) evs.Network { return s },
		"wrapped socket": func(s *sock.Socket) evs.Network { return struct{ evs.Network }{s} },
	} {
		t.Run(name, func(t *testing.T) {
			cs, _ := keyless(t)
			if wrap != nil {
				s, err := evs.Listen(cs[1])
				must(t, err)
				cs[1].Network = wrap(s)
			}
			ds := diaries(t, cs)
			untilMembers(t, ds, 1, 2)
			ids, err := keyfile.IDs(keyfile.UserPath())
			must(t, err)
			if key := ds[1].p.Stats().Key; key != ids[0] {
				t.Errorf("the processor has key %q, and its user %s", key, ids[0])
			}
			if _, err := ds[0].p.Keys(testContext(t)); err == nil {
				t.Error("the key of the user can be listed for a rotation")
			}
		})
	}
}

func TestProcessorsThatTheKeyOfTheUserKeepsApartNameTheCure(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *evs.Config){
		"another user's key": func(t *testing.T, _ *evs.Config) { t.Setenv("XDG_RUNTIME_DIR", t.TempDir()) },
		"in the clear":       func(_ *testing.T, c *evs.Config) { c.Insecure = true },
	} {
		t.Run(name, func(t *testing.T) {
			cs, logs := keyless(t)
			ps := open(t, cs[:1])
			change(t, &cs[1])
			ps = append(ps, open(t, cs[1:])...)
			for i, p := range ps {
				logs[i].await(t, "set insecure and bind 127.0.0.1")
				awaitAdvice(t, p, "stampede keygen (Config.KeyFile in Go), or set insecure")
				if members := p.Configuration().Members; len(members) != 1 {
					t.Errorf("processor %d is with %v", i+1, members)
				}
			}
		})
	}
}

func TestProcessorsWithoutAWritableDirectoryShareTheKeyOfTheirProcess(t *testing.T) {
	cs, logs := keyless(t)
	must(t, os.WriteFile(filepath.Dir(keyfile.UserPath()), nil, 0o600)) // A file is in the way even of root.
	ds := diaries(t, cs)
	untilMembers(t, ds, 1, 2)
	logs[0].await(t, "WARN only processors of this process can join")
	if ds[0].p.Stats().Key == "" {
		t.Error("the datagrams are in the clear")
	}
}
