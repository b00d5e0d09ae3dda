/* libcpg on one host. */
#include "conform.h"

#include <sched.h>
#include <sys/time.h>

enum { ATOMIC_BYTES = 1047552 };

ROW(one, cpg_initializing)
{
	cpg_handle_t h;
	void *context = &h;
	OK(cpg_initialize(&h, NULL));
	OK(cpg_context_get(h, &context));
	CHECK(context == NULL);
	OK(cpg_finalize(h));
	OK(cpg_model_initialize(&h, CPG_MODEL_V1, NULL, &h));
	OK(cpg_context_get(h, &context));
	CHECK(context == &h);
	OK(cpg_context_set(h, &context));
	OK(cpg_context_get(h, &context));
	CHECK(context == &context);
	OK(cpg_finalize(h));
	cpg_model_v1_data_t data = {.model = CPG_MODEL_V1};
	RETURNS(cpg_model_initialize(&h, (cpg_model_t)2, (cpg_model_data_t *)&data, NULL), CS_ERR_INVALID_PARAM);
	data.flags = 2;
	RETURNS(cpg_model_initialize(&h, CPG_MODEL_V1, (cpg_model_data_t *)&data, NULL), CS_ERR_INVALID_PARAM);
}

ROW(one, cpg_constants)
{
	cpg_handle_t h;
	unsigned nodeid;
	uint32_t bytes;
	cpg_flow_control_state_t state = CPG_FLOW_CONTROL_ENABLED;
	OK(cpg_initialize(&h, NULL));
	OK(cpg_local_get(h, &nodeid));
	EQUAL(nodeid, host);
	OK(cpg_max_atomic_msgsize_get(h, &bytes));
	EQUAL(bytes, ATOMIC_BYTES);
	OK(cpg_flow_control_state_get(h, &state));
	EQUAL(state, CPG_FLOW_CONTROL_DISABLED);
	OK(cpg_finalize(h));
}

ROW(one, cpg_joining_twice)
{
	struct trace a, b;
	join_alone(&a, "twice");
	RETURNS(cpg_join(a.handle, group("twice")), CS_ERR_EXIST);
	RETURNS(cpg_join(a.handle, group("another")), CS_ERR_EXIST);
	open_cpg(&b, 0);
	RETURNS(cpg_join(b.handle, group("twice")), CS_ERR_EXIST);
	RETURNS(cpg_leave(b.handle, group("never")), CS_ERR_NOT_EXIST);
	OK(cpg_leave(a.handle, group("twice")));
	EXPECT(&a, "twice(5) [] -[1/leave] +[]");
	OK(cpg_finalize(a.handle));
	OK(cpg_join(b.handle, group("twice")));
	EXPECT(&b, "twice(5) [1] -[] +[1/join]");
	OK(cpg_finalize(b.handle));
}

ROW(one, cpg_names)
{
	struct trace plain, zero, longest, empty;
	join_alone(&plain, "name");
	open_cpg(&zero, 0);
	struct cpg_name name = {4, "name and more"};
	RETURNS(cpg_join(zero.handle, &name), CS_ERR_EXIST);
	name = (struct cpg_name){5, "name"};
	OK(cpg_join(zero.handle, &name));
	EXPECT(&zero, "name(5) [1] -[] +[1/join]");

	open_cpg(&longest, 0);
	memset(name.value, 'x', sizeof name.value);
	name.length = 129;
	RETURNS(cpg_join(longest.handle, &name), CS_ERR_NAME_TOO_LONG);
	name.length = 128;
	OK(cpg_join(longest.handle, &name));
	EXPECT(&longest, "xxxxxxxxxxxxxxxxxxxx(128) [1] -[] +[1/join]");
	join_alone(&empty, "");

	struct trace *all[] = {&plain, &zero, &longest, &empty};
	for (size_t i = 0; i < COUNT(all); i++)
		send_text(all[i]->handle, &"abcd"[i]);
	for (size_t i = 0; i < COUNT(all); i++)
		EXPECT(all[i], "1 says %s", &"abcd"[i]);
	OK(cpg_leave(empty.handle, group("")));
	EXPECT(&empty, "(0) [] -[1/leave] +[]");
	for (size_t i = 0; i < COUNT(all); i++)
		OK(cpg_finalize(all[i]->handle));
}

static enum { LEAVES, FINALIZES, EXITS, IS_KILLED } ending;

static void visit(void)
{
	struct trace t;
	open_cpg(&t, 0);
	OK(cpg_join(t.handle, group("visit")));
	send_text(t.handle, "before the callback");
	EXPECT(&t, "visit(5) [1 1c] -[] +[1c/join]");
	EQUAL(t.child_pid, getpid());
	EXPECT(&t, "1c says before the callback");
	await_parent();
	if (ending == LEAVES) {
		OK(cpg_leave(t.handle, group("visit")));
		EXPECT(&t, "visit(5) [1] -[1c/leave] +[]");
	}
	if (ending != EXITS)
		OK(cpg_finalize(t.handle));
}

ROW(one, cpg_changes)
{
	struct trace t;
	join_alone(&t, "visit");
	for (ending = LEAVES; ending <= IS_KILLED; ending++) {
		pid_t child = spawn(visit);
		EXPECT(&t, "visit(5) [1 1c] -[] +[1c/join]");
		EXPECT(&t, "1c says before the callback");
		EQUAL(t.child_pid, child);
		(ending == IS_KILLED ? kill_child : resume)(child);
		EXPECT(&t, "visit(5) [1] -[1c/%s] +[]", ending == LEAVES ? "leave" : "procdown");
	}
	OK(cpg_finalize(t.handle));
}

static void speak_as_pid_1(void)
{
	struct trace t;
	EQUAL(getpid(), 1);
	join_alone(&t, "container");
	EQUAL(t.child_pid, 1);
	t.child_pid = 0;
	send_text(t.handle, "hello");
	EXPECT(&t, "1c says hello");
	EQUAL(t.child_pid, 1);
	OK(cpg_finalize(t.handle));
}

static void start_container(void)
{
	EQUAL(unshare(CLONE_NEWPID), 0);
	resume(spawn(speak_as_pid_1));
}

ROW(one, cpg_pid_in_container) { resume(spawn(start_container)); }

static void stay_in_list_a(void)
{
	struct trace t;
	open_cpg(&t, 0);
	OK(cpg_join(t.handle, group("list a")));
	trace_next(&t);
	await_parent();
}

/* iterate returns the entries of the groups "list a" and "list b", as their last letter and "-" for no process. */
static const char *iterate(cpg_iteration_handle_t it)
{
	static char seen[16];
	struct cpg_iteration_description_t d;
	cs_error_t err;
	char *to = seen;
	while ((err = cpg_iteration_next(it, &d)) == CS_OK) {
		if (d.group.length != 6 || memcmp(d.group.value, "list ", 5) != 0)
			continue;
		CHECK(to < seen + 10 && d.nodeid == (d.pid != 0 ? host : 0));
		*to++ = d.group.value[5];
		if (d.pid == 0)
			*to++ = '-';
	}
	*to = 0;
	EQUAL(err, CS_ERR_NO_SECTIONS);
	OK(cpg_iteration_finalize(it));
	EQUAL(cpg_iteration_next(it, &d), CS_ERR_BAD_HANDLE);
	EQUAL(cpg_iteration_finalize(it), CS_ERR_BAD_HANDLE);
	return seen;
}

ROW(one, cpg_listing)
{
	struct trace a, b;
	cpg_handle_t h;
	join_alone(&a, "list a");
	join_alone(&b, "list b");
	pid_t child = spawn(stay_in_list_a);
	OK(cpg_initialize(&h, NULL));

	struct cpg_address members[CPG_MEMBERS_MAX];
	int cnt = 0;
	memset(members, 0xff, sizeof members);
	OK(cpg_membership_get(h, group("list a"), members, &cnt));
	EQUAL(cnt, 2);
	CHECK(members[0].nodeid == 1 && members[1].nodeid == 1 && members[0].pid + members[1].pid == (uint32_t)(getpid() + child));
	CHECK(members[0].reason == 0 && members[1].reason == 0);
	OK(cpg_membership_get(h, group("nobody"), members, &cnt));
	EQUAL(cnt, 0);
	RETURNS(cpg_membership_get(h, group("list a"), NULL, &cnt), CS_ERR_INVALID_PARAM);
	RETURNS(cpg_membership_get(h, group("list a"), members, NULL), CS_ERR_INVALID_PARAM);

	cpg_iteration_handle_t all, names, one;
	RETURNS(cpg_iteration_initialize(h, CPG_ITERATION_ONE_GROUP, NULL, &one), CS_ERR_INVALID_PARAM);
	RETURNS(cpg_iteration_initialize(h, CPG_ITERATION_ALL, group("list a"), &all), CS_ERR_INVALID_PARAM);
	RETURNS(cpg_iteration_initialize(h, (cpg_iteration_type_t)4, NULL, &all), CS_ERR_INVALID_PARAM);
	OK(cpg_iteration_initialize(h, CPG_ITERATION_ALL, NULL, &all));
	OK(cpg_iteration_initialize(h, CPG_ITERATION_NAME_ONLY, NULL, &names));
	OK(cpg_iteration_initialize(h, CPG_ITERATION_ONE_GROUP, group("list a"), &one));
	kill_child(child); /* iterations keep the state of their start */
	SKIP_TO(&a, "list a(6) [1] -[1c/procdown] +[]");
	const char *seen = iterate(all);
	TEXT(seen, seen[0] == 'a' ? "aab" : "baa");
	seen = iterate(names);
	TEXT(seen, seen[0] == 'a' ? "a-b-" : "b-a-");
	TEXT(iterate(one), "aa");

	OK(cpg_iteration_initialize(h, CPG_ITERATION_ALL, NULL, &all));
	OK(cpg_finalize(h));
	EQUAL(cpg_iteration_finalize(all), CS_ERR_BAD_HANDLE);
	OK(cpg_finalize(a.handle));
	OK(cpg_finalize(b.handle));
}

ROW(one, cpg_initial_ring)
{
	struct trace t, q, quiet;
	join_alone(&quiet, "quiet"); /* follows the changes of earlier rows: Corosync sends the ring at the next change of any group */
	open_cpg(&t, CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF);
	OK(cpg_join(t.handle, group("ring")));
	EXPECT(&t, "ring(4) [1] -[] +[1/join]");
	EXPECT(&t, "ring 1 [1]");
	send_text(t.handle, "once");
	EXPECT(&t, "1 says once");
	open_quorum(&q, QUORUM_MODEL_V0);
	OK(quorum_trackstart(q.handle, CS_TRACK_CURRENT));
	trace_next(&q);
	CHECK(t.seq > 0 && t.seq == q.seq);
	OK(quorum_finalize(q.handle));
	OK(cpg_finalize(quiet.handle));
	OK(cpg_finalize(t.handle));

	open_cpg(&t, WITH_RINGS);
	OK(cpg_join(t.handle, group("no ring")));
	send_text(t.handle, "no flag");
	EXPECT(&t, "no ring(7) [1] -[] +[1/join]");
	EXPECT(&t, "1 says no flag");
	OK(cpg_finalize(t.handle));
}

ROW(one, cpg_sending_without_group)
{
	struct trace t;
	open_cpg(&t, 0);
	send_text(t.handle, "dropped");
	OK(cpg_join(t.handle, group("late")));
	send_text(t.handle, "delivered");
	EXPECT(&t, "late(4) [1] -[] +[1/join]");
	EXPECT(&t, "1 says delivered");
	OK(cpg_leave(t.handle, group("late")));
	EXPECT(&t, "late(4) [] -[1/leave] +[]");
	send_text(t.handle, "dropped");
	OK(cpg_finalize(t.handle));
}

ROW(one, cpg_pieces)
{
	struct trace t;
	join_alone(&t, "pieces");
	OK(cpg_mcast_joined(t.handle, CPG_TYPE_AGREED, NULL, 0));
	OK(send_bytes(t.handle, "", 0));
	EXPECT(&t, "1 says 0 bytes");
	EXPECT(&t, "1 says 0 bytes");
	for (size_t each = 3; each < 50000; each *= 101) { /* at last longer than one part */
		struct iovec pieces[63];
		uint8_t *message = pattern(63 * each);
		for (size_t i = 0; i < 63; i++)
			pieces[i] = (struct iovec){message + i * each, each};
		OK(cpg_mcast_joined(t.handle, CPG_TYPE_AGREED, pieces, 63));
		memset(message, 0xff, 63 * each);
		free(message);
		EXPECT(&t, "1 says %zu bytes", 63 * each);
	}
	for (cpg_guarantee_t g = CPG_TYPE_UNORDERED; g <= CPG_TYPE_SAFE; g++)
		OK(cpg_mcast_joined(t.handle, g, &(struct iovec){&"abcd"[g], 1}, 1));
	for (int g = 0; g < 4; g++)
		EXPECT(&t, "1 says %c", 'a' + g);

	void *buffer;
	OK(cpg_zcb_alloc(t.handle, 100, &buffer));
	memcpy(buffer, "in place", 8);
	OK(cpg_zcb_mcast_joined(t.handle, CPG_TYPE_AGREED, buffer, 8));
	EXPECT(&t, "1 says in place");
	OK(cpg_zcb_free(t.handle, buffer));
	OK(cpg_finalize(t.handle));
}

static void send_pattern(cpg_handle_t h, size_t length)
{
	uint8_t *message = pattern(length);
	OK(send_bytes(h, message, length));
	free(message);
}

ROW(one, cpg_lengths)
{
	static const size_t lengths[] = {1400, 8000, 65535, 65536, ATOMIC_BYTES, ATOMIC_BYTES + 1, 1 << 20, 2 * ATOMIC_BYTES, 1, 20000000, 2};
	struct trace t;
	join_alone(&t, "lengths");
	for (size_t n = 1; n < 200; n++)
		send_pattern(t.handle, n);
	for (size_t i = 0; i < COUNT(lengths); i++)
		send_pattern(t.handle, lengths[i]);
	for (size_t n = 1; n < 200; n++)
		EXPECT(&t, "1 says %zu bytes", n);
	for (size_t i = 0; i < COUNT(lengths); i++)
		EXPECT(&t, "1 says %zu bytes", lengths[i]);
	OK(cpg_finalize(t.handle));
}

/* Exactly the messages for which the call has returned CS_OK arrive. */
ROW(one, cpg_daemon_behind)
{
	struct trace t;
	char message[5000] = "";
	unsigned sent = 0;
	cs_error_t err;
	join_alone(&t, "behind");
	step("pause 1");
	do
		sprintf(message, "%u", sent);
	while ((err = send_bytes(t.handle, message, sizeof message)) == CS_OK && ++sent);
	EQUAL(err, CS_ERR_TRY_AGAIN);
	step("continue 1");
	send_text(t.handle, "end");
	for (unsigned i = 0; i < sent; i++)
		EXPECT(&t, "1 says %u", i);
	EXPECT(&t, "1 says end");
	OK(cpg_finalize(t.handle));
}

static volatile sig_atomic_t alarms;
static void on_alarm(int signal) { alarms += signal == SIGALRM; }

ROW(one, cpg_signals)
{
	struct trace t;
	unsigned nodeid;
	join_alone(&t, "signals");
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm}, NULL); /* without SA_RESTART */
	setitimer(ITIMER_REAL, &(struct itimerval){{0, 500}, {0, 500}}, NULL);
	while (alarms < 100) {
		send_pattern(t.handle, 100000);
		EXPECT(&t, "1 says 100000 bytes");
		OK(cpg_local_get(t.handle, &nodeid));
	}
	setitimer(ITIMER_REAL, &(struct itimerval){0}, NULL);
	OK(cpg_finalize(t.handle));
}

ROW(one, cpg_dispatch_modes)
{
	struct trace t;
	int fd;
	join_alone(&t, "modes");
	OK(cpg_fd_get(t.handle, &fd));
	EQUAL(poll_now(fd), 0);
	EQUAL(cpg_dispatch(t.handle, CS_DISPATCH_ALL), CS_OK);
	EQUAL(cpg_dispatch(t.handle, CS_DISPATCH_ONE_NONBLOCKING), CS_ERR_TRY_AGAIN);
	EQUAL(t.written, 1);
	for (unsigned round = 0; round < 40; round++) { /* one event for each wake-up, as Pacemaker takes them */
		for (unsigned i = 0; i <= round % 5; i++)
			send_text(t.handle, "one");
		for (unsigned i = 0; i <= round % 5; i++) {
			await_readable(fd);
			EQUAL(cpg_dispatch(t.handle, round % 2 ? CS_DISPATCH_ONE : CS_DISPATCH_ONE_NONBLOCKING), CS_OK);
			EQUAL(t.written - t.taken, 1);
			EXPECT(&t, "1 says one");
		}
		EQUAL(poll_now(fd), 0);
	}
	for (int i = 0; i < 20; i++)
		send_text(t.handle, "all");
	while (t.written - t.taken < 20) {
		await_readable(fd);
		EQUAL(cpg_dispatch(t.handle, CS_DISPATCH_ALL), CS_OK);
	}
	EQUAL(poll_now(fd), 0);
	OK(cpg_finalize(t.handle));
}

static unsigned calls;

static void call_everything(cpg_handle_t h, const struct cpg_name *name, uint32_t nodeid, uint32_t pid, void *message, size_t length)
{
	unsigned self;
	OK(cpg_local_get(h, &self));
	CHECK(nodeid == self && pid == (uint32_t)getpid() && name->length == 6 && memcmp(name->value, "inside", 6) == 0);
	if (++calls < 3)
		OK(send_bytes(h, message, length));
	else
		OK(cpg_finalize(h));
	CHECK(length == 4 && memcmp(message, "echo", 4) == 0);
}

ROW(one, cpg_calls_in_callback)
{
	cpg_handle_t h;
	OK(cpg_initialize(&h, &(cpg_callbacks_t){.cpg_deliver_fn = call_everything}));
	OK(cpg_join(h, group("inside")));
	send_text(h, "echo");
	EQUAL(cpg_dispatch(h, CS_DISPATCH_ONE), CS_OK); /* the change has no callback */
	EQUAL(calls, 0);
	EQUAL(cpg_dispatch(h, CS_DISPATCH_BLOCKING), CS_ERR_BAD_HANDLE);
	EQUAL(calls, 3);
}
