package bench

import (
	"cmp"
	"time"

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
		Senders: s.Senders, Clients: s.clients(), Groups: s.groups(), Goroutines: s.Goroutines, Size: s.Size, Rate: s.Rate,
		Mix: s.mix(), OneHandle: s.OneHandle, Filler: fillers.of(s.Data), Guarantee: guarantees.of(s.Guarantee),
		InParts: s.InParts, ZeroCopy: s.ZeroCopy, Echo: s.Echo, Probed: s.probed(), Idle: s.idle(),
		Stream: s.Stream, Gateway: s.hasGateway(), InFlight: s.InFlight, Queries: s.Queries, StateMB: s.Join + s.State,
		ReadPercent: s.Reads, CallTimeout: s.CallTimeout, OpenLoop: s.openLoop(),
	}
	if s.pacesGateway() {
		w.InFlight = 0
	}
	switch s.via() {
	case viaServe:
		w.Delivery = worker.ByServe
	case viaEvents:
		w.Delivery = worker.ByEvents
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
	if !s.compresses() {
		site.Compress = evs.CompressNone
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

// On a busy machine, a short run could end before its hosts have sent enough to check. So it goes on until they have.
const (
	enoughBytes  = 1 << 20 // bytes that all senders of a flood must send together
	smallMessage = 64      // a shorter message counts as this many bytes toward enoughBytes
	fewMessages  = 256     // a paced sender with at most this many messages may finish up to worker.MaxDrain late
)

// schedule returns the times of a run that begins at start. Late senders may catch up for grace after its end.
func (s *Scenario) schedule(start int64, grace time.Duration) worker.Schedule {
	length := s.Warmup + s.Duration
	t := worker.Schedule{Start: start, Warm: start + int64(s.Warmup), End: start + int64(length), Grace: int64(grace)}
	if s.disturbed() { // the messages that wait for the recovery belong to the figures
		t.Grace += int64(s.recoveryTime())
	}
	enough := enoughBytes / max(s.Size, smallMessage) / s.Senders
	if s.Rate == 0 {
		t.Enough = uint64(enough / s.clients())
		return t
	}
	t.Interval = 1e9 / s.Rate * float64(s.clients())
	if s.Rate*length.Seconds() <= float64(min(enough, fewMessages)) {
		t.Grace = int64(worker.MaxDrain)
	}
	return t
}
