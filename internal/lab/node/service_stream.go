package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"stampede/evs/replica"
	"stampede/internal/verify/linear"
)

// maxBurst is the largest number of commands that a caller sends before it takes their results.
const maxBurst = 6

// errOrder ends the node, because the history of calls does not show the order within a stream.
var errOrder = errors.New("the commands of a stream took effect out of order")

// stream is a caller that sends bursts of commands through a replica.Stream, until ctx ends.
func (s *service) stream(ctx context.Context, polls bool) (err error) {
	for err == nil && await(ctx, time.After(rand.N(maxBurst*callInterval))) == nil {
		err = s.burst(ctx, polls && rand.N(2) == 0)
	}
	return err
}

// burst sends some commands, and records what the stream says about each.
func (s *service) burst(ctx context.Context, polls bool) error {
	ctx, cancel := context.WithTimeout(ctx, randomLimit())
	defer cancel()
	stream := s.NewStream()
	defer stream.Close()
	context.AfterFunc(ctx, func() { stream.Close() })
	counter := fmt.Sprintf("%d.stream%d", linear.Now()/int64(counterTime), rand.N(3))
	ids := make([]uint64, 1+rand.N(maxBurst))
	for i := range ids {
		ids[i] = s.calls.Add(1)
		if err := s.record.Begin(ids[i], counter, false); err != nil {
			return err
		}
		stream.TrySend(add(counter)) // after an error, the command is beyond Submitted
		time.Sleep(rand.N(time.Millisecond))
	}
	last := 0
	for i, id := range ids {
		value, err := parse(nextResult(stream, polls))
		switch {
		case err == nil && value <= last:
			err = fmt.Errorf("%w: counter %s is %d after %d", errOrder, counter, value, last)
		case err == nil:
			last, err = value, s.record.End(id, value)
		case uint64(i) >= stream.Submitted():
			err = s.record.Void(id)
		default:
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nextResult waits for a result, or for the end of the stream.
func nextResult(s *replica.Stream, polls bool) ([]byte, error) {
	for results := make([]replica.Result, 1); polls; {
		if n, err := s.Poll(results); n > 0 || err != nil {
			return results[0].Data, err
		}
	}
	result, err := s.Receive(context.Background())
	return result.Data, err
}
