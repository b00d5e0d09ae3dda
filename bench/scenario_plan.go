package bench

import (
	"cmp"

	"stampede/bench/internal/worker"
	"stampede/evs"
)

// compile returns all that the workers know of a valid scenario.
func (s *Scenario) compile() worker.Plan {
	return worker.Plan{Workload: s.compileWorkload(), Site: s.compileSite(), Fault: s.compileFault()}
}

func (s *Scenario) compileWorkload() worker.Workload {
	w := worker.Workload{
		Subject: s.engine().subject, Engine: s.Engine,
		Senders: s.Senders, Clients: s.clients(), Size: s.Size, Rate: s.Rate,
		Filler: fillers.of(s.Data), Guarantee: guarantees.of(s.Guarantee),
		InParts: s.InParts, ZeroCopy: s.ZeroCopy, Echo: s.Echo, Probed: s.probed(), Idle: s.idle(),
		Stream: s.Stream, Gateway: s.hasGateway(), InFlight: s.InFlight, Queries: s.Queries, StateMB: s.Join + s.State,
	}
	switch s.via() {
	case viaServe:
		w.Delivery = worker.ByServe
	case viaPoll, viaDaemonPoll:
		w.Delivery = worker.ByPoll
	}
	switch s.Follower {
	case followerReads:
		w.Follower = worker.ReadingFollower
	case followerHangs:
		w.Follower = worker.HangingFollower
	}
	return w
}

func (s *Scenario) compileSite() worker.Site {
	cpus, _ := s.cpus()
	site := worker.Site{
		Hosts: s.Hosts, OwnMachine: s.Machines > 0, Spins: s.spins(), CPUs: cpus,
		Compress: codecs.of(s.Compress), MTU: s.MTU, FailureTimeout: cmp.Or(s.Detect, worker.PatientTimeout),
		Protocol: evs.Protocol{KeepWarm: s.KeepWarm}, CrashNotice: s.CrashNotice,
		Socket: evs.Socket{
			Kind: sockets.of(s.Socket), GSO: switches.of(s.GSO), GRO: switches.of(s.GRO),
			ReceiveBatch: s.Batch, ReceiveBufferBytes: s.Buffer, Wait: waits.of(s.Wait), BusyPoll: s.BusyPoll,
		},
	}
	if !checks.of(s.Check) {
		site.Protocol.Checksum = evs.SwitchOff
	}
	if s.Kill != none || s.Pause > 0 || s.varies("kill", "pause") {
		site.FailureTimeout = s.failureTimeout()
		site.Protocol.MoveSequencer = evs.SwitchOff // the host that fails is chosen before the run
	}
	return site
}

func (s *Scenario) compileFault() worker.Fault {
	return worker.Fault{
		Killed: s.killed(), Paused: s.paused(), MeasuresGap: s.measuresGap(),
		Joins: s.Join > 0, Backup: s.During == duringBackup, Upgrade: s.During == duringVersion,
		LossPercent: s.Loss, LossSeed: s.Seed,
	}
}
