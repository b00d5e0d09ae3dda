package daemon

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/corosync"
	"stampede/internal/corosync/abi"
	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
)

func TestStalledDaemonTellsNoMembers(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := &rig{t: t, socket: filepath.Join(t.TempDir(), "s")}
		c := testConfig(t)
		c.Expect.Count = 1
		p, err := evs.New(c)
		must(t, err)
		defer p.Close()
		s := NewServer(p, ServerOptions{})
		defer s.Close()
		must(t, s.serveCorosync(corosync.Options{}))
		go s.Serve(bubble.Listen(t, r.socket))
		must(t, p.Start(t.Context()))
		s.corosync.AwaitRing()
		x := r.library(abi.LibraryCmap, 1)
		control, err := DialControl(testContext(t), r.socket, "test")
		must(t, err)
		defer control.Close()

		hung, resume := context.WithCancel(t.Context())
		defer resume()
		h, err := p.Handle(evs.HandleOptions{})
		must(t, err)
		go h.Serve(t.Context(), func([]evs.Event) error { <-hung.Done(); return nil })
		eventually(t, "the stall", p.Stalled)

		member := abi.Record{Code: abi.CallCmapGet, Data: []byte("runtime.members.1.status")}
		x.request(ipc.Request{Op: ipc.OpCall}, member.AppendTo(nil))
		var askers sync.WaitGroup
		for _, path := range []string{"/servingz", "/majorityz", "/readyz"} {
			askers.Go(func() {
				if a := s.get(t, path); a.Code != 503 {
					t.Errorf("%s: %d %s", path, a.Code, a.Body)
				}
			})
		}
		for path, want := range map[string]string{"/status": `"members": []`, "/metrics": "\nstampede_members 0\n"} {
			askers.Go(func() {
				if a := s.get(t, path); !strings.Contains(a.Body.String(), want) {
					t.Errorf("%s lacks %q: %s", path, want, a.Body)
				}
			})
		}
		for what, want := range map[string]string{"status": `"stalled":true`, "members": `"members":[]`, "quorum": `"quorate":false`, "groups": "[]"} {
			askers.Go(func() {
				if a, err := s.query(what); err != nil || !strings.Contains(string(a), want) {
					t.Errorf("%s lacks %s: %s, %v", what, want, a, err)
				}
			})
		}
		if a, err := control.ask(t.Context(), &ipc.Request{Op: ipc.OpMembers}); err == nil || err.Error() != errStalled.Error() {
			t.Errorf("the request for the members: %x, %v", a, err)
		}
		askers.Wait()
		x.conn.SetReadDeadline(time.Now().Add(time.Millisecond))
		if n, _ := x.conn.Read(make([]byte, 1)); n > 0 {
			t.Fatal("a library has got an answer")
		}
		x.conn.SetReadDeadline(time.Time{})

		resume()
		if a := x.readAnswer(); !strings.Contains(string(a.Body), "joined") {
			t.Errorf("the library's answer after the stall: %+v", a)
		}
		eventually(t, "readiness", func() bool { return s.get(t, "/readyz").Code == 200 })
	})
}
