package client

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"stampede/internal/replication/port"
)

// Backup writes a backup of the service to w, as Replica.Backup does. Once the backup has begun, a failure of the replica is an error,
// and what was written is no backup.
func Backup(ctx context.Context, o Options, w io.Writer) error {
	d, err := newDialer(o)
	if err != nil {
		return err
	}
	conn, err := d.connect(ctx, port.Hello{Purpose: port.Backup})
	if err != nil {
		return err
	}
	defer conn.close()
	conn.frames.Reuse = true
	for {
		f, err := conn.frames.Read(port.MaxFrame)
		if f.Type == port.TypeError {
			err = f.Err()
		}
		switch {
		case err != nil:
			return fmt.Errorf("client: the backup is incomplete, so begin another: %w", cmp.Or(ctx.Err(), err))
		case f.Type != port.TypeData:
		case len(f.Body()) == 0:
			return nil
		default:
			if _, err := w.Write(f.Body()); err != nil {
				return err
			}
		}
	}
}
