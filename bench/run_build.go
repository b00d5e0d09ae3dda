package bench

import (
	"context"
	"errors"
	"fmt"

	"stampede/bench/cclient"
)

// library returns what the load client of a run is linked with, and the flag that
// asks for it. Both are empty if the client is in Go.
func (s *Scenario) library() (l cclient.Library, flag string) {
	switch {
	case s.engine().external():
		return s.engine().client, "engine " + s.Engine
	case vias.of(s.Via).inC():
		return cclient.EVS, "via " + s.Via
	}
	return "", ""
}

// build compiles the clients in C that runs need, and leaves out the runs for which
// something is not installed. It is an error if the user asks for all runs to be
// like that.
func (b *bench) build(ctx context.Context, runs []Scenario) (possible []Scenario, err error) {
	missing := map[string]bool{}
	for _, s := range runs {
		l, flag := s.library()
		if l != "" && !missing[flag] {
			switch err := b.compile(ctx, l, &s); {
			case errors.Is(err, cclient.ErrMissing) && !(l == cclient.EVS && vias.of(b.Base.Via).inC()):
				missing[flag] = true
				b.note(fmt.Sprintf("%s is left out: %v", flag, err))
			case err != nil:
				return nil, fmt.Errorf("%s: %w", flag, err)
			}
		}
		if !missing[flag] {
			possible = append(possible, s)
		}
	}
	return possible, nil
}

// compile compiles the client of a run, unless another run has the same one.
func (b *bench) compile(ctx context.Context, l cclient.Library, s *Scenario) (err error) {
	if prepare := s.engine().prepare; prepare != nil {
		if err := prepare(ctx, b); err != nil {
			return err
		}
	}
	switch {
	case b.programs[l] != "":
	case l == consensus:
		b.progress.Say("building the program of raft and etcd: the first time, this takes a minute")
		b.programs[l], err = buildConsensus(ctx)
		b.progress.Clear()
	default:
		b.programs[l], err = cclient.Build(ctx, l)
	}
	return err
}
