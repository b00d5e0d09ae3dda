package replica

import (
	"fmt"
	"io"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"stampede/evs"
	"stampede/internal/replication/batching"
	"stampede/internal/text/openmetrics"
	"stampede/perf"
)

// Stats are the present figures of a replica, for monitoring. Other than Status, they count from the start of the replica.
type Stats struct {
	Status
	Commands uint64 // commands that have got a result here: of Do, DoAs, NewClient and StopAll, and of outside clients
	Reads    uint64 // number of calls of Read that have called their function
	Errors   uint64 // calls of Do, Read and the like that have returned an error; commands of outside clients do not count
	Waiting  int    // number of commands and reads at this replica that wait for an answer
	// Connections is how many connections of Serve and Dial are open. Refused counts those that the replica has ended because of
	// their input, their Access, a lost session or position, a stall or a limit. Their commands count in Commands and AnswerTime.
	Connections int
	Refused     uint64
	// Writes counts the writes of the log to disk. Each has the commands of many callers, and ends with an fsync. WriteTime has
	// how long they took, in ns.
	Writes    uint64
	WriteTime evs.Distribution
	// AnswerTime has how long commands took from the call to the result, in ns. It includes those whose callers had given up by then.
	AnswerTime evs.Distribution
	// ApplyTime is the total time for applying entries of the log, which is mostly that in Apply and Step.
	ApplyTime time.Duration
	// Snapshots, Restores and Commits count the snapshots that were taken, those that were restored, and the calls of
	// Keeper.Commit. The times are their total durations. A snapshot lasts until it is on disk.
	Snapshots, Restores, Commits          uint64
	SnapshotTime, RestoreTime, CommitTime time.Duration
	// FailedChecks counts how often the database of a Verifier was found damaged.
	FailedChecks uint64
	// LogBytes is how much log was applied since the last snapshot began. A start with Restore applies that again.
	LogBytes int64
	// PlannedLogBytes is the highest LogBytes at which the next snapshot is due. A log far above it waits for a slow archive,
	// a slow snapshot or a transfer, and fills the disk.
	PlannedLogBytes int64
}

// machineTimes are the durations of the machine's work.
type machineTimes struct {
	applying                     atomic.Int64 // total time for applying entries, in ns
	snapshots, restores, commits timing
}

// timing counts operations, and adds up their durations.
type timing struct{ count, ns atomic.Int64 }

func (t *timing) record(began time.Time) {
	t.ns.Add(int64(time.Since(began)))
	t.count.Add(1)
}

func (t *timing) load() (uint64, time.Duration) {
	return uint64(t.count.Load()), time.Duration(t.ns.Load())
}

// ended counts calls that have returned.
type ended struct{ commands, reads, errors atomic.Uint64 }

// Stats returns the present figures. It takes some µs, and holds up the replica for them.
func (r *Replica) Stats() Stats {
	t, ended := r.disk.writeTimes(), &r.driver.callers.ended
	s := Stats{
		Status: r.Status(), Waiting: r.driver.pending(),
		Commands: ended.commands.Load(), Reads: ended.reads.Load(), Errors: ended.errors.Load(),
		Connections: int(r.server.connections.Load()), Refused: r.server.refused.Load(),
		Writes: t.Count(), WriteTime: distribution(t), AnswerTime: distribution(r.driver.answerTimes()),
	}
	times := &r.machine.times
	s.ApplyTime, s.LogBytes = time.Duration(times.applying.Load()), r.machine.logged.Load()
	s.PlannedLogBytes = r.machine.minLogBytes() * 3 / 2
	s.Snapshots, s.SnapshotTime = times.snapshots.load()
	s.Restores, s.RestoreTime = times.restores.load()
	s.Commits, s.CommitTime = times.commits.load()
	s.FailedChecks = r.machine.integrity.failures.Load()
	return s
}

func distribution(h *perf.Histogram) evs.Distribution {
	quantile := func(q float64) uint64 { return uint64(h.Quantile(q)) }
	return evs.Distribution{Sum: h.Sum(), Max: uint64(h.Max()), P50: quantile(0.5), P99: quantile(0.99), P999: quantile(0.999)}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// metrics are what WriteMetrics writes, other than the histograms. The names are stable: operators' queries contain them.
var metrics = []struct {
	name, help string
	value      func(*Stats) float64
}{
	{"stampede_replica_ready", "1 while the service answers commands at this replica, otherwise 0.",
		func(s *Stats) float64 { return oneIf(s.Problem == "") }},
	{"stampede_replica_overloaded", "1 while commands arrive at this replica faster than the state machine applies them, otherwise 0.",
		func(s *Stats) float64 { return oneIf(s.Overloaded) }},
	{"stampede_replica_voters", "Voters of the service. More than half of them must have each command on disk.",
		func(s *Stats) float64 { return float64(len(s.Voters)) }},
	{"stampede_replica_up_to_date_voters", "Voters that have everything on disk, other than the entries of the last seconds.",
		func(s *Stats) float64 { return float64(len(s.UpToDate)) }},
	{"stampede_replica_overridden", "1 while this replica is the only voter because of an override, otherwise 0.",
		func(s *Stats) float64 { return oneIf(s.Overridden) }},
	{"stampede_replica_differing_voters", "Voters with other results or another state, while no majority agrees.",
		func(s *Stats) float64 { return float64(len(s.DiffersFrom)) }},
	{"stampede_replica_other_histories", "Other histories with the name of this service that this replica hears.",
		func(s *Stats) float64 { return float64(len(s.OtherHistories)) }},
	{"stampede_replica_committed_entries_total", "Entries of the log that are on the disks of a majority. An entry has the commands of many callers.",
		func(s *Stats) float64 { return float64(s.Committed) }},
	{"stampede_replica_applied_entries_total", "Those of them that this replica has applied.",
		func(s *Stats) float64 { return float64(s.Applied) }},
	{"stampede_replica_commands_total", "Commands of callers at this replica that were answered.",
		func(s *Stats) float64 { return float64(s.Commands) }},
	{"stampede_replica_reads_total", "Reads of callers at this replica that were answered.",
		func(s *Stats) float64 { return float64(s.Reads) }},
	{"stampede_replica_errors_total", "Commands and reads of callers at this replica that ended with an error.",
		func(s *Stats) float64 { return float64(s.Errors) }},
	{"stampede_replica_waiting_calls", "Commands and reads of callers at this replica that wait for an answer.",
		func(s *Stats) float64 { return float64(s.Waiting) }},
	{"stampede_replica_connections", "Open connections of clients at this replica.",
		func(s *Stats) float64 { return float64(s.Connections) }},
	{"stampede_replica_refused_connections_total", "Connections of clients that this replica has ended because of their input, their access, a stall or a limit.",
		func(s *Stats) float64 { return float64(s.Refused) }},
	{"stampede_replica_unfinished_write_seconds", "How long the present write to disk has taken so far; 0 = nothing is being written.",
		func(s *Stats) float64 { return float64(s.DiskSeconds) }},
	{"stampede_replica_machine_busy_seconds", "How long the state machine has been busy with one entry, commit, snapshot or restore.",
		func(s *Stats) float64 { return float64(s.MachineSeconds) }},
	{"stampede_replica_wrong_clocks", "Voters whose clocks are more than a second from those of the majority.",
		func(s *Stats) float64 { return float64(len(s.WrongClocks)) }},
	{"stampede_replica_time_ahead_seconds", "How far the agreed time is ahead of a majority of the voters' clocks; 0 = at most a second.",
		func(s *Stats) float64 { return s.TimeAhead.Seconds() }},
	{"stampede_replica_apply_seconds_total", "Time for applying commands. At a rate near 1, the machine is the limit.",
		func(s *Stats) float64 { return s.ApplyTime.Seconds() }},
	{"stampede_replica_snapshots_total", "Snapshots that this replica has taken.",
		func(s *Stats) float64 { return float64(s.Snapshots) }},
	{"stampede_replica_snapshot_seconds_total", "Time from the beginning of each snapshot until it was on disk.",
		func(s *Stats) float64 { return s.SnapshotTime.Seconds() }},
	{"stampede_replica_restores_total", "Snapshots that this replica has restored, including the one at its start.",
		func(s *Stats) float64 { return float64(s.Restores) }},
	{"stampede_replica_restore_seconds_total", "Time for checking and restoring snapshots.",
		func(s *Stats) float64 { return s.RestoreTime.Seconds() }},
	{"stampede_replica_database_commits_total", "Transactions of a state machine that keeps its own state.",
		func(s *Stats) float64 { return float64(s.Commits) }},
	{"stampede_replica_database_commit_seconds_total", "Time for committing transactions, while commands wait.",
		func(s *Stats) float64 { return s.CommitTime.Seconds() }},
	{"stampede_replica_database_failed_checks_total", "Times that the database was found damaged.",
		func(s *Stats) float64 { return float64(s.FailedChecks) }},
	{"stampede_replica_log_bytes", "Log that was applied since the last snapshot began.",
		func(s *Stats) float64 { return float64(s.LogBytes) }},
	{"stampede_replica_planned_log_bytes", "Log at which the next snapshot is due at the latest.",
		func(s *Stats) float64 { return float64(s.PlannedLogBytes) }},
	{"stampede_replica_archive_blocked", "1 while the archive is full, fails or hangs, so that no snapshot can replace the log, otherwise 0.",
		func(s *Stats) float64 { return oneIf(s.ArchiveProblem != "") }},
}

// bucketBounds are the upper limits of the histograms' buckets, in seconds. Each is at most 1.5 times the one before,
// which limits the error of a percentile. Operators' queries name them, so none may be removed.
var bucketBounds = []float64{
	10e-6, 15e-6, 20e-6, 30e-6, 40e-6, 50e-6, 70e-6,
	100e-6, 150e-6, 200e-6, 300e-6, 400e-6, 500e-6, 700e-6,
	0.001, 0.0015, 0.002, 0.003, 0.004, 0.005, 0.007,
	0.01, 0.015, 0.02, 0.03, 0.04, 0.05, 0.07,
	0.1, 0.15, 0.2, 0.3, 0.4, 0.5, 0.7,
	1, 1.5, 2, 3, 4, 5, 7,
	10,
}

// histograms are the durations that WriteMetrics writes.
var histograms = []struct {
	name, help string
	times      func(*Replica) *perf.Histogram
}{
	{"stampede_replica_write_duration_seconds", "How long writes of the log to disk took, with their fsync.",
		func(r *Replica) *perf.Histogram { return r.disk.writeTimes() }},
	{"stampede_replica_answer_duration_seconds", "How long commands of callers at this replica took, from the call to the result.",
		func(r *Replica) *perf.Histogram { return r.driver.answerTimes() }},
}

// WriteMetrics writes the figures of all replicas of a program in the text format of Prometheus, with the labels service and processor. To
// serve them by HTTP:
//
//	http.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) { replica.WriteMetrics(w, r) })
func WriteMetrics(w io.Writer, replicas ...*Replica) error {
	var p openmetrics.Page
	all := make([]Stats, len(replicas))
	for i, r := range replicas {
		all[i] = r.Stats()
	}
	for _, m := range metrics {
		p.Family(m.name, m.help)
		for i := range all {
			p.Sample("", m.value(&all[i]), replicas[i].labels()...)
		}
	}
	p.Family("stampede_replica_other_history_entries", "Entries in the log of each other history with the name of this service.")
	for i, r := range replicas {
		for _, h := range all[i].OtherHistories {
			p.Sample("", float64(h.Last), r.labels("history", h.History, "hosts", labelOf(h.Processors), "voters", labelOf(h.Voters))...)
		}
	}
	p.Family("stampede_replica_awaited_voter", "1 for each absent voter that a majority waits for, because one of its logs may have lost its end.")
	for i, r := range replicas {
		for _, id := range all[i].Awaited {
			p.Sample("", 1, r.labels("voter", fmt.Sprint(id))...)
		}
	}
	p.Family("stampede_replica_command_wait_seconds_total", "Time for which commands have waited to leave this replica, by what held them back.")
	for _, r := range replicas {
		for reason := batching.None + 1; reason < batching.NumReasons; reason++ {
			p.Sample("", r.driver.waited(reason).Seconds(), r.labels("reason", reason.String())...)
		}
	}
	for _, h := range histograms {
		p.Histogram(h.name, h.help)
		for _, r := range replicas {
			times := h.times(r)
			for _, b := range bucketBounds {
				p.Sample("_bucket", float64(times.AtMost(int64(math.Round(b*1e9)))), r.labels("le", fmt.Sprint(b))...)
			}
			p.Sample("_bucket", float64(times.Count()), r.labels("le", "+Inf")...)
			p.Sample("_sum", float64(times.Sum())/1e9, r.labels()...)
			p.Sample("_count", float64(times.Count()), r.labels()...)
		}
	}
	_, err := w.Write(p.Text())
	return err
}

// labels returns the names and values of the labels that all metrics have, and more.
func (r *Replica) labels(more ...string) []string {
	return append([]string{"service", r.name, "processor", fmt.Sprint(r.self)}, more...)
}

// labelOf returns IDs as the value of a label, with spaces between them.
func labelOf(ids []evs.ProcessorID) string { return strings.Trim(fmt.Sprint(ids), "[]") }
