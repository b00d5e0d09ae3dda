package replication

import "testing"

// BenchmarkCommands measures what the protocol costs per command of 64 bytes, at one of three replicas that
// keep all in memory. The group delivers at once; each batch has 100 commands.
func BenchmarkCommands(b *testing.B) {
	ids := []uint32{1, 2, 3}
	var cores []*Core
	for _, id := range ids {
		cores = append(cores, New(0, Config{Self: id, Life: uint64(id), Founders: ids, Memory: true}))
	}
	deliver := func(o *Output, from uint32) {
		for _, m := range o.Messages {
			message := append(append([]byte{}, m.Head...), m.Body...)
			for _, c := range cores {
				if m.To == 0 || m.To == c.Self {
					c.Deliver(1, from, m.Guarantee == Agreed, message)
				}
			}
		}
	}
	var outputs [3]Output
	applied := uint64(0)
	turn := func() {
		for i, c := range cores {
			c.Take(&outputs[i])
			if n := len(outputs[i].Committed); n > 0 {
				last := outputs[i].First + uint64(n) - 1
				c.Applied(1, last, Digest{Index: max(1, last-last%DigestEntries)})
				if applied = last; last%1000 == 0 {
					c.Compact(SnapshotInfo{Index: last, Epoch: c.exchange.number, Voters: ids}, last)
				}
			}
		}
		for i := range cores {
			deliver(&outputs[i], ids[i])
		}
	}
	for _, c := range cores {
		c.Transitional()
		c.Regular(1, ConfigID{Epoch: 1}, ids)
	}
	for range 10 {
		turn()
	}
	if !cores[0].Ready() {
		b.Fatal(cores[0].Status())
	}
	command := make([]byte, 64)
	b.ReportAllocs()
	for range b.N/100 + 1 {
		batch := make(Batch, 0, 100*70)
		for range 100 {
			batch = batch.Append(command)
		}
		cores[0].Submit(1, batch)
		turn()
	}
	turn()
	turn()
	if applied < uint64(b.N/100) {
		b.Fatalf("%d entries are committed", applied)
	}
}
