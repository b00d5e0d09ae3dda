package network

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/pflag"

	"stampede/internal/diagnose/fabric"
	"stampede/internal/text/input"
)

// defaultPort is the first port of each host.
const defaultPort = 7400

// Test says how to test a network. The fields have the names of flags.
type Test struct {
	Fabric  bool          // the test was asked for as stampede bench --fabric
	Long    time.Duration // see fabric.Options.Quiet
	Limits  string        // a file with fabric.Limits
	Against string        // a file with an earlier result

	Speed       string        // that each port should have, such as 25G; "" = that of the others
	Flows       int           // see fabric.Options
	Streams     int           // likewise
	For         time.Duration // likewise
	Port        int           // the first of the hosts; 0 = 7400
	NoMulticast bool
	BadHosts    string // a file for their names

	limits fabric.Limits
	old    *fabric.Result
}

// Flags adds the flags of stampede bench.
func (t *Test) Flags(flags *pflag.FlagSet) {
	flags.BoolVar(&t.Fabric, "fabric", false, "test the network between the hosts of --on or --lab, and say which host to look at")
	flags.DurationVar(&t.Long, "long", 0, "with --fabric: test multicast again after a pause of this length, because some switches forget who listens")
	flags.StringVar(&t.Limits, "limits", "", "with --fabric: a file with the limits beyond which something is a fault, see docs/network.md")
	flags.StringVar(&t.Against, "against", "", "with --fabric: compare with the --json of an earlier test")
	flags.Lookup("long").NoOptDefVal = "10m"
}

// MoreFlags adds the flags that only stampede network has.
func (t *Test) MoreFlags(flags *pflag.FlagSet) {
	flags.StringVar(&t.Speed, "speed", "", "the speed that each port should have, such as 25G (default that of most hosts)")
	flags.IntVar(&t.Flows, "flows", 0, "UDP flows that a host sends at once, each with a core and a port (default one for each core, up to 8)")
	flags.IntVar(&t.Streams, "streams", 8, "TCP streams at once, as with iperf3 -P; 0 leaves out TCP")
	flags.DurationVar(&t.For, "for", 0, "repeat the test for this time, such as 8h, and print a timeline; Ctrl-C prints the verdict earlier")
	flags.IntVar(&t.Port, "port", defaultPort, "the first of the ports on the hosts")
	flags.BoolVar(&t.NoMulticast, "no-multicast", false, "leave out multicast, for a network that is not meant to carry it")
	flags.StringVar(&t.BadHosts, "bad-hosts", "", "write the names of the hosts with a fault to this file, one in each line")
}

// speed matches a speed in bits/s. Gigabytes do not match.
var speed = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?([MmGg])(?:bit|bit/s|b/s|bps|b|bE|BE|E)?$`)

// check judges the fields that are no files, and reads the speed.
func (t *Test) check() error {
	const lastPort = math.MaxUint16 - fabric.MaxLanes
	switch {
	case t.Long < 0:
		return fmt.Errorf("long %v: a pause cannot be negative", t.Long)
	case t.Long > 0 && t.NoMulticast:
		return errors.New("long with --no-multicast: it tests multicast")
	case t.For < 0:
		return fmt.Errorf("for %v: a time cannot be negative", t.For)
	case t.Flows < 0 || t.Flows > fabric.MaxLanes:
		return fmt.Errorf("flows %d: it is not from 1 to %d", t.Flows, fabric.MaxLanes)
	case t.Streams < 0 || t.Streams > fabric.MaxStreams:
		return fmt.Errorf("streams %d: it is not from 0 to %d", t.Streams, fabric.MaxStreams)
	case t.Port < 0 || t.Port > lastPort:
		return fmt.Errorf("port %d: it is not from 1 to %d", t.Port, lastPort)
	case t.Speed == "":
		return nil
	}
	if m := speed.FindStringSubmatch(t.Speed); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64)
		t.limits.Wanted = math.Round(n * map[string]float64{"M": 1e6, "G": 1e9}[strings.ToUpper(m[2])])
	}
	if t.limits.Wanted < 1e6 || t.limits.Wanted > 1e14 {
		return fmt.Errorf("speed %q: write bits per second like 25G or 100M", t.Speed)
	}
	return nil
}

// Read judges the fields and reads the files.
func (t *Test) Read(ctx context.Context) error {
	t.limits = fabric.DefaultLimits()
	if err := t.check(); err != nil {
		return err
	}
	if t.Limits != "" {
		text, err := input.TextFile(ctx, t.Limits, "file with limits", 1<<20)
		if err != nil {
			return fmt.Errorf("limits: %w", err)
		}
		err = toml.NewDecoder(bytes.NewReader(input.Straight(text))).DisallowUnknownFields().Decode(&t.limits)
		if strict := (*toml.StrictMissingError)(nil); errors.As(err, &strict) {
			err = fmt.Errorf("unknown: %s", strings.Join(strict.Errors[0].Key(), "."))
		}
		if err == nil {
			err = t.limits.Validate()
		}
		if err != nil {
			return fmt.Errorf("limits: %s: %w", t.Limits, err)
		}
	}
	if t.Against != "" {
		text, err := input.TextFile(ctx, t.Against, "result of stampede bench --fabric", 256<<20)
		if err != nil {
			return fmt.Errorf("against: %w", err)
		}
		if err := json.Unmarshal(text, &t.old); err != nil || !t.old.Complete() {
			return fmt.Errorf("against: %s is not the --json of stampede bench --fabric", t.Against)
		}
	}
	return nil
}
