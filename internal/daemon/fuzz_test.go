//go:build unix

package daemon

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// FuzzDaemon: whatever a daemon writes to the sockets and the shared memory, all calls of a
// client return, and the events it receives are valid.
func FuzzDaemon(f *testing.F) {
	path := f.TempDir() + "/s"
	l := testenv.ListenUnix(f, path)
	message := ipc.Message{Guarantee: 2, Sender: 1, Number: 1, Incarnation: 1, Groups: []wire.Group{wire.Group(group)}, Payload: []byte("payload")}
	change := ipc.ConfigChange{Kind: ipc.KindRegular, Members: make([]wire.Member, 3)}
	ok := ipc.Answer{Op: ipc.OpJoin, ID: 1}
	bye := ipc.Answer{Op: ipc.Bye, Status: ipc.StatusSlow, Body: []byte("too slow")}
	run := message
	run.Run, run.Payload = true, append(wire.AppendMessage(wire.AppendMessage(nil, wire.Agreed, 0, 1, 0), wire.Safe, 0, 2, 3), "abc"...)
	ring := run.AppendTo(message.AppendTo(change.AppendTo(nil)))
	f.Add(ok.AppendTo(nil), message.AppendTo(change.AppendTo(nil)), []byte{})
	for _, head := range []int{len(ring), len(ring) - 11, 4096, 4097, -8} {
		f.Add(ok.AppendTo(nil), []byte{1}, append(binary.LittleEndian.AppendUint32(nil, uint32(head)), ring...))
	}
	f.Add(bye.AppendTo(ok.AppendTo(nil)), ipc.AppendReleased(message.AppendTo(nil), 7), []byte{})
	again := message
	again.Groups, again.SameGroups = nil, true
	f.Add(ok.AppendTo(nil), again.AppendTo(again.AppendTo(message.AppendTo(nil))), []byte{})
	f.Add([]byte{}, []byte{0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0}, []byte{})
	f.Fuzz(func(t *testing.T, answers, events, memory []byte) {
		said := make(chan struct{})
		go func() {
			defer close(said)
			pretend(l, answers, events, memory)
		}()
		ctx := testenv.Context(t)
		h, err := evs.Dial(ctx, path, evs.HandleOptions{})
		must(t, err)
		defer h.Close()
		joined := make(chan struct{})
		go func() {
			h.Join(testContext(t), group) // its answer may be among answers, or never come
			close(joined)
		}()
		buf := make([]evs.Event, 3)
		for {
			n, err := h.Receive(ctx, buf)
			if err != nil {
				break
			}
			for i := range buf[:n] {
				if e := &buf[i]; e.Kind < evs.Deliver || e.Kind > evs.GroupChanged || (e.Config != nil) != (e.Kind == evs.Regular || e.Kind == evs.Transitional) {
					t.Errorf("%+v", e)
				}
			}
		}
		<-joined
		<-said
		if ctx.Err() != nil {
			t.Errorf("nothing ends after %x, %x and %x", answers, events, memory)
		}
	})
}

// pretend is a fake daemon for one client: it sends a welcome and the given bytes, and
// disconnects. If memory is not empty, there are rings, and it has the head and the data of the event ring.
func pretend(l *net.UnixListener, answers, events, memory []byte) {
	c, err := l.AcceptUnix()
	if err != nil {
		return
	}
	defer c.Close()
	c.Read(make([]byte, 4096))
	own, theirs, err := ipcio.SocketPair(largeSendBuffer)
	if err != nil {
		return
	}
	defer own.Close()
	w := ipc.Welcome{Version: ipc.Version, Self: wire.Member{ID: 1, Incarnation: 1}, MaxMessageBytes: 1 << 16, MaxGroups: 100, QueueBytes: 1 << 20}
	a := ipc.Answer{Op: ipc.OpHello, Body: w.AppendTo(nil)}
	passed := []*os.File{theirs}
	if rings, file, err := ipcio.CreateMemory(4096, 4096); err == nil && len(memory) >= 4 {
		rings.Close()
		file.WriteAt(binary.NativeEndian.AppendUint32(nil, binary.LittleEndian.Uint32(memory)), ipc.EventControlAt+ipc.HeadAt)
		file.WriteAt(memory[4:min(len(memory), 4+4096)], ipc.RingDataAt+4096)
		a.Flags, passed = ipc.HasEventRing|ipc.HasRequestRing, append(passed, file)
	} else if err == nil {
		rings.Close()
		file.Close()
	}
	c.WriteMsgUnix(a.AppendTo(nil), ipcio.Rights(passed), nil)
	for _, f := range passed {
		f.Close()
	}
	own.Write(events)
	c.Write(answers)
}

// FuzzClient: whatever a client writes, the daemon keeps running and serves others.
func FuzzClient(f *testing.F) {
	r := newRig(f, ServerOptions{})
	witness := r.dial(evs.HandleOptions{})
	h := ipc.Hello{MinVersion: 1, MaxVersion: 1}
	for _, q := range []ipc.Request{
		{Op: ipc.OpJoin, Groups: make([]wire.Group, 2)}, {Op: ipc.OpLeave, Groups: make([]wire.Group, 1)}, {Op: ipc.OpFlush}, {Op: ipc.OpMembers},
		{Op: ipc.OpMcast, Guarantee: 3, Flags: ipc.FlagConfirm, Groups: make([]wire.Group, 1)}, {Op: ipc.OpMcast, Flags: ipc.FlagConfirm | ipc.FlagJoined | ipc.FlagLend},
		{Op: ipc.OpQuery, Body: []byte("status")}, {Op: ipc.OpQuery, Body: []byte("stats")}, {Op: ipc.OpCommand, Body: []byte("disconnect 9")}, {Op: 99},
	} {
		f.Add(uint8(0), ipc.AppendRequest(ipc.AppendRequest(nil, &q), &q))
		f.Add(uint8(1), ipc.AppendRequest(nil, &q))
		f.Add(uint8(4), ipc.AppendRequest(nil, &q))
	}
	f.Fuzz(func(t *testing.T, greeting uint8, b []byte) {
		if bytes.Contains(b, []byte("disconnect ")) {
			t.Skip() // it may, and the witness would go
		}
		c, err := net.Dial("unix", r.socket)
		must(t, err)
		defer c.Close()
		c.SetDeadline(time.Now().Add(5 * time.Minute))
		if greeting%5 != 1 {
			flags := []uint8{0, 0, ipc.FlagControl, ipc.FlagHold, ipc.FlagEventRing}[greeting%5]
			c.Write(ipc.AppendRequest(nil, &ipc.Request{Op: ipc.OpHello, Flags: flags}, h.AppendTo(nil)))
			if flags == ipc.FlagEventRing { // and it says the same where doorbells are expected
				events, memory := passed(t, c.(*net.UnixConn))
				defer events.Close()
				defer memory.Close()
				events.Write(b)
			}
		}
		c.Write(b)
		c.(*net.UnixConn).CloseWrite()
		for buf := make([]byte, 64<<10); ; {
			if _, err := c.Read(buf); err != nil {
				if errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("the daemon does not close %x", b)
				}
				break
			}
		}
		if err := witness.McastGroups(t.Context(), evs.Agreed, []evs.Group{{'w'}}, []byte("still here")); err != nil {
			t.Errorf("after %x: %v", b, err)
		}
	})
}

// passed reads a welcome and returns the files that come with it. memory may be nil.
func passed(t testing.TB, c ipcio.Conn) (events ipcio.Conn, memory *os.File) {
	t.Helper()
	oob := make([]byte, 100)
	_, n, _, _, err := c.ReadMsgUnix(make([]byte, 1000), oob)
	must(t, err)
	messages, err := syscall.ParseSocketControlMessage(oob[:n])
	if err != nil || len(messages) != 1 {
		t.Fatal(messages, err)
	}
	fds, err := syscall.ParseUnixRights(&messages[0])
	if err != nil || len(fds) == 0 {
		t.Fatal(fds, err)
	}
	f := os.NewFile(uintptr(fds[0]), "events")
	defer f.Close()
	conn, err := net.FileConn(f)
	must(t, err)
	events = ipcio.WrapLike(c, conn.(*net.UnixConn))
	events.SetDeadline(time.Now().Add(5 * time.Minute))
	if len(fds) > 1 {
		memory = os.NewFile(uintptr(fds[1]), "memory")
	}
	return events, memory
}
