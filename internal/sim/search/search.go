package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"stampede/internal/sim"
	"stampede/internal/sim/situation"
	"stampede/internal/text/printable"
)

// A search hands situations to one worker on each core, and collects their findings.
type search struct {
	options
	progress                     *printable.Progress
	revisionProgram, treeProgram string

	mu     sync.Mutex
	named  []*situation.Situation // from the flag -only
	rng    *rand.Rand
	drawn  int
	report report
}

// plan checks the options, so that a mistake is reported before the long build.
func (s *search) plan() error {
	if _, err := os.Stat(filepath.Join(s.root, simulateFile)); err != nil {
		return fmt.Errorf("%w; run this at the top of the clone", err)
	}
	for name := range strings.FieldsSeq(s.only) {
		named, err := situation.Parse(name)
		if err != nil {
			return err
		}
		s.named = append(s.named, named)
		s.count = len(s.named)
	}
	s.rng = rand.New(rand.NewPCG(s.seed, 0))
	s.report = report{revision: s.revision, accepted: accepted, otherSeeds: s.otherSeeds}
	return nil
}

func (s *search) build(ctx context.Context, b builder) (err error) {
	s.revisionProgram, err = b.buildRevision(ctx, s.revision)
	if err == nil {
		s.treeProgram, err = b.buildTree(ctx)
	}
	return err
}

// compareAll returns when the situations or the time have run out.
func (s *search) compareAll(interruption context.Context) error {
	ctx, cancel := context.WithTimeout(interruption, s.limit)
	defer cancel()
	errs := make([]error, runtime.GOMAXPROCS(0))
	var workers sync.WaitGroup
	for i := range errs {
		workers.Go(func() {
			if err := s.work(ctx); err != nil && ctx.Err() == nil {
				errs[i] = err
				cancel()
			}
		})
	}
	workers.Wait()
	if interruption.Err() != nil {
		return errInterrupted
	}
	return errors.Join(errs...)
}

// otherSeedsOffset is higher than any seed of a comparison.
const otherSeedsOffset = 1000

// work compares situations until none is left, or ctx ends.
func (s *search) work(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	for {
		next, err := s.next()
		if next == nil {
			return err
		}
		f, err := s.examine(ctx, next)
		if err != nil {
			f.Situation = next
			f.verdict = unfinished
		}
		s.note(f, time.Until(deadline))
		if err != nil {
			return fmt.Errorf("%s: %w", next.Name, err)
		}
	}
}

// examine judges a situation. It starts new simulators, so that none keeps the memory of an earlier, larger world.
func (s *search) examine(ctx context.Context, next *situation.Situation) (finding, error) {
	revision, err := startSimulator(ctx, s.revisionProgram)
	if err != nil {
		return finding{}, err
	}
	defer revision.stop()
	tree, err := startSimulator(ctx, s.treeProgram)
	if err != nil {
		return finding{}, err
	}
	defer tree.stop()
	p := pair{revision: revision.run, tree: tree.run}
	if s.otherSeeds {
		p.treeOffset = otherSeedsOffset
	}
	if s.promise {
		return p.measure(next)
	}
	return p.compare(next)
}

// next returns the next situation, or nil.
func (s *search) next() (*situation.Situation, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.drawn == s.count && s.count > 0 {
		return nil, nil
	}
	s.drawn++
	if s.named != nil {
		return s.named[s.drawn-1], nil
	}
	for {
		drawn, err := situation.Parse(situation.Draw(s.rng))
		if err != nil || !s.promise || drawn.PromisesLatency(sim.Speed{}) {
			return drawn, err
		}
	}
}

func (s *search) note(f finding, left time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report.add(f)
	if f.verdict == worse || f.verdict == broken {
		s.progress.Clear()
		fmt.Fprintln(printable.Stderr, "found", f.Name)
	}
	s.progress.Say(fmt.Sprintf("%v left, %s", max(left, 0).Round(time.Second), s.report.summary()))
}
