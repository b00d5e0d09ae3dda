package daemon

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/replication"
	"stampede/wire"
)

// A processor has at most one replica of a service. A replica claims its service with a query. Those of Stampede 0.11.0
// and older do not, so their first Call counts as the claim. Joining the groups does not, because other programs may
// use groups with such names.

// predecessorTimeout is how long a new replica waits for the end of one that still seems to run. A killed process keeps
// its connection until the kernel has freed its memory.
const predecessorTimeout = 2 * time.Second

// awaitPredecessors is called before a join that leaves the client in the groups of these services' replicas. If it
// waited after the join, a replica would hear its predecessor, and take those messages for its own.
func (c *client) awaitPredecessors(services []string) {
	for _, service := range services {
		if !slices.Contains(c.services, service) {
			c.flushAnswers()
			friend.Of(c.handle).AwaitUnclaimed(c.s.ctx, service, predecessorTimeout)
		}
	}
}

// claim makes the client the replica of a service, or returns the program that is.
func (c *client) claim(service string) (*ipc.Holder, error) {
	if slices.Contains(c.claimed, service) {
		return nil, nil
	}
	if len(c.claimed) >= evs.MaxGroups {
		return nil, fmt.Errorf("%w: one connection has claimed %d services", evs.ErrTooManyGroups, len(c.claimed))
	}
	ending := func() bool { return c.isDisconnected() || ipcio.HasEnded(c.conn) }
	holder, err := friend.Of(c.handle).Claim(c.s.ctx, service, ending)
	if holder != nil {
		c.s.logClient(&c.s.refusals, slog.LevelWarn, "second replica refused",
			"service", service, "name", c.name, "pid", c.peer.PID, "why", c.secondError(holder))
	} else if err == nil {
		c.claimed = append(c.claimed, service)
	}
	return holder, err
}

func (c *client) secondError(holder *ipc.Holder) error {
	return replication.SecondError(uint32(c.s.self), holder.PID, holder.Name)
}

// answerClaim answers ipc.ClaimQuery.
func (c *client) answerClaim(service string) ([]byte, error) {
	if !slices.Contains(c.services, service) {
		return nil, fmt.Errorf("%w: join the groups of a replica before you claim its service", evs.ErrDenied)
	}
	holder, err := c.claim(service)
	if err != nil {
		return nil, err
	}
	return json.Marshal(holder)
}

// claimByCall claims a service if the message is a Call of its replica. It disconnects a second replica.
func (c *client) claimByCall(groups []evs.Group, message []byte) error {
	if len(c.services) == 0 || len(groups) != 1 || !replication.IsCallOf(uint32(c.s.self), message) {
		return nil
	}
	name, ok := replication.ServiceOf(groups[0][:])
	if !ok || !slices.Contains(c.services, string(name)) {
		return nil
	}
	holder, err := c.claim(string(name))
	if holder == nil {
		return err
	}
	c.handle.Close() // No event may come between or after those of the refusal.
	storeOnce([][]byte{c.refusalEvents(groups[0], message)}, []unserved{{queue: c.events}})
	c.disconnect(ipc.StatusDisconnected, c.secondError(holder).Error())
	return net.ErrClosed
}

// refusalEvents returns the records from which an older replica learns that it is the second. It then ends with
// replica.ErrConflict. If it merely lost its connection, its exit status would tell a supervisor to start it again.
func (c *client) refusalEvents(group evs.Group, call []byte) []byte {
	config := c.s.p.Configuration()
	config.Kind = evs.Regular // A replica ignores Calls in a transitional configuration.
	records := changeRecord(&config).AppendTo(nil)
	self := wireMember(c.s.p.Self())
	for _, payload := range replication.RefusalOf(call) {
		m := ipc.Message{
			Guarantee: uint8(wire.Agreed), Sender: self.ID, Incarnation: self.Incarnation, Origin: c.handle.ID(),
			Groups: []wire.Group{wire.Group(group)}, Payload: payload,
		}
		records = m.AppendTo(records)
	}
	return records
}
