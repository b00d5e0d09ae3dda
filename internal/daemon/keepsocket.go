package daemon

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"stampede/internal/ipc/ipcio"
)

const socketCheckInterval = time.Second // time between two looks for the socket

// keepSocket makes the socket again if somebody has removed it, such as a program that cleans
// directories. Otherwise no program could connect until the daemon is restarted.
func (s *Server) keepSocket(ctx context.Context, o *Options) {
	tick := time.NewTicker(socketCheckInterval)
	defer tick.Stop()
	for failed := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if _, err := os.Lstat(o.Socket); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		l, err := listen(o)
		if err != nil {
			if !failed {
				s.logger.Warn("somebody has removed the socket, and programs cannot connect; trying to make it again", "error", err)
			}
			failed = true
			continue
		}
		failed = false
		s.logger.Warn("somebody has removed the socket: made it again", "socket", o.Socket)
		s.mu.Lock()
		old := s.listener
		if old == nil {
			old = l // the daemon stops
		} else {
			old.SetUnlinkOnClose(false) // closing it would remove the new socket
			s.listener = ipcio.WrapListener(ctx, l)
		}
		s.mu.Unlock()
		old.Close()
	}
}
