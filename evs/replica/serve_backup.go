package replica

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"stampede/internal/replication/journal"
	"stampede/internal/replication/port"
)

// backupPauseTimeout is how long a backup waits for its client, which may write to a pipe, or for a new snapshot.
// Tests change it.
var backupPauseTimeout = 10 * time.Minute

const (
	// backupReadTimeout is how long a backup waits for one read from the disk.
	backupReadTimeout = 30 * time.Second
	// backupStartDelay is the time after which a backup begins although the files are still being checked. That can
	// take any time, and clients limit their wait for the first byte. Until then, the client can move to another replica.
	backupStartDelay = 3 * time.Second
)

// servingBackup is like Replica.serving, for a service at any version. A replica that is behind accepts the
// request, because Replica.Backup waits until it has caught up.
func (c *connection) servingBackup() (history string, err error) {
	if outage := c.r.driver.currentOutage(); outage != "" {
		return "", errors.New(outage)
	}
	return c.r.Status().History, nil
}

func (c *connection) backup() error {
	if err := c.welcome(port.Welcome{}); err != nil {
		return err
	}
	c.allowPauses(backupPauseTimeout)
	s := newBackupSender(c)
	err := c.r.backup(c.ctx, s, s)
	s.watchdog.Stop()
	if err != nil {
		return err
	}
	return c.write(port.AppendData(nil, nil))
}

// backupSender sends what is written to it as data frames. It also ends the connection if the backup makes no progress,
// because heartbeats would keep the client waiting for ever.
type backupSender struct {
	c        *connection
	frame    []byte
	startBy  time.Time
	begun    bool // whether data were sent
	ahead    int  // number of bytes that were sent before Write got them
	watchdog *time.Timer
}

func newBackupSender(c *connection) *backupSender {
	watchdog := time.AfterFunc(backupPauseTimeout, func() {
		c.abort(fmt.Errorf(
			"the backup has waited %v for the disk, or %v for a snapshot: check this replica's disk, and use another replica",
			backupReadTimeout, backupPauseTimeout))
	})
	watchdog.Stop() // the replica may first have to catch up, which can take any time
	return &backupSender{c: c, startBy: time.Now().Add(backupStartDelay), watchdog: watchdog}
}

func (s *backupSender) waiting() { s.watchdog.Reset(backupPauseTimeout) }

func (s *backupSender) reading() {
	s.watchdog.Reset(backupReadTimeout)
	if !s.begun && time.Now().After(s.startBy) {
		s.ahead = len(journal.BackupMagic)
		s.send([]byte(journal.BackupMagic)) // after an error, the next heartbeat ends the connection
	}
}

func (s *backupSender) Write(b []byte) (int, error) {
	sent := min(s.ahead, len(b))
	s.ahead -= sent
	if err := s.send(b[sent:]); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (s *backupSender) send(b []byte) error {
	s.watchdog.Stop() // the connection limits the wait for the client
	defer s.watchdog.Reset(backupReadTimeout)
	s.begun = true
	s.c.answering.Store(true)
	for part := range slices.Chunk(b, port.BufferBytes/2) {
		s.frame = port.AppendData(s.frame[:0], part)
		if err := s.c.write(s.frame); err != nil {
			return err
		}
	}
	return nil
}
