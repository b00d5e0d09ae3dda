package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"stampede/evs/replica/client"
)

// pipeline sends count commands with up to window of them in flight, and passes on their results in order. Package client
// repeats unanswered commands at another replica after a failure, and the service applies each of them once.
func pipeline(ctx context.Context, o client.Options, count, window int, command func(i int) []byte, result func(i int, data []byte)) error {
	if count < 1 || window < 1 || window > client.Window {
		return fmt.Errorf("at least one command is needed, and a window from 1 to %d", client.Window)
	}
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	for sent, answered := 0, 0; answered < count; answered++ {
		for ; sent < min(count, answered+window); sent++ {
			if _, err := c.Send(ctx, command(sent)); err != nil {
				return err
			}
		}
		r, err := c.Receive(ctx)
		if err != nil {
			return err
		}
		result(answered, r.Data)
	}
	return nil
}

// send prints the results of commands.
func send(ctx context.Context, o client.Options, w io.Writer, commands ...string) error {
	return pipeline(ctx, o, len(commands), client.Window,
		func(i int) []byte { return []byte(commands[i]) },
		func(_ int, result []byte) { fmt.Fprintf(w, "%s\n", result) })
}

// printBook prints the book, and returns the position of the last event that it includes.
func printBook(ctx context.Context, o client.Options, w io.Writer) (after client.Position, err error) {
	reader, err := client.NewReader(o)
	if err != nil {
		return after, err
	}
	defer reader.Close()
	var book bytes.Buffer
	if after, err = reader.Query(ctx, nil, &book); err == nil {
		fmt.Fprintf(w, heading+"%s\n", after.Event, &book)
	} else if errors.Is(err, client.ErrInvalid) { // replicas of Stampede 0.3.0 answer no queries
		if err = send(ctx, o, io.MultiWriter(w, &book), "book"); err == nil {
			_, err = fmt.Fscanf(&book, heading, &after.Event)
		}
	}
	return after, err
}

// follow prints the book, and then all later events of a topic.
func follow(ctx context.Context, o client.Options, w io.Writer, topic uint64) error {
	after, err := printBook(ctx, o, w)
	if err != nil {
		return err
	}
	for e, err := range client.Follow(ctx, o, after, topic) {
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "%s\n", e.Data)
	}
	return nil
}

// load sends random orders of gateway 9, and prints how long their results took.
func load(ctx context.Context, o client.Options, w io.Writer, orders, window int) error {
	var times []time.Duration // send time of each order, replaced by its latency when the result arrives
	began, refused := time.Now(), 0
	err := pipeline(ctx, o, orders, window, func(int) []byte {
		times = append(times, time.Since(began))
		return fmt.Appendf(nil, "%s 9 %d %d %d", side(rand.N(2)), 1+rand.N(100), 995+rand.N(10), 1+rand.N(100))
	}, func(i int, result []byte) {
		times[i] = time.Since(began) - times[i]
		if bytes.HasPrefix(result, []byte("refused")) {
			refused++
		}
	})
	if err != nil {
		return err
	}
	rate := float64(orders) / time.Since(began).Seconds()
	slices.Sort(times)
	percentile := func(p float64) time.Duration { return times[int(p/100*float64(orders-1))].Round(time.Microsecond) }
	fmt.Fprintf(w, "%d orders, %d refused, %.0f/s; p50 %v, p99 %v, p99.9 %v, max %v\n",
		orders, refused, rate, percentile(50), percentile(99), percentile(99.9), percentile(100))
	return nil
}
