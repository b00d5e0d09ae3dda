package boundary

import "runtime/metrics"

// Allocated returns how many bytes the process allocates while f runs. It does not stop the world, so it is fast enough
// for each input of a fuzz target. Small objects are counted late, which makes the result uncertain by some 100 KiB.
func Allocated(f func()) uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	before := sample[0].Value.Uint64()
	f()
	metrics.Read(sample)
	return sample[0].Value.Uint64() - before
}
