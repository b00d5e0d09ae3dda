package main

import (
	"strconv"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// Only the interface can tell whether bench repeats itself within what is compressed together.
func TestRandomDataDoesNotShrinkInAnyWayOfSending(t *testing.T) {
	testenv.NotShort(t)
	needLab(t)
	host := &rig.Lab(t, 1, 1).Hosts[0]
	loopbackBytes := func(t *testing.T) uint64 {
		text := testenv.Output(t, host.Command(t.Context(), "cat", "/sys/class/net/lo/statistics/tx_bytes"))
		n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
		testenv.Must(t, err)
		return n
	}
	const common = "--hosts 2 --senders 1 --transport multicast --data random --compress s2 --size 1024 "
	for _, way := range first(3,
		"--goroutines 256",
		"--via serve",
		"--engine replica-memory --clients 256",
		"--goroutines 1024 --via events --compress zstd",
		"--goroutines 1000 --size 1000 --compress zstd",
		"--goroutines 256 --zero-copy",
		"--goroutines 256 --via daemon --clients 2",
		"--via receive",
		"--via poll",
		"--via daemon-poll --clients 2",
		"--via libevs --clients 2",
		"--via libevs-each",
		"--via libevs-ring",
		"--groups 256",
		"--rate 20000",
		"--echo --senders 2 --rate 5000",
		"--engine replica-memory --stream",
		"--engine replica-memory --stream --in-flight 256",
		"--engine replica-memory --in-flight 256",
	) {
		t.Run(way, func(t *testing.T) {
			if strings.Contains(way, "libevs") {
				compileQuickly(t)
			}
			before := loopbackBytes(t)
			r := resultsOf(t, runWith(t, programOn(t, host, brief(strings.Fields(common+way)...)...)))[0]
			var payload uint64
			for _, h := range r.PerHost {
				payload += h.Sent * uint64(r.Size)
			}
			if strings.Contains(way, "--in-flight") && !r.Stream { // The gateway sends each command once more, by TCP.
				payload *= 2
			}
			if carried := loopbackBytes(t) - before; payload == 0 || carried < payload {
				t.Errorf("the interface has carried %d bytes for a payload of %d", carried, payload)
			}
		})
	}
}
