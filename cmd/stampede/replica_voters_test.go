package main

import (
	"bytes"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
)

// The status says when one more failure stops the service: a voter is missing, or its disk hangs.
func TestOneMoreFailure(t *testing.T) {
	ids := []evs.ProcessorID{1, 2, 3}
	for _, c := range []struct {
		name   string
		change func(all []replica.Status) []replica.Status
		want   string
	}{
		{"all work", func(all []replica.Status) []replica.Status { return all }, "state    ready\n"},
		{"one is in memory", func(all []replica.Status) []replica.Status {
			all[0].Storage, all[1].Storage, all[2].Storage = "disk", "memory", "disk"
			return all
		}, "epoch    3\nstorage  disk at 1 3; memory at 2\n\n"},
		{"one has had callers", func(all []replica.Status) []replica.Status {
			all[1].AnswerP50, all[1].AnswerP99, all[1].AnswerP999 = 2e5, 3e6, 4e7
			all[1].AnswerWindow = 42 * time.Second
			return all
		}, "ready\n\nanswers at 2 in the last 42 s: p50 200µs, p99 3ms, p99.9 40ms\n"},
		{"one of release 0.20.0 has had callers", func(all []replica.Status) []replica.Status {
			all[1].AnswerP999 = 4e7
			return all
		}, "answers at 2 since its start: "},
		{"a switch is held back", func(all []replica.Status) []replica.Status {
			all[0].MaxVersion, all[0].HeldBackBy = 1, ids[2:]
			all[1].MaxVersion, all[1].HeldBackBy = 1, ids[2:]
			return all
		}, "at 1 2 3\nversion  0; version 1 is held back by 3\n\n"},
		{"after a switch", func(all []replica.Status) []replica.Status {
			for i := range all {
				all[i].Version, all[i].MaxVersion, all[i].SnapshotDue, all[i].WrongClocks = 1, 1, i == 0, ids[1:2]
				all[i].Revision = 2
			}
			return all
		}, "version  1; the earlier version is needed until there is a snapshot at 1\nclocks   more than a second off at 2\n\n"},
		{"the time is ahead", func(all []replica.Status) []replica.Status {
			all[1].MaxVersion, all[1].ClockProblem = 1, "the agreed time is 24h0m0s ahead"
			return all
		}, "\ntime     the agreed time is 24h0m0s ahead\n\n"},
		{"two apply their logs after a restart", func(all []replica.Status) []replica.Status {
			for i := range all {
				all[i].Committed, all[i].Applied, all[i].MaxVersion, all[i].Problem = 965, 1, 1, "has just started"
			}
			all[0].Committed, all[0].Applied, all[0].Version, all[0].Problem = 963, 963, 1, ""
			return all
		}, "ready, but one more failure stops the service\nepoch    3\nstorage  disk at 1 2 3\nversion  1\nrevision 0: sessions follow"},
		{"an earlier revision", func(all []replica.Status) []replica.Status {
			for i := range all {
				all[i].Version, all[i].MaxVersion, all[i].Revision = 1, 1, 1
			}
			return all
		}, "revision 1: sessions follow the rules of Stampede 0.4.0"},
		{"the fastest state machine hangs", func(all []replica.Status) []replica.Status {
			all[0].Applied = 9
			all[0].Problem = "has finished no command for a second"
			return all
		}, "state    ready"},
		{"an overload", func(all []replica.Status) []replica.Status { all[1].Overloaded = true; return all }, "state    ready; overloaded"},
		{"a dispute", func(all []replica.Status) []replica.Status { all[0].DiffersFrom = ids[1:2]; return all }, "differs from 2\n"},
		{"a long log", func(all []replica.Status) []replica.Status { all[0].Applied = 1234567; return all }, " 1234567 "},
		{"one is missing", func(all []replica.Status) []replica.Status { return all[:2] }, "one more failure stops the service\n"},
		{"a disk hangs", func(all []replica.Status) []replica.Status { all[2].DiskSeconds = 9; return all }, "waits for its disk: 9 s\n"},
		{"a state machine hangs", func(all []replica.Status) []replica.Status { all[2].MachineSeconds = 9; return all }, "state machine busy: 9 s\n"},
		{"the disk of a voter hangs", func(all []replica.Status) []replica.Status { all[2].DiskSeconds = 9; return all }, "one more failure stops the service\n"},
		{"the disks of most voters hang", func(all []replica.Status) []replica.Status {
			for i := range all {
				all[i].DiskSeconds, all[i].Problem = 9, "no majority"
			}
			return all
		}, "answers no commands: no majority\n"},
	} {
		var all []replica.Status
		for _, id := range ids {
			all = append(all, replica.Status{Processor: id, Voters: ids, Epoch: 3, Storage: "disk"})
		}
		var out bytes.Buffer
		r := &remote{out: &out}
		if err := r.writeService(newServiceStatus("kv", ids, c.change(all))); err != nil {
			t.Fatal(err)
		}
		wantParts(t, out.String(), c.want)
	}
}

func TestChangeVoters(t *testing.T) {
	voters := []evs.ProcessorID{1, 2, 3}
	for _, c := range []struct {
		add, remove []evs.ProcessorID
		want        string
	}{
		{[]evs.ProcessorID{4}, []evs.ProcessorID{2}, "1 3 4"},
		{[]evs.ProcessorID{3}, nil, "1 2 3"},
		{nil, []evs.ProcessorID{1, 2}, "3"},
	} {
		if got, err := changeVoters(voters, c.add, c.remove); err != nil || words(got) != c.want {
			t.Errorf("with %v and without %v: %v, %v", c.add, c.remove, got, err)
		}
	}
	if _, err := changeVoters(voters, nil, []evs.ProcessorID{9}); err == nil {
		t.Error("a processor that does not vote is removed")
	}
}
