package daemon

import (
	"bytes"
	"errors"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/corosync"
	"stampede/internal/corosync/abi"
	"stampede/internal/corosync/cmap"
	"stampede/internal/daemon/ipc"
	"stampede/internal/proof/testenv"
)

// runCorosync runs a daemon that serves Corosync's libraries. The function returns the result of Run.
func runCorosync(t *testing.T, o Options) (r *rig, wait func() error) {
	r = &rig{t: t, socket: filepath.Join(t.TempDir(), "s")}
	ready, done := make(chan struct{}), make(chan struct{})
	o.Config = evs.Config{ID: 1, Cluster: r.socket, Limits: evs.Limits{MaxMessageBytes: corosync.MaxMessageBytes}, Expect: evs.Expected{Count: 1}}
	o.Socket, o.Mode, o.UID, o.GID, o.Ready = r.socket, 0o600, -1, -1, func() { close(ready) }
	if o.Corosync == nil {
		o.Corosync = &corosync.Options{}
	}
	var err error
	go func() { err = Run(t.Context(), o); close(done) }()
	select {
	case <-ready:
	case <-done:
		t.Fatal(err)
	}
	t.Cleanup(func() { <-done })
	return r, func() error { <-done; return err }
}

// library is a client that does what one of Corosync's libraries does.
type library struct {
	*rawClient
	events *net.UnixConn
	inbox  *ipc.Buffer
}

func (s *rawClient) helloAs(l abi.Library, pid uint32) {
	h := ipc.Hello{MinVersion: ipc.Version, MaxVersion: ipc.Version}
	s.request(ipc.Request{Op: ipc.OpHello, Guarantee: uint8(l), ID: pid}, h.AppendTo(nil))
}

func (r *rig) library(l abi.Library, pid uint32) *library {
	x := &library{rawClient: r.rawClient(), inbox: ipc.NewBuffer(64 << 20)}
	x.helloAs(l, pid)
	x.events, _ = passed(r.t, x.conn)
	r.t.Cleanup(x.close)
	return x
}

func (x *library) close() {
	x.conn.Close()
	x.events.Close()
}

// call makes a call that must succeed.
func (x *library) call(code uint32, data string, words ...uint32) (answer abi.Record) {
	x.t.Helper()
	x.request(ipc.Request{Op: ipc.OpCall}, abi.Record{Code: code, Words: words, Data: []byte(data)}.AppendTo(nil))
	if a := x.readAnswer(); a.Status != ipc.StatusOK || !answer.Parse(a.Body) || answer.Code != abi.OK {
		x.t.Fatalf("call %d: status %v, body %q", code, a.Status, a.Body)
	}
	return answer
}

func (x *library) set(key string, v cmap.Value) {
	x.t.Helper()
	x.call(abi.CallCmapSet, key+v.Bytes, uint32(v.Type), uint32(len(key)))
}

func (x *library) next(kind ipc.Kind) []byte {
	x.t.Helper()
	b, err := x.inbox.ReadRecord(x.events)
	if err != nil || ipc.KindOf(b) != kind {
		x.t.Fatalf("event %.100x (%v), want one of kind %v", b, err, kind)
	}
	return b
}

// wantEvent checks the code of the next event, and its first words.
func (x *library) wantEvent(code uint32, words ...uint32) {
	x.t.Helper()
	var e abi.Record
	if !e.Parse(x.next(ipc.KindLibrary)[ipc.HeaderBytes:]) || e.Code != code || !slices.Equal(e.Words[:min(len(words), len(e.Words))], words) {
		x.t.Fatalf("event %d with %v, want %d with %v", e.Code, e.Words, code, words)
	}
}

func (x *library) wantMessage(payload []byte) (m ipc.Message) {
	x.t.Helper()
	if err := m.Parse(x.next(ipc.KindDeliver)); err != nil || !bytes.Equal(m.Payload, payload) || m.Guarantee != uint8(evs.Agreed-evs.Unordered) {
		x.t.Fatalf("message %.20q with guarantee %d (%v), want %.20q", m.Payload, m.Guarantee, err, payload)
	}
	return m
}

func TestCPGClients(t *testing.T) {
	r, _ := runCorosync(t, Options{})
	other := r.dial(evs.HandleOptions{GroupChanges: true})
	a, b, mcast := r.library(abi.LibraryCPG, 20), r.library(abi.LibraryCPG, 10), ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagJoined}
	name := strings.Repeat("n", abi.MaxCPGName)
	a.request(mcast, []byte("dropped"))
	a.call(abi.CallCPGJoin, name)
	a.request(mcast, nil)
	a.wantEvent(abi.EventCPGChange, 1, 0, 1, 1, 20, 0, 1, 20, 1)
	key := evs.Group(a.wantMessage(nil).Groups[0])
	b.call(abi.CallCPGJoin, name)
	large := bytes.Repeat([]byte("0123456789"), 2_000_000)
	b.request(mcast, large)
	for _, x := range []*library{a, b} {
		x.wantEvent(abi.EventCPGChange, 2, 0, 1, 1, 10, 0, 1, 20, 0, 1, 10, 1)
		x.wantMessage(large)
	}

	// Neither kind of client can use the groups of the other.
	if _, err := other.McastConfirmed(t.Context(), evs.Agreed, []evs.Group{key}, nil); !errors.Is(err, evs.ErrDenied) {
		t.Errorf("another program sends to a CPG group: %v", err)
	}
	if err := other.Join(t.Context(), key); !errors.Is(err, evs.ErrDenied) {
		t.Errorf("another program joins a CPG group: %v", err)
	}
	for _, op := range []ipc.Op{ipc.OpJoin, ipc.OpQuery, ipc.OpCommand} {
		if b.request(ipc.Request{Op: op}, nil); b.readAnswer().Status != ipc.StatusUnknownOp {
			t.Errorf("a library may use %v", op)
		}
	}

	b.close()
	a.wantEvent(abi.EventCPGChange, 1, 1, 0, 1, 20, 0, 1, 10, 5)
	send(t, other, 1)
	receive(t, other, 1)
}

// undecided is a quorum that a test decides.
type undecided struct {
	corosync.Quorum
	host    corosync.Host
	decided atomic.Bool
}

func (q *undecided) Start(h corosync.Host) { q.host = h }
func (q *undecided) Enter(corosync.Ring)   {}
func (q *undecided) Undecided() bool       { return !q.decided.Load() }

func TestCPGMessagesWaitForTheQuorum(t *testing.T) {
	q := new(undecided)
	r, _ := runCorosync(t, Options{Corosync: &corosync.Options{Quorum: q}})
	a := r.library(abi.LibraryCPG, 1)
	join := abi.Record{Code: abi.CallCPGJoin}.AppendTo(nil)
	a.conn.Write(ipc.AppendRequest(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpCall}, join), &ipc.Request{Op: ipc.OpMcast}, []byte("waits")))
	a.readAnswer() // it is written when the daemon has seen both requests
	r.library(abi.LibraryCPG, 2).call(abi.CallCPGJoin, "")
	a.wantEvent(abi.EventCPGChange, 1)
	a.wantEvent(abi.EventCPGChange, 2)
	q.host.Do(func() { q.decided.Store(true) })
	a.wantMessage([]byte("waits"))
}

// A program that tracks keys and never reads loses its connection. Connections leave nothing behind.
func TestLibraryThatDoesNotRead(t *testing.T) {
	r, _ := runCorosync(t, Options{Policy: Policy{QueueBytes: 64 << 10}})
	writer := r.library(abi.LibraryCmap, 1)
	before := countResources(t)
	stopped, reader := r.library(abi.LibraryCmap, 2), r.library(abi.LibraryCmap, 3)
	stopped.call(abi.CallCmapTrack, "key", 7, 6)
	reader.call(abi.CallCmapTrack, "key", 7, 6)
	for i := range 20 {
		writer.set("key", cmap.String(strings.Repeat("v", 10_000+i)))
		reader.wantEvent(abi.EventCmapChange, 7)
	}
	if a := stopped.readAnswer(); a.Op != ipc.Bye || a.Status != ipc.StatusSlow {
		t.Errorf("the program that does not read gets %+v", a)
	}
	stopped.close()
	reader.close()
	before.checkRestored(t)
}

func TestLibrariesEndTheDaemon(t *testing.T) {
	r, wait := runCorosync(t, Options{})
	idle := r.library(abi.LibraryCmap, 1)
	r.library(abi.LibraryCfg, 2).call(abi.CallCfgShutdown, "")
	if a, err := idle.readAnswer(), wait(); a.Status != ipc.StatusClosed || err != nil {
		t.Errorf("after a shutdown, a program gets %+v, and the daemon returns %v", a, err)
	}

	r, wait = runCorosync(t, Options{})
	r.library(abi.LibraryCfg, 2).request(ipc.Request{Op: ipc.OpCall}, abi.Record{Code: abi.CallCfgKill, Words: []uint32{1}, Data: []byte("a reason")}.AppendTo(nil))
	if err := wait(); err == nil || !strings.Contains(err.Error(), "a reason") {
		t.Errorf("a daemon that was killed returns %v", err)
	}
}

func TestReloadChangesKeys(t *testing.T) {
	next := corosync.Settings{Keys: map[string]cmap.Value{"totem.config_version": cmap.String("2")}}
	r, _ := runCorosync(t, Options{Reload: func() (Policy, []string, error) { return Policy{Corosync: &next}, nil, nil }})
	r.library(abi.LibraryCfg, 1).call(abi.CallCfgReload, "")
	if a := r.library(abi.LibraryCmap, 1).call(abi.CallCmapGet, "totem.config_version"); string(a.Data) != "2\x00" {
		t.Errorf("the key is %q", a.Data)
	}
}

func TestLibraryNeedsCorosyncConf(t *testing.T) {
	s := newRig(t, ServerOptions{}).rawClient()
	s.helloAs(abi.LibraryCmap, 1)
	if a := s.readAnswer(); a.Op != ipc.Bye || !strings.Contains(string(a.Body), "--corosync-conf") {
		t.Errorf("the answer is %+v", a)
	}
}

// The keys uidgid.* open the libraries to a user, and nothing else.
func TestUsersOfLibraries(t *testing.T) {
	testenv.NeedRoot(t)
	r, _ := runCorosync(t, Options{Policy: Policy{Allow: Accounts{UIDs: []uint32{servant}}}})
	r.openToAll()
	connect := func(uid int) (s *rawClient) {
		r.asUserAndGroup(uid, func() { s = r.rawClient() })
		return s
	}
	check := func(uid int, asLibrary, asOther ipc.Status) {
		t.Helper()
		s := connect(uid)
		s.helloAs(abi.LibraryCPG, 1)
		if a, b := s.readAnswer().Status, connect(uid).hello(ipc.FlagControl).Status; a != asLibrary || b != asOther {
			t.Errorf("uid %d gets %v as a library, and %v as another client", uid, a, b)
		}
	}
	check(stranger, ipc.StatusDenied, ipc.StatusDenied)
	r.library(abi.LibraryCmap, 1).set("uidgid.gid.65534", cmap.Uint8(1))
	check(stranger, ipc.StatusOK, ipc.StatusDenied)
	check(servant, ipc.StatusDenied, ipc.StatusOK)
}

// asUserAndGroup is like as, and also takes the group with the user's number.
func (r *rig) asUserAndGroup(id int, f func()) {
	runtime.LockOSThread()
	become := func(gid int) {
		const same = ^uintptr(0)
		if _, _, errno := syscall.RawSyscall(unix.SYS_SETRESGID, same, uintptr(gid), same); errno != 0 {
			r.t.Fatal(errno) // the thread ends with the test
		}
	}
	become(id)
	r.as(id, f)
	become(0)
	runtime.UnlockOSThread()
}
