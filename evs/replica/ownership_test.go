package replica_test

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// scribble changes all memory that b can reach.
func scribble(b []byte) {
	b = b[:cap(b)]
	for i := range b {
		b[i]++
	}
}

// scribbler keeps its commands. With each new one, it changes all of them.
type scribbler struct{ kept [][]byte }

func (m *scribbler) Apply(command []byte) []byte {
	m.kept = append(m.kept, command)
	for _, c := range m.kept {
		scribble(c)
	}
	return nil
}

func (m *scribbler) Step(s *replica.Step, command []byte) []byte {
	if s.Cause != replica.Command {
		return nil
	}
	return m.Apply(command)
}

func (m *scribbler) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(m.kept) }
func (m *scribbler) Restore(r io.Reader) error  { return gob.NewDecoder(r).Decode(&m.kept) }

func TestMachineMayChangeItsCommands(t *testing.T) {
	const commands = 5
	for _, x := range []struct {
		disk            bool
		version, length int
	}{{false, 0, 16}, {false, 1, 8000}, {true, 1, 16}, {true, 0, 8000}} {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				dir := t.TempDir()
				open := func(id evs.ProcessorID) (*replica.Replica, *scribbler) {
					o := replica.Options{Name: "s", Voters: ids{1}, MinVersion: x.version, MaxVersion: x.version}
					if x.disk {
						o.Dir = fmt.Sprint(dir, "/", id)
					}
					m := new(scribbler)
					r, err := replica.Open(t.Context(), c.Handle(id), m, replica.OrInMemory(o))
					testenv.Must(t, err)
					t.Cleanup(func() { r.Close() })
					return r, m
				}
				var want []byte
				checkAndClose := func(r *replica.Replica, m *scribbler) {
					t.Helper()
					testenv.Must(t, r.Read(t.Context(), func() {}))
					r.Close()
					if got := bytes.Join(m.kept, nil); !bytes.Equal(got, want) {
						t.Errorf("the state begins with %.20x, want %.20x", got, want)
					}
				}
				r, m := open(1)
				for i := range commands {
					_, err := r.Do(t.Context(), make([]byte, x.length))
					testenv.Must(t, err)
					want = append(want, bytes.Repeat([]byte{byte(commands - i)}, x.length)...)
				}
				checkAndClose(open(2)) // This replica catches up.
				checkAndClose(r, m)
				if x.disk {
					checkAndClose(open(1))
				}
			})
		})
	}
}

// The Machine breaks the option's rule, because only a write shows whose memory it has got.
func TestReadOnlyCommandsAreNotCopied(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			r := openVoters(t, c, replica.Options{ReadOnlyCommands: readOnly}, new(scribbler))[0]
			_, err := r.Do(t.Context(), []byte("11111111"))
			testenv.Must(t, err)
			var backup bytes.Buffer
			testenv.Must(t, r.Backup(t.Context(), &backup))
			if changed := bytes.Contains(backup.Bytes(), []byte("22222222")); changed != readOnly {
				t.Errorf("with ReadOnlyCommands: %v, the backup is %q", readOnly, &backup)
			}
		})
	}
}

// herald emits and returns each command. It changes the event after Emit, and the result during the next step.
type herald struct {
	counters
	result []byte
}

func (m *herald) Step(s *replica.Step, command []byte) []byte {
	scribble(m.result)
	m.result = bytes.Clone(command)
	if s.Cause == replica.Command {
		s.Emit(1, command)
		scribble(command)
	}
	return m.result
}

// openHerald returns a service of one replica, and the options of its clients.
func openHerald(t *testing.T, c *evstest.Cluster, allow func(net.Conn) replica.Access) (*replica.Replica, client.Options) {
	r := openVoters(t, c, replica.Options{MinVersion: 1, MaxVersion: 1}, &herald{counters: counters{}})[0]
	o := client.Options{Addresses: []string{"1"}, Dial: r.DialWith(t, allow)}
	t.Cleanup(func() { r.Close() }) // The cleanup of DialWith waits for this.
	return r, o
}

func TestProgramMayChangeCommandsResultsAndEvents(t *testing.T) {
	for _, length := range []int{16, 600, 70_000} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			ctx := t.Context()
			r, o := openHerald(t, c, func(conn net.Conn) replica.Access {
				a := replica.AllowAll(conn)
				a.Command = func(command []byte) bool { scribble(command); return true }
				return a
			})
			want := bytes.Repeat([]byte("1"), length)
			check := func(got []byte, err error) {
				t.Helper()
				if err != nil || !bytes.Equal(got, want) {
					t.Fatalf("got %.20q of %d bytes: %v", got, length, err)
				}
				scribble(got)
			}
			id, err := r.NewClient(ctx)
			testenv.Must(t, err)
			for range 2 { // The second DoAs gets the stored result.
				check(r.DoAs(ctx, id, 1, want))
				check(r.Do(ctx, want))
			}
			outside, err := client.Connect(ctx, o)
			testenv.Must(t, err)
			defer outside.Close()
			check(outside.Call(ctx, want))

			s := r.NewStream()
			command := bytes.Clone(want)
			_, err = s.Send(ctx, command)
			check(command, err)
			result, err := s.Receive(ctx)
			check(result.Data, err)

			for event, err := range client.Follow(ctx, o, client.Position{}) {
				check(event.Data, err)
				if event.Position.Event == 5 {
					break
				}
			}
			var backup bytes.Buffer
			testenv.Must(t, r.Backup(ctx, &backup))
			testenv.Must(t, r.Snapshot(ctx))
			testenv.Must(t, r.Backup(ctx, &backup))
			if bytes.Contains(backup.Bytes(), []byte("22222222")) {
				t.Errorf("a change to %d bytes has reached the log or the snapshot", length)
			}
		})
	}
}

// The replica sends four long answers at a time. It refuses the fifth query in its batch. The client repeats that query
// alone, and the replica runs it before and after the wait for its turn.
func TestQueryThatRunsAgainIsUnchanged(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		const readers = 5
		runs := make(chan string, 10*readers)
		query := func(q []byte) func(io.Writer) error {
			runs <- string(q)
			scribble(q)
			return func(w io.Writer) error {
				_, err := w.Write(make([]byte, 100_000))
				if err == nil {
					time.Sleep(2 * time.Second)
				}
				return err
			}
		}
		_, o := openHerald(t, c, func(net.Conn) replica.Access { return replica.Access{Query: query} })
		var running sync.WaitGroup
		for range readers {
			reader, err := client.NewReader(o)
			testenv.Must(t, err)
			defer reader.Close()
			running.Go(func() {
				if _, err := reader.Query(t.Context(), []byte("1"), io.Discard); err != nil {
					t.Error(err)
				}
			})
		}
		running.Wait()
		if len(runs) < readers+2 {
			t.Errorf("%d runs are too few: the replica has repeated no query", len(runs))
		}
		for len(runs) > 0 {
			if q := <-runs; q != "1" {
				t.Errorf("Access.Query has got %q", q)
			}
		}
	})
}
