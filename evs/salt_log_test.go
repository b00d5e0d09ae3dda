package evs

import (
	"testing"

	"stampede/wire"
)

func TestSaltLogKeepsTheLastConfigurations(t *testing.T) {
	p, salts := new(Processor), make([]wire.Salt, 1)
	const extra = 10
	for epoch := range uint64(loggedConfigurations + extra) {
		salts[0].Member = wire.ProcessorID(epoch)
		p.salts.add(wire.ConfigID{Epoch: epoch}, salts)
	}
	log := processorInternals{p}.Salts()
	if len(log) != loggedConfigurations {
		t.Fatalf("%d configurations", len(log))
	}
	for i, c := range log {
		if c.ID.Epoch != uint64(i+extra) || c.Salts[0].Member != wire.ProcessorID(i+extra) {
			t.Fatalf("entry %d is %+v", i, c)
		}
	}
}
