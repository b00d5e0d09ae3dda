package fabric

import (
	"maps"
	"regexp"

	"github.com/safchain/ethtool"
)

// errorName matches the names that drivers give to counters of errors.
var errorName = regexp.MustCompile(`(?i)(^|[^a-z])(err|errs|errors?|crc|fcs|symbol|uncorrect\w*)($|[^a-z])`)

// driverErrors returns the counters of errors that ethtool -S shows.
func driverErrors(device string) map[string]uint64 {
	all := map[string]uint64{}
	if e, err := ethtool.NewEthtool(); err == nil {
		defer e.Close()
		stats, _ := e.Stats(device) // empty if the driver has none
		maps.Copy(all, stats)
	}
	maps.DeleteFunc(all, func(name string, _ uint64) bool { return !errorName.MatchString(name) })
	return all
}
