package operators

import (
	"os"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/keyfile"
	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/testenv"
)

func (s *site) use(i id, k seal.Key) error {
	defer time.Sleep(settled)
	return s.running[i].UseKey(s.t.Context(), k.ID().String())
}

func (s *site) drop(i id, k seal.Key) error {
	return s.running[i].DropKey(s.t.Context(), k.ID().String())
}

func (s *site) wantError(err error, text string) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		s.t.Errorf("the error is %v, want %q", err, text)
	}
}

// appendB makes keyB valid beside keyA at all hosts.
func (s *site) appendB() {
	for _, i := range s.hosts {
		s.write(i, keyA, keyB)
	}
	time.Sleep(settled)
}

func TestChangeAndRollbackKeepTheConfiguration(t *testing.T) {
	withSite(t, 3, func(s *site) {
		before := s.running[1].Configuration().ID
		s.replace(keyB, 1, 2)
		s.wantKeys(1, keyA, keyB)
		s.wantProblem(1, "not in the key file")
		s.end(keyB)
		s.end(keyA)
		if now := s.running[1].Configuration().ID; now != before {
			s.t.Errorf("configuration %v has become %v", before, now)
		}
	})
}

func TestCancelledChangeEndsWell(t *testing.T) {
	testenv.OnRequest(t)
	for name, c := range map[string]struct {
		hosts int
		run   func(*site)
		want  seal.Key
	}{
		"beside a further host with the next key": {3, func(s *site) {
			s.replace(keyB, 1, 4)
			s.start(4)
			s.cut(1, 4)
			time.Sleep(settled)
			s.stop(4)
		}, keyA},
		"with a choice of the old key after an early start": {3, func(s *site) {
			s.write(1, keyB)
			s.restart(1)
			s.cut(1)
			s.replace(keyA, 1)
			testenv.Must(s.t, s.use(1, keyA))
		}, keyB},
		"after a choice at a host that is cut off": {3, func(s *site) {
			s.cut(1)
			s.replace(keyB, 1)
			testenv.Must(s.t, s.use(1, keyB))
			s.wantKeys(1, keyB)
		}, keyA},
		"while two halves meet": {4, func(s *site) {
			s.replace(keyB, 1, 2)
			s.restart(1)
			s.restart(2)
			s.cut(1, 2)
			s.replace(keyB, 3, 4)
			s.replace(keyA, 1, 2)
		}, keyA},
		"after two hosts have started early": {5, func(s *site) {
			s.replace(keyB, 1, 2)
			s.restart(1)
			s.restart(2)
			s.replace(keyA, 1, 2)
		}, keyB},
		"after a majority has finished it": {3, func(s *site) {
			s.stop(3)
			s.replace(keyB, 1, 2)
			s.repair()
			if s.isWhole() {
				s.t.Error("the old key still admits a host")
			}
		}, keyA},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, c.hosts, func(s *site) {
				c.run(s)
				s.end(c.want)
			})
		})
	}
}

func TestDropFailsUntilNoMemberHasTheKey(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.appendB()
		s.wantError(s.drop(1, keyA), "in use at processors 1, 2 and 3")
		testenv.Must(s.t, s.use(1, keyB))
		s.wantError(s.drop(1, keyA), "still in the key file of processor 1")
		s.write(1, keyB)
		s.write(2, keyB)
		s.wantError(s.drop(1, keyA), "still valid at processor 3")
		s.wantError(s.drop(1, keyC), "no member has")
		s.write(3, keyB)
		testenv.Must(s.t, s.drop(1, keyA))
		s.wantKeys(3, keyB)
		testenv.Must(s.t, s.drop(2, keyA))
	})
}

func TestMinorityDropsTheOldKeyOnlyOnCommand(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.crash(2, 3)
		s.replace(keyB, 1)
		s.wantKeys(1, keyB, keyA)
		s.wantProblem(1, "keys drop")
		testenv.Must(s.t, s.drop(1, keyA))
		s.wantKeys(1, keyB)
	})
}

func TestHostThatReturnsWithTheOldKeySaysSo(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.appendB()
		s.stop(3)
		s.replace(keyB, 1, 2)
		s.repair()
		if !s.isWhole() {
			s.t.Error("the host stays out")
		}
		s.wantKeys(1, keyB)
		s.wantKeys(3, keyB, keyA)
		s.wantProblem(3, keyA.ID().String()+" admits hosts")
	})
}

func TestHostWithOnlyTheOldKeyDoesNotUndoAChoice(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.stop(3)
		s.appendB()
		testenv.Must(s.t, s.use(1, keyB))
		s.write(3, keyA)
		s.repair()
		s.wantKeys(1, keyB, keyA)
		s.wantKeys(2, keyB, keyA)
	})
}

func TestRestartedHostFindsTheKeyThatItSharesWithTheOthers(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.appendB()
		s.write(1, keyC, keyB)
		s.restart(1)
		time.Sleep(settled)
		if !s.isWhole() {
			s.t.Error("the host stays out")
		}
		s.wantKeys(1, keyB, keyC)
		s.wantKeys(2, keyB, keyA)
	})
}

func TestUnusableFileChangesNothing(t *testing.T) {
	withSite(t, 2, func(s *site) {
		for problem, damage := range map[string]func(string) error{
			"no such file": os.Remove,
			"it is empty":  func(path string) error { return os.Truncate(path, 0) },
			"damaged":      func(path string) error { return os.Truncate(path, int64(len(keyfile.Format(keyA))-10)) },
		} {
			testenv.Must(s.t, damage(s.path(1)))
			time.Sleep(settled)
			s.wantKeys(1, keyA)
			s.wantProblem(1, problem)
			s.end(keyA)
		}
	})
}

func TestSuccessorKeepsTheValidKeysWithoutReadingTheFile(t *testing.T) {
	withSite(t, 2, func(s *site) {
		s.replace(keyB, 2)
		testenv.Must(s.t, os.Remove(s.path(2)))
		old := s.running[2]
		s.stop(2)
		s.startWith(2, friend.Of(old).BequeathKeys())
		time.Sleep(settled)
		if !s.isWhole() {
			s.t.Error("the successor stays out")
		}
		s.wantKeys(2, keyA, keyB)
		s.end(keyB)
	})
}

func TestHostsWithNewIDsFinishAChange(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.expect = evs.Expected{}
		for _, i := range s.hosts {
			s.start(i + 3)
			s.stop(i)
		}
		s.hosts = []id{4, 5, 6}
		s.replace(keyB, s.hosts...)
		time.Sleep(time.Minute) // The hosts that have left count until they are forgotten.
		s.end(keyB)
	})
}
