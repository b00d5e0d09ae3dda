package replica

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica/client"
	"stampede/internal/replication/port"
	"stampede/internal/testkit/testenv"
)

// bulkyMachine has a snapshot that takes several reads.
type bulkyMachine struct{}

func (bulkyMachine) Apply([]byte) []byte     { return nil }
func (bulkyMachine) Restore(io.Reader) error { return nil }

func (bulkyMachine) Snapshot(w io.Writer) error {
	_, err := w.Write(make([]byte, 2<<20))
	return err
}

func withBulkyReplica(t *testing.T, f func(*testing.T, *Replica)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := Options{Name: "bulky", Dir: t.TempDir(), Voters: []evs.ProcessorID{1}, Logger: slog.New(slog.DiscardHandler)}
		r, err := Open(t.Context(), c.Handle(1), bulkyMachine{}, o)
		testenv.Must(t, err)
		defer r.Close()
		_, err = r.Do(t.Context(), []byte("x"))
		testenv.Must(t, err)
		testenv.Must(t, r.Snapshot(t.Context()))
		f(t, r)
	})
}

// backupBuffer calls begin before its first write.
type backupBuffer struct {
	bytes.Buffer
	begin func()
}

func (b *backupBuffer) Write(data []byte) (int, error) {
	if b.Len() == 0 {
		b.begin()
	}
	return b.Buffer.Write(data)
}

func TestPortBackupSurvivesAPauseButNotADeadClient(t *testing.T) {
	defer func(old time.Duration) { backupPauseTimeout = old }(backupPauseTimeout)
	backupPauseTimeout /= 10 // package evstest limits the simulated time
	withBulkyReplica(t, func(t *testing.T, r *Replica) {
		paused := backupBuffer{begin: func() { time.Sleep(50 * time.Second) }}
		testenv.Must(t, client.Backup(t.Context(), client.Options{Dial: r.Dial}, &paused))
		_, err := CheckBackup(&paused)
		testenv.Must(t, err)

		dead := backupBuffer{begin: func() {
			time.Sleep(backupPauseTimeout + time.Second)
			if n := r.server.connections.Load(); n != 0 {
				t.Errorf("the replica still serves %d connections", n)
			}
		}}
		if client.Backup(t.Context(), client.Options{Dial: r.Dial}, &dead) == nil {
			t.Error("the backup has succeeded")
		}
	})
}

// slowReads delays each read of the check that precedes a backup.
type slowReads struct {
	diskObserver
	delay time.Duration
}

func (s slowReads) reading() {
	s.diskObserver.reading()
	time.Sleep(s.delay)
}

// serveSlowBackups returns options for a client whose backups are served with slowReads.
func serveSlowBackups(t *testing.T, r *Replica, delay time.Duration) client.Options {
	return client.Options{Timeout: time.Hour, Dial: func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		c := &connection{r: r, conn: far, writing: make(chan struct{}, 1)}
		c.ctx, c.end = context.WithCancelCause(t.Context())
		go io.Copy(io.Discard, far)
		go func() {
			c.welcome(port.Welcome{})
			s := newBackupSender(c)
			defer s.watchdog.Stop()
			if r.backup(c.ctx, s, slowReads{s, delay}) == nil {
				c.write(port.AppendData(nil, nil))
			}
		}()
		return near, nil
	}}
}

func TestPortBackupBeginsWhileASlowDiskIsChecked(t *testing.T) {
	withBulkyReplica(t, func(t *testing.T, r *Replica) {
		began := time.Now()
		backup := backupBuffer{begin: func() {
			if waited := time.Since(began); waited >= 10*time.Second {
				t.Errorf("the first byte comes after %v of simulated time", waited)
			}
		}}
		testenv.Must(t, client.Backup(t.Context(), serveSlowBackups(t, r, 9*time.Second), &backup))
		_, err := CheckBackup(&backup)
		testenv.Must(t, err)
	})
}

func TestPortBackupFailsIfTheDiskHangs(t *testing.T) {
	withBulkyReplica(t, func(t *testing.T, r *Replica) {
		err := client.Backup(t.Context(), serveSlowBackups(t, r, backupReadTimeout+time.Second), io.Discard)
		if !strings.Contains(fmt.Sprint(err), "check this replica's disk") {
			t.Error(err)
		}
		time.Sleep(2 * backupReadTimeout) // for the last read to return
	})
}
