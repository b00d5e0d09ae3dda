package evs

import (
	"context"
	"encoding/json"

	"stampede/internal/ipc"
)

// bystanders asks the daemon for fanout.bystanders. Daemons of Stampede 0.8.0 and older refuse the query.
func (c *dialed) bystanders(ctx context.Context, name string) (ids []uint32) {
	body, err := c.daemon.Request(ctx, &ipc.Request{Op: ipc.OpQuery, Body: []byte("bystanders " + name)})
	if err != nil || json.Unmarshal(body, &ids) != nil {
		return nil
	}
	return ids
}
