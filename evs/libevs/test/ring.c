/* Programs that use the rings of a working daemon, and stop, die, fork or never read. */
#include "check.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>

/* Counts the mappings of this process that are shared with a daemon. */
static int mappings(void)
{
	FILE *f = fopen("/proc/self/maps", "r");
	char line[1024];
	int n = 0;
	CHECK(f != NULL);
	while (fgets(line, sizeof line, f) != NULL)
		n += strstr(line, "/memfd:stampede") != NULL;
	fclose(f);
	return n;
}

static evs_handle_t open_with(struct seen *s, uint32_t flags, uint64_t queue_bytes)
{
	evs_handle_t h;
	evs_callbacks_t c = recorder();
	evs_x_options_t o = {.size = sizeof o, .flags = flags, .queue_bytes = queue_bytes, .timeout_ms = 100000};
	evs_group_t g = group("a");
	memset(s, 0, sizeof *s);
	OK(evs_x_initialize(&h, &c, &o));
	OK(evs_context_set(h, s));
	OK(evs_join(h, &g, 1));
	return h;
}

static evs_handle_t open_ring(struct seen *s) { return open_with(s, EVS_X_RING, 0); }

/* Checks that the next message is the one that the handle sends now. */
static void expect_nothing_else(evs_handle_t h, struct seen *s)
{
	send_joined(h, "fence", 5);
	until(h, s, s->messages + 1);
	IS(s->length, 5);
}

static int status_of(pid_t child, int options)
{
	int status;
	IS(waitpid(child, &status, options), child);
	return status;
}

static void asked_for(void)
{
	struct seen s;
	setenv("LIBEVS_RING", "0", 1);
	evs_handle_t plain = opened(&s);
	IS(mappings(), 0);
	evs_handle_t by_flag = open_ring(&s);
	IS(mappings(), 1);
	setenv("LIBEVS_RING", "1", 1);
	evs_handle_t by_variable = opened(&s);
	IS(mappings(), 2);
	OK(evs_finalize(plain));
	OK(evs_finalize(by_flag));
	OK(evs_finalize(by_variable));
	IS(mappings(), 0);
	setenv("LIBEVS_RING", "yes", 1);
	IS(evs_initialize(&plain, NULL), CS_ERR_INVALID_PARAM);
	char why[100];
	OK(evs_x_last_error(0, why, sizeof why));
	CHECK(strstr(why, "LIBEVS_RING") != NULL);
}

/* Opens a handle under a limit, and checks that it works through the sockets. */
static void expect_sockets(int resource, rlim_t limit)
{
	struct seen s;
	struct rlimit before;
	IS(getrlimit(resource, &before), 0);
	struct rlimit lower = {limit, before.rlim_max};
	IS(setrlimit(resource, &lower), 0);
	evs_handle_t h = open_with(&s, 0, 0);
	expect_nothing_else(h, &s);
	IS(setrlimit(resource, &before), 0);
	IS(mappings(), 0);
	OK(evs_finalize(h));
}

static void default_if_limits_allow(void)
{
	struct seen s;
	evs_handle_t h = open_with(&s, 0, 0);
	int second_socket = descriptor(h);
	IS(mappings(), 1);
	OK(evs_finalize(h));
	expect_sockets(RLIMIT_NOFILE, (rlim_t)second_socket + 1);
}

/* Makes a system call of this process fail if one of its arguments has a value. */
static void refuse(unsigned call, unsigned argument, unsigned value)
{
	unsigned low_half = __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__ ? 4 : 0;
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, (unsigned)offsetof(struct seccomp_data, args) + 8 * argument + low_half),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog program = {sizeof filter / sizeof filter[0], filter};
	IS(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
	IS(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program), 0);
}

static void default_in_a_sandbox(void)
{
	const unsigned refused[][3] = {{SYS_madvise, 2, MADV_DONTFORK}, {SYS_rt_sigprocmask, 0, ~0u}};
	for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
		pid_t child = fork();
		if (child == 0) {
			struct seen s;
			refuse(refused[i][0], refused[i][1], refused[i][2]);
			evs_handle_t h = open_with(&s, 0, 0);
			expect_nothing_else(h, &s);
			_exit(mappings());
		}
		IS(status_of(child, 0), 0);
	}
}

static void spinning(void)
{
	for (uint32_t ring = 0; ring <= EVS_X_RING; ring += EVS_X_RING) {
		struct seen s;
		evs_handle_t h = open_with(&s, ring | EVS_X_SPIN, 0);
		for (int i = 0; i < 5; i++)
			expect_nothing_else(h, &s);
		IS(evs_x_dispatch_timed(h, 1), CS_ERR_TIMEOUT);
		IS(readable(descriptor(h)), ring != 0);
		OK(evs_finalize(h));
	}
}

/* A program sends some messages, and then one with a page that it cannot read. */

enum { BEFORE = 100 };
static unsigned char *hole;

static void die(int n) { (void)n, raise(SIGKILL); }

static void stop_then_repair(int n)
{
	(void)n;
	raise(SIGSTOP);
	mprotect(hole, (size_t)getpagesize(), PROT_READ);
}

static pid_t start_faulting_sender(size_t length, void (*on_fault)(int))
{
	pid_t child = fork();
	CHECK(child >= 0);
	if (child > 0)
		return child;
	struct seen s;
	evs_handle_t h = open_ring(&s);
	size_t page = (size_t)getpagesize(), mapped = (length + page - 1) / page * page;
	unsigned char *b = mmap(NULL, mapped + page, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	CHECK(b != MAP_FAILED);
	hole = b + mapped;
	IS(mprotect(hole, page, PROT_NONE), 0);
	signal(SIGSEGV, on_fault);
	for (int i = 0; i < BEFORE; i++)
		send_joined(h, "before", 6);
	send_joined(h, hole + 8 - length, length);
	_exit(0); /* without the library's destructor */
}

static const size_t lengths[] = {1000, 1 << 20}; /* the daemon has the beginning of the long one */

static void killed_halfway(void)
{
	for (int i = 0; i < 2; i++) {
		struct seen s;
		evs_handle_t h = open_ring(&s);
		CHECK(WIFSIGNALED(status_of(start_faulting_sender(lengths[i], die), 0)));
		until(h, &s, BEFORE);
		expect_nothing_else(h, &s);
		OK(evs_finalize(h));
	}
}

static void stopped_halfway(void)
{
	for (int i = 0; i < 2; i++) {
		struct seen s;
		evs_handle_t h = open_ring(&s);
		pid_t child = start_faulting_sender(lengths[i], stop_then_repair);
		CHECK(WIFSTOPPED(status_of(child, WUNTRACED)));
		until(h, &s, BEFORE);
		expect_nothing_else(h, &s);
		IS(kill(child, SIGCONT), 0);
		IS(status_of(child, 0), 0);
		until(h, &s, BEFORE + 2);
		IS(s.length, lengths[i]);
		OK(evs_finalize(h));
	}
}

/* A signal handler forks in the middle of a write, and the child returns to that write. */
static volatile pid_t forked = -1;

static void fork_then_repair(int n)
{
	(void)n;
	if ((forked = fork()) > 0)
		IS(status_of(forked, 0), 0);
	mprotect(hole, (size_t)getpagesize(), PROT_READ | PROT_WRITE);
	memset(hole, forked > 0 ? 'p' : 'c', 64);
}

__attribute__((unused)) static void forked_halfway(void)
{
	struct seen s;
	evs_handle_t h = open_ring(&s);
	hole = mmap(NULL, (size_t)getpagesize(), PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	CHECK(hole != MAP_FAILED);
	signal(SIGSEGV, fork_then_repair);
	struct iovec iov = {hole, 64};
	cs_error_t e = evs_mcast_joined(h, EVS_TYPE_AGREED, &iov, 1);
	if (forked == 0) {
		IS(mappings(), 0);
		IS(evs_mcast_joined(h, EVS_TYPE_AGREED, &iov, 1), CS_ERR_BAD_HANDLE);
		OK(evs_finalize(h));
		_exit(0);
	}
	OK(e);
	until(h, &s, 1);
	IS(s.first, 'p');
	expect_nothing_else(h, &s);
	IS(mappings(), 1);
	OK(evs_finalize(h));
}

/* Only the program that does not read is disconnected, and it still gets the events in its ring. */
static void never_reading(void)
{
	struct seen s, idle_seen;
	evs_handle_t h = open_ring(&s), idle = open_with(&idle_seen, EVS_X_RING, 1 << 20);
	static char b[10000];
	struct pollfd p = {descriptor(idle), 0, 0};
	while (poll(&p, 1, 0) == 0) {
		send_joined(h, b, sizeof b);
		until(h, &s, s.messages + 1);
	}
	IS(evs_dispatch(idle, CS_DISPATCH_BLOCKING), CS_ERR_LIBRARY);
	CHECK(idle_seen.messages > 0 && idle_seen.messages < s.messages);
	IS(idle_seen.length, sizeof b);
	expect_nothing_else(h, &s);
	OK(evs_finalize(idle));
	OK(evs_finalize(h));
}

int main(int argc, char **argv)
{
	static const struct test tests[] = {
		{"asked_for", asked_for}, {"spinning", spinning}, {"never_reading", never_reading},
		{"killed_halfway", killed_halfway}, {"stopped_halfway", stopped_halfway},
		{"default_if_limits_allow", default_if_limits_allow}, {"default_in_a_sandbox", default_in_a_sandbox},
#ifndef __SANITIZE_THREAD__ /* it reports a fork in a signal handler */
		{"forked_halfway", forked_halfway},
#endif
		{NULL, NULL}};
	return run_tests(tests, argc, argv);
}
