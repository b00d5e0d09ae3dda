/* libquorum and libvotequorum on one host. */
#include "conform.h"

#include <fnmatch.h>

ROW(one, quorum_initializing)
{
	quorum_handle_t h;
	const void *context;
	int quorate = 7;
	quorum_model_v1_data_t data = {.model = QUORUM_MODEL_V1};
	RETURNS(quorum_model_initialize(&h, (quorum_model_t)2, (quorum_model_data_t *)&data, NULL, NULL), CS_ERR_INVALID_PARAM);
	OK(quorum_model_initialize(&h, QUORUM_MODEL_V1, (quorum_model_data_t *)&data, NULL, &data));
	OK(quorum_context_get(h, &context));
	CHECK(context == &data);
	OK(quorum_getquorate(h, &quorate));
	EQUAL(quorate, 1);
	EQUAL(quorum_dispatch(h, (cs_dispatch_flags_t)5), CS_ERR_INVALID_PARAM);
	OK(quorum_trackstop(h));
	OK(quorum_finalize(h));
}

ROW(one, quorum_present_state)
{
	struct trace v0, v1;
	int fd;
	open_quorum(&v0, QUORUM_MODEL_V0);
	OK(quorum_fd_get(v0.handle, &fd));
	OK(quorum_trackstart(v0.handle, CS_TRACK_CURRENT | CS_TRACK_CHANGES));
	EQUAL(quorum_dispatch(v0.handle, CS_DISPATCH_ONE), CS_OK);
	EQUAL(v0.written, 1);
	EXPECT(&v0, "quorate 1 [1]");
	EQUAL(poll_now(fd), 0);
	RETURNS(quorum_trackstart(v0.handle, CS_TRACK_CHANGES), CS_ERR_EXIST);
	EXPECT(&v0, "quorate 1 [1]");
	OK(quorum_trackstop(v0.handle));
	OK(quorum_trackstart(v0.handle, CS_TRACK_CHANGES_ONLY));
	EQUAL(quorum_dispatch(v0.handle, CS_DISPATCH_ONE_NONBLOCKING), CS_ERR_TRY_AGAIN);

	open_quorum(&v1, QUORUM_MODEL_V1);
	OK(quorum_fd_get(v1.handle, &fd));
	OK(quorum_trackstart(v1.handle, CS_TRACK_CURRENT));
	EXPECT(&v1, "ring 1 [1] -[] +[]");
	await_readable(fd);
	EXPECT(&v1, "quorate 1 ring 1 [1]");
	EQUAL(poll_now(fd), 0);
	EQUAL(v1.seq, v0.seq);
	OK(quorum_finalize(v0.handle));
	OK(quorum_finalize(v1.handle));
}

const char *vote_info(votequorum_handle_t h, unsigned nodeid)
{
	static char text[400];
	struct votequorum_info i;
	OK(votequorum_getinfo(h, nodeid, &i));
	snprintf(text, sizeof text, "node %u state %u votes %u expected %u, highest %u total %u quorum %u flags %u, device %u '%s'", i.node_id,
		 i.node_state, i.node_votes, i.node_expected_votes, i.highest_expected, i.total_votes, i.quorum, i.flags, i.qdevice_votes, i.qdevice_name);
	return text;
}

ROW(one, votequorum_present_state)
{
	struct trace t;
	open_votequorum(&t);
	TEXT(vote_info(t.handle, 0), "node 1 state 1 votes 1 expected 1, highest 1 total 1 quorum 1 flags 2, device 0 ''");
	RETURNS(votequorum_getinfo(t.handle, 9, &(struct votequorum_info){0}), CS_ERR_NOT_EXIST);
	RETURNS(votequorum_setvotes(t.handle, 9, 1), CS_ERR_NAME_NOT_FOUND);
	RETURNS(votequorum_qdevice_unregister(t.handle, "none"), CS_ERR_NOT_EXIST);
	EXPECT(&t, "ring 1 [1]");
	EXPECT(&t, "quorate 1 [1/1]");
	OK(votequorum_trackstop(t.handle));
	RETURNS(votequorum_trackstop(t.handle), CS_ERR_NOT_EXIST);
	OK(votequorum_finalize(t.handle));
}

/* await_votes waits for a change of votes, which takes effect when the daemon has delivered it to itself. want is a pattern. */
static void await_votes(votequorum_handle_t h, const char *want)
{
	char seen[400] = "";
	for (const char *now; fnmatch(want, now = vote_info(h, 0), 0) != 0; usleep(2000))
		if (strcmp(now, seen) != 0)
			fprintf(stderr, "got \"%s\", awaiting \"%s\"\n", strcpy(seen, now), want);
}

ROW(one, votequorum_changing_votes)
{
	struct trace t;
	open_votequorum(&t);
	OK(votequorum_setvotes(t.handle, 1, 3));
	await_votes(t.handle, "node 1 state 1 votes 3 expected ?, highest 3 total 3 quorum 2 flags 2, device 0 ''");
	OK(votequorum_setexpected(t.handle, 5));
	SKIP_TO(&t, "expected 5");
	await_votes(t.handle, "node 1 state 1 votes 3 expected 5, highest 5 total 3 quorum 3 flags 2, device 0 ''");
	RETURNS(votequorum_setexpected(t.handle, 7), CS_ERR_INVALID_PARAM); /* it would end the quorum */
	OK(votequorum_finalize(t.handle));
	step("stop 1");
	step("start 1");
	await_hosts(1);
}

/* The cluster has two hosts and a device with one vote, and only this host runs. */
ROW(device, votequorum_device)
{
	struct trace t, q;
	open_votequorum(&t);
	open_quorum(&q, QUORUM_MODEL_V0);
	OK(quorum_trackstart(q.handle, CS_TRACK_CHANGES));
	EXPECT(&q, "quorate 0 [1]");
	EXPECT(&t, "ring 1 [1]");
	votequorum_ring_id_t ring = {1, t.seq};
	RETURNS(votequorum_qdevice_poll(t.handle, "first", 1, ring), CS_ERR_NOT_EXIST);
	OK(votequorum_qdevice_register(t.handle, "first"));
	RETURNS(votequorum_qdevice_register(t.handle, "second"), CS_ERR_EXIST);
	RETURNS(votequorum_qdevice_poll(t.handle, "second", 1, ring), CS_ERR_INVALID_PARAM);
	RETURNS(votequorum_qdevice_poll(t.handle, "first", 1, (votequorum_ring_id_t){1, ring.seq - 1}), CS_ERR_MESSAGE_ERROR);
	await_votes(t.handle, "node 1 state 1 votes 1 * total 1 quorum 2 flags 64, device 1 'first'");
	OK(votequorum_qdevice_poll(t.handle, "first", 1, ring));
	EXPECT(&q, "quorate 1 [1]");
	await_votes(t.handle, "node 1 state 1 votes 1 * total 2 quorum 2 flags 450, device 1 'first'");
	OK(votequorum_qdevice_update(t.handle, "first", "second"));
	await_votes(t.handle, "* 'second'");
	OK(votequorum_qdevice_master_wins(t.handle, "second", 1));
	await_votes(t.handle, "node 1 state 1 votes 1 * total 2 quorum 2 flags 962, device 1 'second'");
	OK(votequorum_qdevice_master_wins(t.handle, "second", 0));
	OK(votequorum_qdevice_poll(t.handle, "second", 0, ring));
	EXPECT(&q, "quorate 0 [1]");
	OK(votequorum_qdevice_unregister(t.handle, "second"));
	OK(votequorum_finalize(t.handle));
	OK(quorum_finalize(q.handle));
}

/* With two_node, both hosts must have met before one is enough. */
ROW(two, quorum_of_two_nodes)
{
	struct trace q, v;
	open_quorum(&q, QUORUM_MODEL_V0);
	OK(quorum_trackstart(q.handle, CS_TRACK_CHANGES));
	SKIP_TO(&q, "quorate 1 [1 2]");
	open_votequorum(&v);
	TEXT(vote_info(v.handle, 0), "node %u state 1 votes 1 expected 2, highest 2 total 2 quorum 1 flags 7, device 0 ''", host);
	step("stop 2");
	if (host == 1)
		EXPECT(&q, "quorate 1 [1]");
	step("stop 1");
	votequorum_finalize(v.handle);
	quorum_finalize(q.handle);
	step("start 1");
	if (host == 1) {
		await_hosts(1);
		open_quorum(&q, QUORUM_MODEL_V0);
		OK(quorum_trackstart(q.handle, CS_TRACK_CHANGES));
		EXPECT(&q, "quorate 0 [1]");
	}
	step("start 2");
	if (host == 1) {
		SKIP_TO(&q, "quorate 1 [1 2]");
		OK(quorum_finalize(q.handle));
	}
}
