package operators

import (
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/friend"
	"stampede/internal/keyfile"
	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/testenv"
)

var worlds = flag.Int("worlds", 2, "number of random worlds for each procedure")

type id = evs.ProcessorID

var keyA, keyB, keyC = seal.Key{1}, seal.Key{2}, seal.Key{3}

// settled is a simulated time in which hosts read their files, and take all steps that follow from them.
const settled = 3 * time.Second

// site is a simulated cluster whose hosts each have a key file.
type site struct {
	t       *testing.T
	c       *evstest.Cluster
	dir     string
	hosts   []id                  // those that belong to the cluster
	expect  evs.Expected          // setting of the hosts that start
	running map[id]*evs.Processor // also visitors
	files   map[id][]seal.Key
	isCut   bool
	story   []string // what has happened, for the log of a failed test
}

// withSite calls f with the hosts 1 to n, which are expected by their number, and have keyA.
func withSite(t *testing.T, n int, f func(*site)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := &site{t: t, c: c, dir: t.TempDir(), expect: evs.Expected{Count: n}, running: map[id]*evs.Processor{}, files: map[id][]seal.Key{}}
		t.Cleanup(func() {
			if t.Failed() {
				letters := strings.NewReplacer("key ", "", keyA.ID().String(), "A", keyB.ID().String(), "B", keyC.ID().String(), "C")
				t.Log(letters.Replace(strings.Join(s.story, "; ")))
			}
		})
		for i := range id(n) {
			s.hosts = append(s.hosts, i+1)
		}
		s.start(s.hosts...)
		time.Sleep(time.Second)
		f(s)
	})
}

func (s *site) say(format string, args ...any) {
	s.story = append(s.story, fmt.Sprintf(format, args...))
}

func (s *site) path(i id) string { return filepath.Join(s.dir, fmt.Sprint(i)) }

// some returns n random running hosts, or all if fewer run.
func (s *site) some(n int) []id {
	ids := slices.Sorted(maps.Keys(s.running))
	s.c.Rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:min(n, len(ids))]
}

func (s *site) write(i id, keys ...seal.Key) {
	s.say("file %d %v", i, keys)
	s.files[i] = keys
	testenv.Must(s.t, os.WriteFile(s.path(i), keyfile.Format(keys...), 0o600))
}

// start starts hosts. One that has no file yet gets keyA.
func (s *site) start(ids ...id) {
	for _, i := range ids {
		s.startWith(i, func(*evs.Config) {})
	}
}

func (s *site) startWith(i id, change func(*evs.Config)) {
	if s.files[i] == nil {
		s.write(i, keyA)
	}
	s.say("start %d", i)
	config := s.c.Config(i)
	config.Logger = slog.New(slog.DiscardHandler)
	config.KeyFile = s.path(i)
	config.Expect = s.expect
	config.Limits = evs.Limits{MaxMessageBytes: 4096}
	change(&config)
	p, err := evs.New(config)
	testenv.Must(s.t, err)
	s.t.Cleanup(func() { p.Close() })
	testenv.Must(s.t, p.Start(s.t.Context()))
	s.running[i] = p
}

func (s *site) stop(i id) {
	if p := s.running[i]; p != nil {
		s.say("stop %d", i)
		p.Leave(s.t.Context()) // It fails during a cut.
		p.Close()
		delete(s.running, i)
	}
}

func (s *site) crash(ids ...id) {
	s.say("crash %v", ids)
	s.c.Crash(ids...)
	for _, i := range ids {
		delete(s.running, i)
	}
}

func (s *site) restart(i id) {
	s.stop(i)
	time.Sleep(300 * time.Millisecond)
	s.start(i)
}

func (s *site) reload(i id) {
	if p := s.running[i]; p != nil {
		friend.Of(p).ReadKeyFile(s.t.Context(), "")
	}
}

// replace gives some hosts a file with only one key, and waits for the effect.
func (s *site) replace(key seal.Key, ids ...id) {
	for _, i := range ids {
		s.write(i, key)
	}
	time.Sleep(settled)
}

func (s *site) cut(side ...id) {
	s.say("cut %v", side)
	s.isCut = true
	s.c.Partition(side...)
	time.Sleep(time.Second)
}

// repair heals the network, and starts the hosts that are down.
func (s *site) repair() {
	s.say("repair")
	s.isCut = false
	s.c.Heal()
	for _, i := range s.hosts {
		if s.running[i] == nil {
			s.start(i)
		}
	}
	time.Sleep(2 * time.Second)
}

// isWhole reports whether all running hosts are in one configuration.
func (s *site) isWhole() bool {
	for _, p := range s.running {
		if len(p.Configuration().Members) != len(s.running) {
			return false
		}
	}
	return true
}

// wantKeys checks the valid keys of a host. The one in use comes first.
func (s *site) wantKeys(i id, keys ...seal.Key) {
	s.t.Helper()
	var want []string
	for _, k := range keys {
		want = append(want, k.ID().String())
	}
	members, err := s.running[i].Keys(s.t.Context())
	testenv.Must(s.t, err)
	if got := members[slices.IndexFunc(members, func(m evs.MemberKeys) bool { return m.ID == i })].Keys; !slices.Equal(got, want) {
		s.t.Errorf("host %d has the keys %v, want %v", i, got, want)
	}
}

// wantProblem checks what a host says of its keys. With an empty text, it must say nothing.
func (s *site) wantProblem(i id, text string) {
	s.t.Helper()
	if got := friend.Of(s.running[i]).KeyProblem(); !strings.Contains(got, text) || text == "" && got != "" {
		s.t.Errorf("host %d reports %q, want %q", i, got, text)
	}
}

// end applies the cure for all mistakes: it copies one file to all hosts. They must then meet, with only that key.
func (s *site) end(key seal.Key) {
	s.t.Helper()
	s.repair()
	s.replace(key, s.hosts...)
	time.Sleep(2 * time.Second)
	if !s.isWhole() {
		s.t.Error("the hosts are apart, although their files are equal")
	}
	for _, i := range s.hosts {
		s.wantKeys(i, key)
		s.wantProblem(i, "")
	}
}
