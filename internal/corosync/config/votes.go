package config

import (
	"slices"
	"strconv"
	"time"
)

// readQuorum reads the section quorum. Without a provider, Quorum.Expected stays 0.
func (r *reader) readQuorum() {
	get := func(name string) *entry { return r.root.get("quorum." + name) }
	q := &r.Quorum
	q.Votes, q.Version = r.Self.Votes, r.root.get("totem.config_version").number(0)
	if provider := get("provider"); !provider.exists() {
		for _, s := range r.root.all("quorum") {
			if len(s.entries)+len(s.sections) > 0 {
				r.fail(&s.entry, "these settings need the line provider: corosync_votequorum")
			}
		}
		r.warn(provider, "there is none, so each part of a divided cluster may act: add quorum { provider: corosync_votequorum }")
		return
	}
	r.word("quorum.provider", "corosync_votequorum")
	for _, name := range []string{"last_man_standing", "allow_downscale", "expected_votes_tracking"} {
		if e := get(name); e.number(0) != 0 {
			r.fail(e, "Stampede does not have this: remove the line on all hosts, and use a quorum device, or corosync-quorumtool -e when hosts are gone")
		}
	}
	r.ignore(get("last_man_standing_window"), "last_man_standing is off")
	r.ignore(get("votes"), "the nodelist gives the votes, by quorum_votes")
	var ids []uint32
	var sum uint32
	for _, n := range r.Nodes {
		ids, sum = append(ids, n.ID), sum+n.Votes
	}
	twoNode := get("two_node")
	q.WaitForAll = get("wait_for_all").number(twoNode.number(0)) != 0
	if q.TwoNode = twoNode.number(0) != 0; q.TwoNode && len(ids) > 2 {
		q.TwoNode = false
		r.warn(twoNode, "one vote is not enough, because the nodelist has %d hosts", len(ids))
	}
	if node := get("auto_tie_breaker_node"); get("auto_tie_breaker").number(0) != 0 {
		r.readTieBreaker(node, ids)
	} else {
		r.ignore(node, "auto_tie_breaker is off")
	}
	r.readDevice()
	e := get("expected_votes")
	if q.Expected = r.votes(e, 0); q.Expected == 0 {
		q.Expected = sum + q.DeviceVotes
	}
	if q.Expected == 0 {
		r.fail(e, "no host has a vote: set quorum_votes")
	} else if q.Expected < sum+q.DeviceVotes {
		r.warn(e, "it is less than the %d votes in this file, so two parts of the cluster can be quorate", sum+q.DeviceVotes)
	}
}

func (r *reader) readTieBreaker(node *entry, ids []uint32) {
	q := &r.Quorum
	switch id, err := strconv.ParseUint(node.text, 10, 32); {
	case q.TwoNode:
		r.fail(r.root.get("quorum.two_node"), "it contradicts auto_tie_breaker: remove one of them")
	case node.text == "" || node.text == "lowest":
		q.TieBreaker = slices.Min(ids)
	case node.text == "highest":
		q.TieBreaker = slices.Max(ids)
	case err == nil && slices.Contains(ids, uint32(id)):
		q.TieBreaker = uint32(id)
	default:
		r.fail(node, "write lowest, highest, or one nodeid of the nodelist")
	}
}

// readDevice reads the section device. A program can register a device without it, which then has no votes.
func (r *reader) readDevice() {
	get := func(name string) *entry { return r.root.get("quorum.device." + name) }
	q, model, votes := &r.Quorum, get("model"), get("votes")
	q.DeviceTimeout = int64(get("timeout").number(10_000)) * int64(time.Millisecond)
	q.DeviceSyncTimeout = int64(get("sync_timeout").number(30_000)) * int64(time.Millisecond)
	switch unequal := slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Votes != 1 }); {
	case model.text == "":
		for _, s := range r.root.all("quorum.device") {
			r.warn(&s.entry, "it has no votes without a model")
		}
	case q.TwoNode || q.TieBreaker != 0:
		r.fail(model, "a quorum device contradicts two_node and auto_tie_breaker: remove them, or the device")
	case !votes.exists() && (unequal || r.root.get("quorum.expected_votes").exists()):
		r.fail(model, "with expected_votes or quorum_votes, the device needs a line with its votes")
	default:
		q.DeviceVotes = r.votes(votes, uint32(len(r.Nodes)-1))
	}
}
