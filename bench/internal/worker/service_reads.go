package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	outside "stampede/evs/replica/client"
)

// reader is a Service with linearizable reads. Read calls f when the host's Tally may be read.
type reader interface {
	Read(ctx context.Context, f func()) error
}

// isRead reports whether call n is a read. The commands are spread evenly among the reads, and call 0 is a command.
func (w *Workload) isRead(n uint64) bool {
	commandPercent := uint64(100 - w.ReadPercent)
	return n*commandPercent%100 >= commandPercent
}

// read makes a read, and checks that it shows at least as many of this host's commands as were answered before it began.
// Commands of other hosts are not checked, because the clocks are too uncertain to tell which of them came first.
func (c *callers) read(ctx context.Context) (err error) {
	answered := c.answered.Load()
	var applied uint64
	switch s := c.Service.(type) {
	case *outsideService:
		applied, err = s.queryApplied(ctx)
	case reader:
		err = s.Read(ctx, func() { applied = c.tally.appliedOf(c.a.Host) })
	default:
		err = errors.New("the service has no method Read: leave out --reads")
	}
	if err != nil {
		return err
	}
	if applied < answered {
		return fmt.Errorf("%w: a stale read shows %d commands, although %d were answered before it began", errWrongDelivery, applied, answered)
	}
	c.reads.Add(1)
	return nil
}

// outsideService is a Service that is reached through the ports of its replicas.
type outsideService struct {
	client *outside.Client
	reader *outside.Reader
}

// openOutsideCallers returns a gateway that has a caller for each call in flight. Its commands go to the first replica
// and its reads to the second, because only a replica that has not answered a command can still lack it.
func openOutsideCallers(a Assignment, client *outside.Client, o outside.Options) (*System, error) {
	o.Addresses = slices.Concat(o.Addresses[1:], o.Addresses[:1])
	r, err := outside.NewReader(o)
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	a.Plan.Gateway = false
	a.Plan.Clients = max(1, a.Plan.InFlight)
	return ServiceSystem(&outsideService{client: client, reader: r}, &a, nil), nil
}

func (s *outsideService) Do(ctx context.Context, _ int, command []byte) error {
	_, err := s.client.Call(ctx, command)
	return err
}

// queryApplied returns how many of the gateway's commands a query shows.
func (s *outsideService) queryApplied(ctx context.Context) (uint64, error) {
	var answer bytes.Buffer
	if _, err := s.reader.Query(ctx, make([]byte, 8), &answer); err != nil {
		return 0, err
	}
	if answer.Len() != answerBytes {
		return 0, fmt.Errorf("%w: a query has the answer %x", errWrongDelivery, answer.Bytes())
	}
	return beginning(answer.Bytes()[16:]), nil
}

func (s *outsideService) Close() error { return errors.Join(s.reader.Close(), s.client.Close()) }
