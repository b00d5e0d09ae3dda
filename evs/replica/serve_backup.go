package replica

import (
	"errors"
	"slices"

	"stampede/internal/replication/port"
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
	if err := c.r.Backup(c.ctx, &dataWriter{c: c}); err != nil {
		return err
	}
	return c.write(port.AppendData(nil, nil))
}

// dataWriter sends what is written to it as data frames.
type dataWriter struct {
	c     *connection
	frame []byte
}

func (w *dataWriter) Write(b []byte) (int, error) {
	w.c.answering.Store(true)
	for part := range slices.Chunk(b, port.BufferBytes/2) {
		w.frame = port.AppendData(w.frame[:0], part)
		if err := w.c.write(w.frame); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}
