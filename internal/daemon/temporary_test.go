package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
)

// After the daemon has ended a connection, each call of the handle tells whether to dial again.
func TestEachCallTellsWhetherToDialAgain(t *testing.T) {
	for status, want := range map[ipc.Status]bool{ipc.StatusClosed: true, ipc.StatusSlow: true, ipc.StatusDisconnected: false, ipc.StatusDenied: false} {
		t.Run(status.String(), func(t *testing.T) {
			withBothTransports(t, func(t *testing.T, r *rig) {
				h, ctx := r.dial(evs.HandleOptions{}), testContext(t)
				for _, c := range r.s.clientList() {
					c.disconnect(status, "for a reason")
				}
				synctest.Wait()
				_, received := drain(t, h)
				for call, err := range map[string]error{
					"Receive": received, "McastJoined": h.McastJoined(ctx, evs.Agreed), "TryMcastJoined": h.TryMcastJoined(evs.Agreed),
					"Join": h.Join(ctx, numberedGroup(1)), "Flush": h.Flush(ctx),
				} {
					if !errors.Is(err, evs.ErrClosed) || evs.Temporary(err) != want {
						t.Errorf("%s returns %v, want that Temporary is %v", call, err, want)
					}
				}
			})
		})
	}
}

func TestDialTellsWhetherToDialAgain(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Policy: Policy{MaxClients: 1}})
		h := r.dial(evs.HandleOptions{})
		file := r.socket + ".file"
		must(t, os.WriteFile(file, nil, 0o600))
		for address, want := range map[string]bool{r.socket: true, r.socket + ".absent": true, file: true, file + "/s": false} {
			if _, err := evs.Dial(testContext(t), address, evs.HandleOptions{}); err == nil || evs.Temporary(err) != want {
				t.Errorf("Dial returns %v, want that Temporary is %v", err, want)
			}
		}
		h.Close()
		for _, err := range []error{
			nil, h.Flush(testContext(t)), context.Canceled, evs.ErrQueueFull, evs.ErrVersion,
			fmt.Errorf("a file of the program: %w", fs.ErrNotExist), errors.Join(evs.ErrSlow, evs.ErrDisconnected),
		} {
			if evs.Temporary(err) {
				t.Errorf("%v is temporary", err)
			}
		}
	})
}

// A daemon that starts listens before it answers. A loop may give each Dial a deadline, or all of them the same one.
func TestDeadlineOfDialIsTemporaryOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		socket := filepath.Join(t.TempDir(), "s")
		l, err := net.Listen("unix", socket)
		must(t, err)
		defer l.Close()
		ctx, cancel := context.WithTimeout(testContext(t), time.Second)
		defer cancel()
		for _, want := range []bool{true, false} {
			if _, err := evs.Dial(ctx, socket, evs.HandleOptions{}); !errors.Is(err, context.DeadlineExceeded) || evs.Temporary(err) != want {
				t.Errorf("Dial returns %v, want that Temporary is %v", err, want)
			}
		}
	})
}
