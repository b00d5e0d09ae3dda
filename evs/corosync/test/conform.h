/*
 * A conformance test for Corosync's client interface. It passes on Corosync, too, which shows that
 * it expects the original's behaviour. It runs as "conform SUITE HOST [ROW]" on each host of a cluster
 * whose node ids count from 1, and asks its driver (cluster_linux_test.go) for faults.
 *
 * The suites "threads" and "harm" expect more than Corosync does, and run on Stampede alone.
 *
 * Callbacks write their arguments as a line of text to a struct trace, and rows compare these lines.
 * A row never waits for time to pass: to show that an event does not come, it expects a later one.
 */
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <corosync/corotypes.h>

#include <corosync/cfg.h>
#include <corosync/cmap.h>
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <corosync/votequorum.h>

#define PRINTF(at) __attribute__((format(printf, at, at + 1)))
#define COUNT(array) (sizeof(array) / sizeof *(array))

/* ROW defines a test of a suite. The rows of a file run in their order. */
#define ROW(suite, name) \
	static void name(void); \
	__attribute__((constructor)) static void add_##name(void) { add_row(#suite, #name, name); } \
	static void name(void)
void add_row(const char *suite, const char *name, void (*run)(void));

_Noreturn void fail(const char *file, int line, const char *format, ...) PRINTF(3);
void check_equal(const char *file, int line, const char *what, long long got, long long want);
void check_text(const char *file, int line, const char *got, const char *format, ...) PRINTF(4);
#define CHECK(condition) ((condition) ? (void)0 : fail(__FILE__, __LINE__, "%s is false", #condition))
#define EQUAL(got, want) check_equal(__FILE__, __LINE__, #got, (long long)(got), (long long)(want))
#define TEXT(got, ...) check_text(__FILE__, __LINE__, got, __VA_ARGS__)
#define UNTIL(condition) while (!(condition)) usleep(2000)

/* RETURNS repeats a call while it returns CS_ERR_TRY_AGAIN, as all programs do. */
#define RETURNS(call, want) do { \
	cs_error_t result; \
	UNTIL((result = (call)) != CS_ERR_TRY_AGAIN); \
	check_equal(__FILE__, __LINE__, #call, result, want); \
} while (0)
#define OK(call) RETURNS(call, CS_OK)

extern unsigned host; /* this host's node id */

/* step waits until all hosts have come here, and the driver has done the action, such as "kill 3". */
void step(const char *action);

/* A handle of any library, and the callbacks that no row has looked at yet. */
struct trace {
	uint64_t handle;
	cs_error_t (*dispatch)(uint64_t handle, cs_dispatch_flags_t mode);
	char lines[64][256];
	unsigned written, taken;
	uint64_t seq;       /* from the last callback with a ring id or a track */
	uint32_t child_pid; /* the last pid in a callback that is not of a host's main process */
};

void trace_add(struct trace *t, const char *format, ...) PRINTF(2);
const char *trace_peek(struct trace *t); /* dispatches until there is a line */
const char *trace_next(struct trace *t); /* also takes the line */
#define EXPECT(t, ...) TEXT(trace_next(t), __VA_ARGS__)
#define SKIP_TO(t, line) while (strcmp(trace_next(t), line) != 0)

/* These functions initialize a handle whose callbacks write to t. */
enum { WITH_RINGS = 2 }; /* a flag of open_cpg beside those of the model: trace the ring ids, too */
void open_cpg(struct trace *t, unsigned flags);
void open_quorum(struct trace *t, quorum_model_t model);
void open_votequorum(struct trace *t);
void open_cmap(struct trace *t);
void open_cfg(struct trace *t);
void trace_key(cmap_handle_t, cmap_track_handle_t, int32_t, const char *, struct cmap_notify_value, struct cmap_notify_value, void *trace);

void await_hosts(uint32_t cnt); /* waits until the daemon runs, and with cnt 3 until it has found the others */
const char *vote_info(votequorum_handle_t h, unsigned nodeid);
void expect_address(corosync_cfg_handle_t h, unsigned nodeid, unsigned want);

struct cpg_name *group(const char *name); /* without the final 0; valid until this thread's next call */
void join_alone(struct trace *t, const char *name); /* opens t, and joins an empty group */
cs_error_t send_bytes(cpg_handle_t h, const void *message, size_t length);
void send_text(cpg_handle_t h, const char *text);
uint8_t *pattern(size_t length); /* a message that a trace checks and shows as "N bytes"; the caller frees it */
int poll_now(int fd);            /* returns revents */
void await_readable(int fd);

/* spawn runs a function in a child, and returns when that has called await_parent or has ended. */
pid_t spawn(void (*run)(void));
void await_parent(void);       /* in the child: waits for resume */
void resume(pid_t child);      /* lets the child go on, and waits until it has ended well */
void kill_child(pid_t child);
