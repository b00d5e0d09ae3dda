//go:build !race

package ipcio

import (
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// bellPair is a ring with its doorbells. The writer's socket has the smallest send buffer.
type bellPair struct {
	writer *RingWriter
	reader *RingReader
	socket *net.UnixConn // the writer's end
	bell   *Writer
	bells  *BellReader
}

func newBellPair(t *testing.T) *bellPair {
	m, f, err := CreateMemory(1<<12, 0)
	testenv.Must(t, err)
	f.Close()
	t.Cleanup(m.Close)
	own, file, err := SocketPair(1)
	testenv.Must(t, err)
	defer file.Close()
	other, err := net.FileConn(file)
	testenv.Must(t, err)
	t.Cleanup(func() { own.Close(); other.Close() })
	other.SetReadDeadline(time.Now().Add(time.Minute)) // only ends a wait that has missed its doorbell
	p := &bellPair{socket: own}
	p.writer, _ = m.ProgramSide()
	p.reader, _ = m.DaemonSide()
	raw, _ := own.SyscallConn()
	p.bell = NewWriter(raw)
	raw, _ = other.(Conn).SyscallConn()
	p.bells = NewBellReader(raw, p.reader)
	return p
}

// send publishes a byte, and returns the error of its doorbell.
func (p *bellPair) send() (err error) {
	p.writer.Write([]byte{0})
	if p.writer.Publish() {
		_, err = p.bell.Write(doorbell)
	}
	return err
}

// receive takes a byte, and sleeps until there is one.
func (p *bellPair) receive() error {
	for p.reader.IsEmpty() && p.reader.PrepareSleep() {
		if err := p.bells.Wait(); err != nil {
			return err
		}
	}
	_, err := p.reader.Take(1)
	p.reader.Grant(p.reader.Size())
	return err
}

// wakeOnce makes the reader wait for a doorbell that has come already.
func (p *bellPair) wakeOnce(t *testing.T) {
	t.Helper()
	if !p.reader.PrepareSleep() {
		t.Fatal("the ring is not empty")
	}
	testenv.Must(t, p.send())
	testenv.Must(t, p.bells.Wait())
	testenv.Must(t, p.receive())
}

// leaveBell returns when the socket has a doorbell that the reader has not read.
func (p *bellPair) leaveBell(t *testing.T) {
	t.Helper()
	for range 1000 {
		if p.wakeOnce(t); p.bell.Unread() > 0 {
			return
		}
	}
	t.Fatal("each doorbell was read")
}

func TestUnreadDoorbellsLeaveRoomForMore(t *testing.T) {
	p := newBellPair(t)
	p.leaveBell(t)
	for range 100 {
		p.wakeOnce(t)
	}
}

func TestUnreadDoorbellsHideNoEnd(t *testing.T) {
	for _, early := range []bool{true, false} {
		p := newBellPair(t)
		p.leaveBell(t)
		if early {
			p.socket.CloseWrite()
			time.Sleep(time.Millisecond) // The poller reports the end now, when nobody waits.
		} else {
			time.AfterFunc(time.Millisecond, func() { p.socket.CloseWrite() })
		}
		if err := p.receive(); err != io.EOF {
			t.Errorf("end before the wait: %v: error %v, want EOF", early, err)
		}
	}
}

// The C libraries take the request for a doorbell even if the reader has all their bytes. It must then ask again.
func TestADoorbellForAnEmptyRingEndsTheWait(t *testing.T) {
	p := newBellPair(t)
	p.leaveBell(t)
	p.reader.PrepareSleep()
	p.writer.readerWaits.Store(0)
	p.bell.Wake()
	time.Sleep(time.Millisecond) // The poller reports the doorbell now, when nobody waits.
	testenv.Must(t, p.bells.Wait())
}

func TestNoDoorbellIsMissed(t *testing.T) {
	const rounds = 20_000
	there, back := newBellPair(t), newBellPair(t)
	errs := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < rounds && err == nil; i++ {
			if err = there.receive(); err == nil {
				err = back.send()
			}
		}
		back.socket.CloseWrite()
		errs <- err
	}()
	var err error
	for i := 0; i < rounds && err == nil; i++ {
		if i%3 == 0 {
			runtime.Gosched()
		}
		if err = there.send(); err == nil {
			err = back.receive()
		}
	}
	there.socket.Close()
	if echoErr := <-errs; err != nil || echoErr != nil {
		t.Errorf("errors: %v; of the echo: %v", err, echoErr)
	}
}
