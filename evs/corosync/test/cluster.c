/* Three hosts, which all run these rows at the same time. The rows build on each other. */
#include "conform.h"

static struct trace members; /* in the group "all", with ring ids */
static struct trace rings;   /* in no group */
static struct trace v0, v1, votes;

static void open_all(void)
{
	open_cpg(&members, WITH_RINGS);
	open_cpg(&rings, WITH_RINGS);
	open_quorum(&v0, QUORUM_MODEL_V0);
	open_quorum(&v1, QUORUM_MODEL_V1);
	OK(quorum_trackstart(v0.handle, CS_TRACK_CHANGES_ONLY));
	OK(quorum_trackstart(v1.handle, CS_TRACK_CHANGES_ONLY));
	open_votequorum(&votes);
}

static void close_all(cs_error_t want)
{
	EQUAL(cpg_finalize(members.handle), want);
	EQUAL(cpg_finalize(rings.handle), want);
	OK(quorum_finalize(v0.handle));
	OK(quorum_finalize(v1.handle));
	OK(votequorum_finalize(votes.handle));
}

/* expect_ring checks that all handles report a change of hosts, with the same new ring id. */
static void expect_ring(const char *hosts, const char *left, const char *joined)
{
	static uint64_t last_seq;
	int quorate = strlen(hosts) > 1, got;
	EXPECT(&members, "ring %c [%s]", hosts[0], hosts);
	EXPECT(&rings, "ring %c [%s]", hosts[0], hosts);
	EXPECT(&v0, "quorate %d [%s]", quorate, hosts);
	EXPECT(&v1, "ring %c [%s] -[%s] +[%s]", hosts[0], hosts, left, joined);
	EXPECT(&v1, "quorate %d ring %c [%s]", quorate, hosts[0], hosts);
	char line[32];
	sprintf(line, "ring %c [%s]", hosts[0], hosts);
	SKIP_TO(&votes, line);
	CHECK(members.seq > last_seq);
	last_seq = members.seq;
	CHECK(rings.seq == last_seq && v0.seq == last_seq && v1.seq == last_seq && votes.seq == last_seq);
	OK(quorum_getquorate(v0.handle, &got));
	EQUAL(got, quorate);
}

/* agree checks that a number is the same on all hosts. */
static void agree(uint64_t number)
{
	char action[64];
	sprintf(action, "compare %llu", (unsigned long long)number);
	step(action);
}

ROW(three, meeting)
{
	corosync_cfg_handle_t h;
	struct corosync_cfg_node_status_v1 status;
	unsigned other = host % 3 + 1;
	await_hosts(3);
	open_all();
	TEXT(vote_info(votes.handle, 0), "node %u state 1 votes 1 expected 3, highest 3 total 3 quorum 2 flags 2, device 0 ''", host);
	TEXT(vote_info(votes.handle, other), "node %u state 1 votes 1 expected 3, highest 3 total 3 quorum 2 flags 2, device 0 ''", other);
	OK(corosync_cfg_initialize(&h, NULL));
	expect_address(h, 0, host);
	expect_address(h, other, other);
	OK(corosync_cfg_node_status_get(h, other, CFG_NODE_STATUS_V1, &status));
	CHECK(status.version == CFG_NODE_STATUS_V1 && status.nodeid == other && status.reachable);
	CHECK(status.link_status[0].enabled && status.link_status[0].connected && !status.link_status[1].enabled);
	TEXT(status.link_status[0].src_ipaddr, "10.77.0.%u", host);
	TEXT(status.link_status[0].dst_ipaddr, "10.77.0.%u", other);
	OK(corosync_cfg_finalize(h));
}

static void stay_in_all(void)
{
	struct trace t;
	open_cpg(&t, 0);
	OK(cpg_join(t.handle, group("all")));
	trace_next(&t);
	await_parent();
}

static pid_t child; /* a second member on host 3 */

ROW(three, joining)
{
	static const char *const lists[] = {"", "3", "2 3", "1 2 3"};
	for (unsigned turn = 3; turn > 0; turn--) {
		if (host == turn)
			OK(cpg_join(members.handle, group("all")));
		if (host >= turn)
			EXPECT(&members, "all(3) [%s] -[] +[%u/join]", lists[4 - turn], turn);
		step("");
	}
	if (host == 3)
		child = spawn(stay_in_all);
	EXPECT(&members, "all(3) [1 2 3 3c] -[] +[3c/join]");
	agree(members.child_pid);
	struct cpg_address list[CPG_MEMBERS_MAX];
	int cnt;
	OK(cpg_membership_get(rings.handle, group("all"), list, &cnt));
	EQUAL(cnt, 4);
	step("");
}

/* The child does not read meanwhile, and holds up nobody. */
ROW(three, one_order)
{
	enum { EACH = 300, LONG = 1100000 };
	unsigned next[4] = {0}, sender, number;
	uint64_t hash = 0;
	for (unsigned i = 0; i < EACH; i++) {
		char text[16];
		sprintf(text, "%u", i);
		send_text(members.handle, text);
	}
	for (unsigned i = 0; i < 3 * EACH; i++) {
		CHECK(sscanf(trace_next(&members), "%u says %u", &sender, &number) == 2 && sender <= 3);
		EQUAL(number, next[sender]++);
		hash = hash * 31 + sender;
	}
	agree(hash);
	uint8_t *message = pattern(LONG);
	if (host == 2)
		OK(send_bytes(members.handle, message, LONG));
	free(message);
	EXPECT(&members, "2 says %d bytes", LONG);
	step("");
}

ROW(three, keys_are_local)
{
	cmap_handle_t h;
	uint32_t value;
	OK(cmap_initialize(&h));
	OK(cmap_set_uint32(h, "test.host", host));
	step("");
	OK(cmap_get_uint32(h, "test.host", &value));
	EQUAL(value, host);
	OK(cmap_get_uint32(h, "nodelist.local_node_pos", &value));
	EQUAL(value, host - 1);
	OK(cmap_finalize(h));
}

ROW(three, reloading)
{
	struct trace t;
	cmap_track_handle_t track;
	corosync_cfg_handle_t h;
	open_cmap(&t);
	OK(cmap_track_add(t.handle, "totem.config_version", CMAP_TRACK_MODIFY, trace_key, &t, &track));
	step("version 8");
	OK(corosync_cfg_initialize(&h, NULL));
	if (host == 2)
		OK(corosync_cfg_reload_config(h));
	EXPECT(&t, "modify totem.config_version: 7 to 8");
	OK(corosync_cfg_finalize(h));
	OK(cmap_finalize(t.handle));
	step("");
}

ROW(three, partition)
{
	step("cut 3");
	if (host == 3) {
		send_text(members.handle, "alone"); /* its place is before or after the change */
		const char *first = trace_next(&members);
		bool early = strcmp(first, "3 says alone") == 0;
		TEXT(early ? trace_next(&members) : first, "all(3) [3 3c] -[1/nodedown 2/nodedown] +[]");
		expect_ring("3", "1 2", "");
		if (!early)
			EXPECT(&members, "3 says alone");
		SKIP_TO(&votes, "quorate 0 [1/2 2/2 3/1]");
	} else {
		EXPECT(&members, "all(3) [1 2] -[3/nodedown 3c/nodedown] +[]");
		expect_ring("1 2", "3", "");
		SKIP_TO(&votes, "quorate 1 [1/1 2/1 3/2]");
		TEXT(vote_info(votes.handle, 3), "node 3 state 2 votes 1 expected 3, highest 3 total 2 quorum 2 flags 2, device 0 ''");
	}
	step("heal");
	if (host == 3) {
		EXPECT(&members, "all(3) [1 2 3 3c] -[] +[1/nodeup 2/nodeup]");
		send_text(members.handle, "back");
	} else {
		EXPECT(&members, "all(3) [1 2 3 3c] -[] +[3/nodeup 3c/nodeup]");
	}
	expect_ring("1 2 3", "", host == 3 ? "1 2" : "3");
	EXPECT(&members, "3 says back");
	agree(members.seq);
}

static void expect_return(void) { expect_ring("1 2 3", "", "3"); }

/* restart starts host 3 again, whose main process then joins. The other hosts call expect meanwhile. */
static void restart(void (*expect)(void))
{
	if (host == 3) {
		EQUAL(cpg_dispatch(members.handle, CS_DISPATCH_BLOCKING), CS_ERR_LIBRARY);
		close_all(CS_ERR_LIBRARY);
	}
	step("start 3");
	if (host == 3) {
		await_hosts(3);
		open_all();
	} else {
		expect();
	}
	step("");
	if (host == 3)
		OK(cpg_join(members.handle, group("all")));
	EXPECT(&members, "all(3) [1 2 3] -[] +[3/join]");
	step("");
}

ROW(three, orderly_stop)
{
	step("stop 3");
	if (host != 3) {
		const char *line = trace_next(&members);
		bool child_first = strstr(line, "3c/") != NULL;
		TEXT(line, child_first ? "all(3) [1 2 3] -[3c/procdown] +[]" : "all(3) [1 2 3c] -[3/procdown] +[]");
		EXPECT(&members, "all(3) [1 2] -[%s/procdown] +[]", child_first ? "3" : "3c");
		expect_ring("1 2", "3", "");
	} else {
		kill_child(child);
	}
	restart(expect_return);
}

ROW(three, crash)
{
	int fd;
	if (host == 3)
		send_text(members.handle, "last words");
	OK(cpg_fd_get(members.handle, &fd));
	await_readable(fd);
	step("kill 3");
	if (host != 3) {
		EXPECT(&members, "3 says last words");
		EXPECT(&members, "all(3) [1 2] -[3/nodedown] +[]");
		expect_ring("1 2", "3", "");
	}
	restart(expect_return);
}

/* Whether the loss and the return are one change or two depends on timing. Both must be reported. */
static void expect_loss_and_return(void)
{
	EXPECT(&members, "all(3) [1 2] -[3/nodedown] +[]");
	if (strcmp(trace_peek(&v1), "ring 1 [1 2] -[3] +[]") == 0) {
		expect_ring("1 2", "3", "");
		expect_return();
	} else {
		expect_ring("1 2 3", "3", "3");
	}
}

ROW(three, quick_restart)
{
	step("kill 3");
	restart(expect_loss_and_return);
}

ROW(three, killed_by_another_host)
{
	corosync_cfg_handle_t h;
	if (host == 1) {
		OK(corosync_cfg_initialize(&h, NULL));
		OK(corosync_cfg_kill_node(h, 3, "for a test"));
		OK(corosync_cfg_finalize(h));
	}
	step("await 3");
	if (host != 3) {
		EXPECT(&members, "all(3) [1 2] -[3/nodedown] +[]");
		expect_ring("1 2", "3", "");
	}
	close_all(host == 3 ? CS_ERR_LIBRARY : CS_OK);
}
