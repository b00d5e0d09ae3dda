/* Programs that are killed, stopped or wrong harm nobody. */
#include "conform.h"

#include <sys/resource.h>
#include <sys/time.h>
#include <time.h>

static size_t flood_bytes;

/* flood sends until a timer of its own processor time kills the process, which may be in the middle of a message. */
static void flood(void)
{
	cpg_handle_t h;
	uint8_t *message = pattern(flood_bytes);
	OK(cpg_initialize(&h, NULL));
	OK(cpg_join(h, group("harm")));
	OK(send_bytes(h, message, flood_bytes));
	await_parent();
	setitimer(ITIMER_PROF, &(struct itimerval){.it_value = {0, 3000}}, NULL);
	for (;;)
		OK(send_bytes(h, message, flood_bytes));
}

ROW(harm, killed_while_sending)
{
	struct trace t;
	join_alone(&t, "harm");
	for (flood_bytes = 1000; flood_bytes <= 10000000; flood_bytes *= 100) {
		int status;
		pid_t child = spawn(flood);
		kill(child, SIGCONT);
		EXPECT(&t, "harm(4) [1 1c] -[] +[1c/join]");
		EXPECT(&t, "1c says %zu bytes", flood_bytes);
		const char *line;
		while ((line = trace_next(&t))[0] == '1')
			TEXT(line, "1c says %zu bytes", flood_bytes);
		TEXT(line, "harm(4) [1] -[1c/procdown] +[]");
		CHECK(waitpid(child, &status, 0) == child && WTERMSIG(status) == SIGPROF);
	}
	OK(cpg_finalize(t.handle));
}

enum { MESSAGE_BYTES = 1000000, MESSAGES = 12 }; /* more than a ring holds */

static void sleep_and_catch_up(void)
{
	struct trace t;
	open_cpg(&t, 0);
	OK(cpg_join(t.handle, group("sleep")));
	trace_next(&t);
	await_parent();
	for (int i = 0; i < MESSAGES; i++)
		EXPECT(&t, "1 says %d bytes", MESSAGE_BYTES);
	OK(cpg_finalize(t.handle));
}

ROW(harm, stopped_member)
{
	struct trace t;
	join_alone(&t, "sleep");
	pid_t child = spawn(sleep_and_catch_up);
	EXPECT(&t, "sleep(5) [1 1c] -[] +[1c/join]");
	uint8_t *message = pattern(MESSAGE_BYTES);
	for (int i = 0; i < MESSAGES; i++) {
		OK(send_bytes(t.handle, message, MESSAGE_BYTES));
		EXPECT(&t, "1 says %d bytes", MESSAGE_BYTES);
	}
	free(message);
	resume(child);
	EXPECT(&t, "sleep(5) [1] -[1c/procdown] +[]");
	OK(cpg_finalize(t.handle));
}

static void stay_in_a_shutdown(void)
{
	struct trace t;
	open_cfg(&t);
	OK(corosync_cfg_trackstart(t.handle, 0));
	await_parent();
}

/* A program that does not reply has not agreed. */
ROW(harm, stopped_before_a_shutdown)
{
	corosync_cfg_handle_t h;
	pid_t child = spawn(stay_in_a_shutdown);
	OK(corosync_cfg_initialize(&h, NULL));
	RETURNS(corosync_cfg_try_shutdown(h, COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST), CS_ERR_BUSY);
	kill_child(child);
	OK(corosync_cfg_finalize(h));
}

static struct trace parent;

static void use_handle_of_parent(void) { EQUAL(send_bytes(parent.handle, "x", 1), CS_ERR_BAD_HANDLE); }

static cmap_handle_t keys;

static void exit_normally(void) { exit(0); }

ROW(harm, children)
{
	join_alone(&parent, "parent");
	OK(cmap_initialize(&keys));
	resume(spawn(use_handle_of_parent));
	resume(spawn(exit_normally));
	send_text(parent.handle, "still here");
	EXPECT(&parent, "1 says still here");
	OK(cmap_set_uint8(keys, "still.here", 1));
	OK(cmap_finalize(keys));
	OK(cpg_finalize(parent.handle));
}

static int verdict[2]; /* a pipe, since no process can wait for one that has detached */

static void join_and_detach(void)
{
	struct trace t;
	open_cpg(&t, 0);
	OK(cpg_join(t.handle, group("detach")));
	EQUAL(daemon(1, 1), 0);
	cs_error_t err = send_bytes(t.handle, "x", 1);
	_exit(write(verdict[1], &err, sizeof err) < 0);
}

ROW(harm, handle_ends_when_the_program_detaches)
{
	struct trace t;
	cs_error_t err;
	join_alone(&t, "detach");
	EQUAL(pipe(verdict), 0);
	resume(spawn(join_and_detach));
	close(verdict[1]);
	EQUAL(read(verdict[0], &err, sizeof err), sizeof err);
	close(verdict[0]);
	EQUAL(err, CS_ERR_BAD_HANDLE);
	EXPECT(&t, "detach(6) [1 1c] -[] +[1c/join]");
	EXPECT(&t, "detach(6) [1] -[1c/procdown] +[]");
	OK(cpg_finalize(t.handle));
}

#define INVALID(call) EQUAL(call, CS_ERR_INVALID_PARAM)

ROW(harm, invalid_arguments)
{
	struct trace t, map, votes, cfg;
	join_alone(&t, "invalid");
	INVALID(cpg_initialize(NULL, NULL));
	INVALID(cpg_join(t.handle, NULL));
	INVALID(cpg_fd_get(t.handle, NULL));
	INVALID(cpg_local_get(t.handle, NULL));
	INVALID(cpg_context_get(t.handle, NULL));
	INVALID(cpg_membership_get(t.handle, NULL, &(struct cpg_address){0}, &(int){0}));
	INVALID(cpg_mcast_joined(t.handle, CPG_TYPE_AGREED, NULL, 1));
	INVALID(send_bytes(t.handle, NULL, 1));
	EQUAL(send_bytes(t.handle, "", 1 << 30), CS_ERR_TOO_BIG);
	EQUAL(cpg_mcast_joined(t.handle, CPG_TYPE_AGREED, (struct iovec[]){{"x", 1}, {"x", SIZE_MAX}}, 2), CS_ERR_TOO_BIG);
	send_text(t.handle, "unharmed");
	EXPECT(&t, "1 says unharmed");
	OK(cpg_finalize(t.handle));

	open_cmap(&map);
	INVALID(cmap_get_uint8(map.handle, NULL, &(uint8_t){0}));
	INVALID(cmap_set_string(map.handle, "key", NULL));
	INVALID(cmap_set(map.handle, "key", "", SIZE_MAX, CMAP_VALUETYPE_BINARY));
	INVALID(cmap_track_add(map.handle, "key", CMAP_TRACK_ADD, NULL, NULL, &(cmap_track_handle_t){0}));
	cmap_iter_handle_t it;
	OK(cmap_iter_init(map.handle, NULL, &it));
	EQUAL(cmap_track_delete(map.handle, it), CS_ERR_BAD_HANDLE);
	EQUAL(cmap_iter_finalize(0, it), CS_ERR_BAD_HANDLE);
	OK(cmap_finalize(map.handle));

	open_votequorum(&votes);
	INVALID(votequorum_getinfo(votes.handle, 0, NULL));
	INVALID(votequorum_qdevice_register(votes.handle, NULL));
	INVALID(votequorum_qdevice_update(votes.handle, "", "new"));
	OK(votequorum_finalize(votes.handle));

	open_cfg(&cfg);
	INVALID(corosync_cfg_kill_node(cfg.handle, 1, NULL));
	INVALID(corosync_cfg_node_status_get(cfg.handle, 1, (corosync_cfg_node_status_version_t)2, &(struct corosync_cfg_node_status_v1){0}));
	INVALID(corosync_cfg_try_shutdown(cfg.handle, (corosync_cfg_shutdown_flags_t)3));
	OK(corosync_cfg_finalize(cfg.handle));
}

/* Callbacks ask for the node id, and must not wait behind messages that the daemon does not take. */
ROW(harm, node_id_from_a_stopped_daemon)
{
	cpg_handle_t h;
	unsigned nodeid;
	OK(cpg_initialize(&h, NULL));
	step("pause 1");
	OK(cpg_local_get(h, &nodeid));
	step("continue 1");
	EQUAL(nodeid, host);
	OK(cpg_finalize(h));
}

/* Otherwise the program would take its old leave for the end of its new membership. */
ROW(harm, joining_again_needs_the_leave_dispatched)
{
	struct trace t;
	join_alone(&t, "first");
	OK(cpg_leave(t.handle, group("first")));
	RETURNS(cpg_join(t.handle, group("first")), CS_ERR_EXIST);
	OK(cpg_join(t.handle, group("second")));
	RETURNS(cpg_join(t.handle, group("third")), CS_ERR_EXIST);
	OK(cpg_leave(t.handle, group("second")));
	RETURNS(cpg_join(t.handle, group("first")), CS_ERR_EXIST);
	EXPECT(&t, "first(5) [] -[1/leave] +[]");
	RETURNS(cpg_join(t.handle, group("second")), CS_ERR_EXIST);
	OK(cpg_join(t.handle, group("first")));
	OK(cpg_leave(t.handle, group("first")));
	OK(cpg_join(t.handle, group("third")));
	OK(cpg_finalize(t.handle));
}

static long count_sleeps(void)
{
	struct rusage usage;
	EQUAL(getrusage(RUSAGE_SELF, &usage), 0);
	return usage.ru_nvcsw;
}

static cs_error_t try_to_send(cpg_handle_t h)
{
	static char message[1000];
	return cpg_mcast_joined(h, CPG_TYPE_AGREED, &(struct iovec){message, sizeof message}, 1);
}

/* A program sleeps long after a refusal, so the first one waits for room. A main loop must not wait at each try. */
ROW(harm, only_the_first_refusal_waits)
{
	enum { REFUSALS = 200 };
	struct trace t;
	join_alone(&t, "refused");
	step("pause 1");
	struct timespec before, after;
	cs_error_t err;
	do {
		clock_gettime(CLOCK_MONOTONIC, &before);
		err = try_to_send(t.handle);
	} while (err == CS_OK);
	clock_gettime(CLOCK_MONOTONIC, &after);
	EQUAL(err, CS_ERR_TRY_AGAIN);
	CHECK((after.tv_sec - before.tv_sec) * 1e3 + (after.tv_nsec - before.tv_nsec) / 1e6 > 1); /* A busy machine only adds time. */
	long sleeps = count_sleeps();
	for (int i = 0; i < REFUSALS; i++)
		try_to_send(t.handle);
	CHECK(count_sleeps() - sleeps < REFUSALS / 2);
	step("continue 1");
	OK(cpg_finalize(t.handle));
}

static bool forks_done;

static void *use_items(void *unused)
{
	while (!__atomic_load_n(&forks_done, __ATOMIC_RELAXED))
		EQUAL(cpg_iteration_finalize(1), CS_ERR_BAD_HANDLE);
	return unused;
}

static void finalize_handle_of_parent(void) { OK(cpg_finalize(parent.handle)); }

/* Freeing a handle, as exit does too, needs a lock that another thread of the parent may have held at the fork. */
ROW(harm, fork_beside_a_thread)
{
	pthread_t other;
	open_cpg(&parent, 0);
	EQUAL(pthread_create(&other, NULL, use_items, NULL), 0);
	for (int i = 0; i < 20; i++)
		resume(spawn(finalize_handle_of_parent));
	__atomic_store_n(&forks_done, true, __ATOMIC_RELAXED);
	pthread_join(other, NULL);
	OK(cpg_finalize(parent.handle));
}
