package fabric

import "fmt"

// Limits say what is wrong. Shares are in percent.
type Limits struct {
	Loss   float64 `toml:"loss"`   // of single datagrams, a few under way
	Speed  float64 `toml:"speed"`  // of datagrams sent as fast as they arrive
	Incast float64 `toml:"incast"` // when all hosts send to one, above what is usual for the others
	Slow   float64 `toml:"slow"`   // of the usual rate: less is slow, unless the rates of the others differ as much
	Trip   float64 `toml:"trip"`   // of the usual round trip: more is slow
	Worse  float64 `toml:"worse"`  // of an earlier result's rate: less is worse

	Duplicates float64 `toml:"duplicates"` // further copies, as a share of the single datagrams
	Errors     float64 `toml:"errors"`     // damaged packets, as a share of all that a host's ports receive
	Flaps      int     `toml:"flaps"`      // times that a host's ports may lose their link; not a share

	Wanted float64 `toml:"-"` // bits/s that each port should have; 0 = as the others
}

// Validate returns an error if limits make no sense. It begins with the name of the limit and a colon.
func (l *Limits) Validate() error {
	for _, f := range []struct {
		name               string
		value, least, most float64
	}{{"loss", l.Loss, 0, 100}, {"speed", l.Speed, 0, 100}, {"incast", l.Incast, 0, 100}, {"slow", l.Slow, 0, 100}, {"trip", l.Trip, 100, 1e6}, {"worse", l.Worse, 0, 100},
		{"duplicates", l.Duplicates, 0, 100}, {"errors", l.Errors, 0, 100}} {
		if !(f.value >= f.least && f.value <= f.most) { // NaN is wrong, too
			return fmt.Errorf("%s: %v is not from %v to %v percent", f.name, f.value, f.least, f.most)
		}
	}
	if l.Flaps < 0 {
		return fmt.Errorf("flaps: %d is negative", l.Flaps)
	}
	return nil
}

// DefaultLimits suit hosts that are equal, and may be busy.
func DefaultLimits() Limits {
	return Limits{Loss: 0.003, Speed: 1, Incast: 5, Slow: 80, Trip: 500, Worse: 50, Duplicates: 0.01, Errors: 0.0001}
}
