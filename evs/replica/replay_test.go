package replica

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/replication"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("the error is %v, want %q in it", err, part)
		}
	}
}

func TestReplayCoversTheWantedEntries(t *testing.T) {
	withChains(t, nil, func(s *chains) {
		s.fill(1, 6)
		time.Sleep(2 * time.Second)
		paths := append(s.backups(1), s.dir(1))
		slices.Reverse(paths)
		s.wantReplay(paths...)
		all, entries, info, _ := s.replay(new(chain), ReplayOptions{}, paths...)
		for from := uint64(1); from <= info.Last; from++ {
			until := min(from+from%9, info.Last)
			begin, _ := slices.BinarySearch(entries, from)
			end, _ := slices.BinarySearch(entries, until+1)
			got, _, info, err := s.replay(new(chain), ReplayOptions{From: from, Until: until}, paths...)
			if err != nil || !slices.Equal(got, all[begin:end]) || info.Last != until {
				s.Errorf("entries %d to %d have %d steps, want %d: %+v, %v", from, until, len(got), end-begin, info, err)
			}
		}
	})
}

// A backup with a later snapshot may end before one with an earlier snapshot.
func TestReplayUsesASourceThatSpansTheFirstSnapshot(t *testing.T) {
	withChains(t, func(s *chains) { s.options.LogBytes = 0 }, func(s *chains) {
		testenv.Must(s.T, s.at(2).Snapshot(s.Context()))
		short := filepath.Join(s.root, "short")
		var b bytes.Buffer
		testenv.Must(s.T, s.at(2).Backup(s.Context(), &b))
		testenv.Must(s.T, os.WriteFile(short, b.Bytes(), 0o600))
		s.do(1, "later")
		got, _, _, err := s.replay(new(chain), ReplayOptions{From: s.at(2).Status().Snapshot + 1}, short, s.dir(1))
		if err != nil || !slices.ContainsFunc(got, func(step chainStep) bool { return step.command == "later" }) {
			s.Errorf("%+v, %v", got, err)
		}
	})
}

func TestReplayRefusesWhatItCannotVouchFor(t *testing.T) {
	withChains(t, nil, func(s *chains) {
		s.fill(1, 8)
		files := s.backups(1)
		check := func(m Machine, o ReplayOptions, paths []string, want ...string) []chainStep {
			s.Helper()
			steps, _, _, err := s.replay(m, o, paths...)
			wantError(s.T, err, want...)
			return steps
		}
		check(nil, ReplayOptions{}, []string{files[0], files[2]}, "are missing before "+files[2])
		check(nil, ReplayOptions{Until: 1 << 40}, files, "the log ends at entry")
		check(nil, ReplayOptions{From: 1 << 40}, files, "the log ends at entry")
		check(nil, ReplayOptions{From: 3, Until: 2}, files, "is after the last")
		check(nil, ReplayOptions{From: 2}, files[2:], "only as a snapshot")
		check(nil, ReplayOptions{Until: 2}, files[2:], "only as a snapshot")
		check(nil, ReplayOptions{}, []string{s.TempDir()}, "no replica and no backup")
		check(nil, ReplayOptions{}, []string{files[0], s.root + "/none"}, "no such file")
		check(nil, ReplayOptions{}, []string{os.DevNull}, "not a regular file")
		check(&chain{salt: 1}, ReplayOptions{}, files, files[1], "differ from those of the service")
		_, err := Replay(s.Context(), new(chain), ReplayOptions{}, files...)
		wantError(s.T, err, "needs version 1")

		b, err := os.ReadFile(files[0])
		testenv.Must(s.T, err)
		restored := filepath.Join(s.root, "restored")
		testenv.Must(s.T, RestoreBackup(bytes.NewReader(b), restored, "chain", 1))
		check(nil, ReplayOptions{}, []string{files[0], restored}, "name the files of only one")

		testenv.Must(s.T, os.WriteFile(files[0], bytes.Replace(b, []byte("first"), []byte("forge"), 1), 0o600))
		if steps := check(nil, ReplayOptions{}, files, files[0], "damaged"); len(steps) > 0 {
			s.Errorf("a damaged backup gives %d commands", len(steps))
		}
	})
}

func TestReplaySaysHowFarItHasCompared(t *testing.T) {
	withChains(t, nil, func(s *chains) {
		s.fill(1, 8)
		files := s.backups(1)
		_, _, second, err := s.replay(nil, ReplayOptions{}, files[1])
		testenv.Must(s.T, err)
		snapshot := second.First - 1
		for _, x := range []struct {
			name    string
			machine Machine
			until   uint64
			paths   []string
			want    uint64
		}{
			{"two backups", new(chain), 0, files[:2], snapshot},
			{"no machine", nil, 0, files[:2], 0},
			{"an end before the second snapshot", new(chain), snapshot - 1, files[:2], 0},
			{"other rules and one backup", &chain{salt: 1}, 0, files[1:2], 0},
			{"other rules and one backup twice", &chain{salt: 1}, 0, []string{files[1], files[1]}, 0},
		} {
			_, _, info, err := s.replay(x.machine, ReplayOptions{Until: x.until}, x.paths...)
			if err != nil || info.Compared != x.want {
				s.Errorf("with %s, Replay has compared up to entry %d, want %d: %v", x.name, info.Compared, x.want, err)
			}
		}
	})
}

func TestReplayEndsWithItsContextOrAnErrorOfEach(t *testing.T) {
	withChains(t, nil, func(s *chains) {
		enough := errors.New("enough")
		for _, want := range []error{enough, context.Canceled} {
			ctx, cancel := context.WithCancel(s.Context())
			calls := 0
			_, err := Replay(ctx, nil, ReplayOptions{Each: func(*Replayed) error {
				calls++
				if want == enough {
					return enough
				}
				cancel()
				return nil
			}}, s.archive(1), s.dir(1))
			cancel()
			if !errors.Is(err, want) || calls != 1 {
				s.Errorf("after %d calls, Replay ends with %v, want %v", calls, err, want)
			}
		}
	})
}

func TestReplayCommitsOnlyToADatabaseOfItsOwn(t *testing.T) {
	withChains(t, func(s *chains) { s.keeps = true }, func(s *chains) {
		s.fill(1, 1)
		time.Sleep(2 * time.Second)
		s.crash(1)
		inUse := s.databases[1]
		_, _, _, err := s.replay(keptChain{new(chain), &inUse}, ReplayOptions{}, s.dir(1))
		wantError(s.T, err, "that of a replica")
		var scratch diaryFile
		for range 2 {
			_, _, _, err = s.replay(keptChain{new(chain), &scratch}, ReplayOptions{}, s.archive(1), s.dir(1))
			if err != nil || !bytes.Equal(scratch.state, inUse.state) {
				s.Errorf("the database has %q, want %q: %v", scratch.state, inUse.state, err)
			}
		}
	})
}

func TestLastAnsweredCommandIsCommittedWithoutAFurtherWrite(t *testing.T) {
	for name, voters := range map[string][]evs.ProcessorID{"three voters": {1, 2, 3}, "one voter": {1}} {
		t.Run(name, func(t *testing.T) {
			withChains(t, func(s *chains) {
				s.options = Options{Name: "chain", Voters: voters, ArchiveBytes: 1 << 30, Logger: s.options.Logger}
			}, func(s *chains) {
				for id := 1; id <= 3; id++ {
					time.Sleep(1100 * time.Millisecond)
					before := s.at(id).Stats().Writes
					s.do(id, "last")
					time.Sleep(10 * time.Millisecond) // for its own disk
					s.wantReplay(s.dir(id))
					if writes := s.at(id).Stats().Writes - before; writes != 1 {
						s.Errorf("a command takes %d writes at replica %d", writes, id)
					}
				}
				s.do(1, "before the stop")
				s.at(1).Close()
				s.wantReplay(s.dir(1))
			})
		})
	}
}

func TestUncommittedCommandIsLeftOutOrMarked(t *testing.T) {
	withChains(t, func(s *chains) {
		s.options.MinVersion = 0
		s.options.MaxVersion = 0
	}, func(s *chains) {
		time.Sleep(2 * time.Second)
		s.hosts[2].sync.Store(int64(time.Hour))
		s.hosts[3].sync.Store(int64(time.Hour))
		s.at(1).Do(s.within(1500*time.Millisecond), []byte("lost"))
		s.crash(1)
		stale := filepath.Join(s.root, "stale")
		testenv.Must(s.T, os.CopyFS(stale, os.DirFS(s.dir(1))))
		want := s.steps()
		got, _, info, err := s.replay(new(chain), ReplayOptions{}, stale)
		if err != nil || !slices.Equal(got, want) || info.Omitted != 1 {
			s.Errorf("%d of %d steps, %+v, %v", len(got), len(want), info, err)
		}
		_, _, _, err = s.replay(nil, ReplayOptions{Until: info.Last + 1}, stale)
		wantError(s.T, err, "not known to be committed")
		got, _, info, err = s.replay(nil, ReplayOptions{Uncommitted: true}, stale)
		if err != nil || len(got) != len(want)+1 || got[len(want)].command != "lost?" || info.Omitted != 0 {
			s.Errorf("%+v, %+v, %v", got, info, err)
		}
	})
}

// writeBackup writes a backup without a snapshot. Each word is an entry: its epoch, which is one digit, and its command.
func writeBackup(t testing.TB, committed uint64, words string) string {
	s := replication.Stored{Lineage: 7, Committed: committed}
	for word := range strings.FieldsSeq(words) {
		body := replication.Batch{}.Append([]byte(word))
		body[4] = byte(len(s.Log)) // another run of the program, so that it is no repetition
		s.Log = append(s.Log, replication.Entry{Epoch: uint64(word[0] - '0'), Kind: replication.Commands, Body: body})
	}
	var b bytes.Buffer
	testenv.Must(t, journal.WriteBackup(&b, "words", &s, nil, nil))
	path := filepath.Join(t.TempDir(), "backup")
	testenv.Must(t, os.WriteFile(path, b.Bytes(), 0o600))
	return path
}

func TestOnlyTheNewestUncommittedEndIsReplayed(t *testing.T) {
	stale, short := writeBackup(t, 1, "1a 1x 1y 1z"), writeBackup(t, 2, "1a 2b")
	newest, forked := writeBackup(t, 1, "1a 2b 2c"), writeBackup(t, 2, "1a 3b")
	for _, x := range []struct {
		paths []string
		want  string
	}{
		{[]string{stale}, "1a 1x? 1y? 1z?"},
		{[]string{stale, short}, "1a 2b"},
		{[]string{stale, newest}, "1a 2b? 2c?"},
		{[]string{stale, newest, short}, "1a 2b 2c?"},
		{[]string{short, forked}, "differs from that in another path"},
	} {
		for range 2 {
			var got []string
			_, err := Replay(t.Context(), nil, ReplayOptions{Uncommitted: true, Each: func(r *Replayed) error {
				got = append(got, string(r.Command))
				if r.Uncommitted {
					got[len(got)-1] += "?"
				}
				return nil
			}}, x.paths...)
			if err != nil {
				wantError(t, err, x.want)
			} else if strings.Join(got, " ") != x.want {
				t.Errorf("the commands are %q, want %q", got, x.want)
			}
			slices.Reverse(x.paths)
		}
	}
}

func TestCommandThatPanicsCanBeFoundAndDropped(t *testing.T) {
	withChains(t, func(s *chains) {
		s.fragile = true
		s.options.LogBytes = 0
	}, func(s *chains) {
		s.hosts[3].sync.Store(int64(200 * time.Millisecond)) // The others commit the command first.
		time.Sleep(time.Second)
		as, err := s.at(1).NewClient(s.Context())
		testenv.Must(s.T, err)
		s.at(1).DoAs(s.within(time.Minute), as, 1, []byte("poison secret"))
		ended := s.at(3).Wait(s.within(time.Minute))
		s.crash(1, 2, 3)
		var found Replayed
		_, err = Replay(s.Context(), nil, ReplayOptions{Uncommitted: true, Each: func(r *Replayed) error {
			if string(r.Command) == "poison secret" {
				found = *r
			}
			return nil
		}}, s.dir(3))
		testenv.Must(s.T, err)
		place := fmt.Sprintf("a bug, in entry %d, command 1, of client %d", found.Entry, found.Client)
		wantError(s.T, ended, place, fmt.Sprintf("stampede replica log '%s' --uncommitted --from %d --until %[2]d\n", s.dir(3), found.Entry))
		if found.Client == 0 || strings.Contains(ended.Error(), "secret") {
			s.Errorf("the command of client %d gives the error %v", found.Client, ended)
		}
		_, _, _, err = s.replay(&chain{fragile: true}, ReplayOptions{Uncommitted: true}, s.dir(3))
		wantError(s.T, err, place)

		var backup bytes.Buffer
		testenv.Must(s.T, journal.BackUpDirectory(&backup, s.dir(3)))
		testenv.Must(s.T, os.RemoveAll(s.dir(3)))
		restore := func(until uint64) error {
			return RestoreBackupUntil(bytes.NewReader(backup.Bytes()), s.dir(3), "chain", 3, until)
		}
		wantError(s.T, restore(found.Entry+100), "the backup ends at entry")
		testenv.Must(s.T, restore(found.Entry-1))
		before := len(s.steps())
		s.start(3)
		time.Sleep(5 * time.Second)
		testenv.Must(s.T, s.at(3).SetVoters(s.within(time.Minute), 3))
		s.do(3, "after")
		if steps := s.steps(); len(steps) <= before {
			s.Errorf("the restored service has %d steps, and had %d", len(steps), before)
		}
	})
}

// picky is a Machine that panics with its command.
type picky struct{ noMachine }

func (picky) Apply(command []byte) []byte { panic("unknown: " + string(command)) }

func TestCommandInAPanicStaysText(t *testing.T) {
	for command, want := range map[string]string{
		"1grüße":   `unknown: 1grüße`,
		"1\x1b[2J": `"unknown: 1\x1b[2J"`,
		"1\u009b":  `"unknown: 1\u009b"`,
		"1\x9b":    `"unknown: 1\x9b"`,
	} {
		_, err := Replay(t.Context(), picky{}, ReplayOptions{}, writeBackup(t, 1, command))
		wantError(t, err, "the machine has panicked: "+want+", in entry 1, command 1")
	}
}

// FuzzReplay gives Replay backups whose last checksum is right, so that their contents reach the sessions.
func FuzzReplay(f *testing.F) {
	unsealed := func(b []byte) []byte { return b[:len(b)-sha256.Size] }
	words, err := os.ReadFile(writeBackup(f, 2, "1a 1b 2c"))
	testenv.Must(f, err)
	var imported bytes.Buffer
	testenv.Must(f, NewBackup(&imported, "words", strings.NewReader("1 2"), 3))
	f.Add(unsealed(words), unsealed(words), uint8(2), uint8(3))
	f.Add(unsealed(imported.Bytes()), unsealed(imported.Bytes()), uint8(0), uint8(0))
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, a, b []byte, from, until uint8) {
		for i, data := range [][]byte{a, b} {
			sum := sha256.Sum256(data)
			testenv.Must(t, os.WriteFile(fmt.Sprint(dir, "/", i, ".backup"), slices.Concat(data, sum[:]), 0o600))
		}
		for _, m := range []Machine{nil, new(chain)} {
			var last uint64
			o := ReplayOptions{MaxVersion: 1, From: uint64(from), Until: uint64(until), Uncommitted: true}
			o.Each = func(r *Replayed) error {
				if r.Entry < max(last, o.From) || until != 0 && r.Entry > o.Until {
					t.Errorf("entry %d follows entry %d", r.Entry, last)
				}
				last = r.Entry
				return nil
			}
			info, err := Replay(t.Context(), m, o, dir)
			if _, panicked := errors.AsType[*panicError](err); panicked || err == nil && until != 0 && info.Last != o.Until {
				t.Errorf("%+v, %v", info, err)
			}
		}
	})
}

func TestReplayAllocatesNothingForACommand(t *testing.T) {
	const commands = 20_000
	dir := t.TempDir()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) { fillDirectory(t, c.Handle(1), dir, "", commands) })
	o := ReplayOptions{MaxVersion: 1, Each: func(*Replayed) error { return nil }}
	m := new(tally)
	allocations := testing.AllocsPerRun(1, func() {
		_, err := Replay(t.Context(), m, o, dir)
		testenv.Must(t, err)
	})
	if m.commands != commands || allocations > commands/10 {
		t.Errorf("%d commands take %v allocations", m.commands, allocations)
	}
}
