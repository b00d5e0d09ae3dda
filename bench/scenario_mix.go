package bench

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"stampede/bench/internal/worker"
	"stampede/internal/text/spelling"
)

// sizeFlag is the value of --size: one size, or a mix such as 200:90,8k:10.
type sizeFlag struct{ s *Scenario }

func (f sizeFlag) Type() string   { return "bytes" }
func (f sizeFlag) String() string { return f.s.sizes() }

func (f sizeFlag) Set(text string) error {
	if strings.Contains(text, ":") {
		return f.s.setMix(text)
	}
	size, err := parseWhole(text)
	if err != nil {
		return fmt.Errorf("it %w", err)
	}
	f.s.Size, f.s.Mix = size, ""
	return nil
}

func parseWhole(text string) (int, error) {
	n, err := spelling.Whole(text)
	if err == nil && n != int64(int(n)) {
		err = errors.New("is out of range")
	}
	return int(n), err
}

// parseMix reads pairs of a size and a weight, and sorts them by size. A weight may end in a percent sign.
func parseMix(text string) (mix worker.Mix, err error) {
	for pair := range strings.SplitSeq(text, ",") {
		size, weight, _ := strings.Cut(pair, ":")
		bytes, badSize := parseWhole(size)
		n, badWeight := parseWhole(strings.TrimSuffix(strings.TrimSpace(weight), "%"))
		switch {
		case badSize != nil || badWeight != nil:
			return nil, fmt.Errorf("%.40q is not a size with a whole weight, as in 200:90,8k:10", pair)
		case bytes < worker.MinMixedBytes || bytes > maxSize:
			return nil, fmt.Errorf("the sizes of a mix are within %d to %d bytes, and %d is not", worker.MinMixedBytes, maxSize, bytes)
		case n < 1 || n > worker.MaxWeight:
			return nil, fmt.Errorf("the weight %d is not within 1 to %d", n, worker.MaxWeight)
		case slices.ContainsFunc(mix, func(m worker.MixedSize) bool { return m.Bytes == bytes }):
			return nil, fmt.Errorf("the mix has %d bytes twice", bytes)
		case len(mix) == worker.MaxMixedSizes:
			return nil, fmt.Errorf("a mix has at most %d sizes", worker.MaxMixedSizes)
		}
		mix = append(mix, worker.MixedSize{Bytes: bytes, Weight: n})
	}
	slices.SortFunc(mix, func(a, b worker.MixedSize) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return mix, nil
}

// setMix sets Mix in its standard form, and Size to the mean. A single size is no mix.
func (s *Scenario) setMix(text string) error {
	mix, err := parseMix(text)
	if err != nil {
		return err
	}
	var pairs []string
	var bytes, weights float64
	for _, m := range mix {
		pairs = append(pairs, fmt.Sprintf("%d:%d", m.Bytes, m.Weight))
		bytes += float64(m.Bytes) * float64(m.Weight)
		weights += float64(m.Weight)
	}
	s.Size = int(math.Round(bytes / weights))
	s.Mix = ""
	if len(mix) > 1 {
		s.Mix = strings.Join(pairs, ",")
	}
	return nil
}

func (s *Scenario) validateMix(refuse func(bool, string, ...any)) {
	text := s.Mix
	err := s.setMix(text)
	refuse(err != nil, "size %s: %v", text, err)
	e := s.engine()
	refuse(e.oneSize, "size %s with engine %s: it is measured with one size at a time", text, s.Engine)
	refuse(s.Echo, "size %s with echo: requests and answers have one size; use --rate", text)
}

// mix returns the sizes in Mix, or nil.
func (s *Scenario) mix() worker.Mix {
	mix, _ := parseMix(s.Mix)
	return mix
}

// largest returns the size of the longest message.
func (s *Scenario) largest() int { return (&worker.Workload{Size: s.Size, Mix: s.mix()}).Largest() }

// sizes returns the size or the mix, as --size takes it.
func (s *Scenario) sizes() string { return cmp.Or(s.Mix, strconv.Itoa(s.Size)) }
