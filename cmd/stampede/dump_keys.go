package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/diagnose/capture"
	"stampede/internal/keyfile"
	"stampede/wire"
)

// A capture may be full of configurations that the daemon does not know, and a new one can begin at any moment. So
// in each period of askPeriod, the daemon is asked once for each configuration, and at most maxAsks times.
const (
	askPeriod = time.Second
	maxAsks   = 8
)

// decryption is the part of dump and fuzz that gets the keys from a file, and the salts from a daemon.
type decryption struct {
	keyFile string
	daemon  remote

	asked     []uint64  // tags of the configurations that the daemon was asked for in the present period
	periodEnd time.Time // end of that period
	askErr    error     // why the last question to the daemon has failed, if it has
}

func (d *decryption) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&d.keyFile, "key", "", "key `file` of the cluster, to decrypt datagrams")
	c.Flags().StringVar(&d.daemon.socket, "socket", "", "with --key, the unix `socket` of a daemon in the cluster, or a program's admin socket (default as for stampede status)")
	c.MarkFlagFilename("key")
}

// opener returns what decrypts the datagrams, or nil without --key.
func (d *decryption) opener(c *cobra.Command) (*capture.Opener, error) {
	if d.keyFile == "" {
		if err := needs(c.Flags(), "key", "socket"); err != nil {
			return nil, badUsage(fmt.Errorf("%s: --%w", c.Name(), err))
		}
		return nil, nil
	}
	keys, err := keyfile.Read(d.keyFile)
	if err != nil {
		return nil, fmt.Errorf("%s: --key: %w", c.Name(), err)
	}
	d.daemon.name = c.CommandPath()
	o := capture.NewOpener(keys)
	o.AskSalts = func(config uint64) []wire.ConfigSalts { return d.ask(c.Context(), config) }
	return o, nil
}

// ask returns the salts that the daemon has, unless it is too early to ask for a configuration again.
func (d *decryption) ask(ctx context.Context, config uint64) (salts []wire.ConfigSalts) {
	if time.Now().After(d.periodEnd) {
		d.asked = d.asked[:0]
	}
	if len(d.asked) == maxAsks || slices.Contains(d.asked, config) || !d.mayAnswer() {
		return nil
	}
	salts, d.askErr = d.query(ctx)
	d.asked = append(d.asked, config)
	d.periodEnd = time.Now().Add(askPeriod)
	return salts
}

// mayAnswer reports whether another question makes sense. The daemon counts refusals, which operators watch, and
// each wait for a frozen daemon would stop the output again.
func (d *decryption) mayAnswer() bool {
	return !errors.Is(d.askErr, evs.ErrDenied) && !errors.Is(d.askErr, context.DeadlineExceeded)
}

func (d *decryption) query(ctx context.Context) ([]wire.ConfigSalts, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	c, err := d.daemon.control(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Salts(ctx)
}

// explain adds to an error of the opener why the daemon has not helped, and what to do.
func (d *decryption) explain(err error) error {
	switch {
	case !errors.Is(err, capture.ErrNoSalt):
		return err
	case errors.Is(d.askErr, daemon.ErrAbsent):
		return fmt.Errorf("%w, and %v: run this on a host of the cluster, or name a daemon's socket or a program's admin socket with --socket", err, d.askErr)
	case errors.Is(d.askErr, evs.ErrDenied):
		return fmt.Errorf("%w, and the daemon tells it only to its operators (%v): run this as one, for example with sudo", err, d.askErr)
	case d.askErr != nil:
		return fmt.Errorf("%w, and the daemon did not tell it (%v): upgrade that daemon, or name another with --socket", err, d.askErr)
	}
	return fmt.Errorf("%w, and the daemon at %s does not know it: ask one that was in that configuration, and has not restarted since, or name the admin socket of the program that has sent it", err, d.daemon.address)
}
