/* What all five libraries have in common: handles, descriptors, permissions, and the end of the daemon. */
#include "conform.h"

#include <fcntl.h>
#include <grp.h>
#include <sys/socket.h>

static cs_error_t start_cpg(uint64_t *h) { return cpg_initialize(h, NULL); }
static cs_error_t start_quorum(uint64_t *h) { return quorum_initialize(h, &(quorum_callbacks_t){0}, &(uint32_t){0}); }
static cs_error_t start_votequorum(uint64_t *h) { return votequorum_initialize(h, NULL); }
static cs_error_t start_cfg(uint64_t *h) { return corosync_cfg_initialize(h, NULL); }
static cs_error_t ask_cpg(uint64_t h) { return cpg_local_get(h, &(unsigned){0}); }
static cs_error_t ask_quorum(uint64_t h) { return quorum_getquorate(h, &(int){0}); }
static cs_error_t ask_votequorum(uint64_t h) { return votequorum_getinfo(h, 0, &(struct votequorum_info){0}); }
static cs_error_t ask_cmap(uint64_t h) { return cmap_get_uint32(h, "nodelist.node.0.nodeid", &(uint32_t){0}); }
static cs_error_t ask_cfg(uint64_t h) { return corosync_cfg_local_get(h, &(unsigned){0}); }

static struct library {
	cs_error_t (*start)(uint64_t *), (*ask)(uint64_t), (*fd_get)(uint64_t, int *);
	cs_error_t (*dispatch)(uint64_t, cs_dispatch_flags_t), (*finalize)(uint64_t);
	uint64_t handle;
} libraries[] = {
	{start_cpg, ask_cpg, cpg_fd_get, cpg_dispatch, cpg_finalize, 0},
	{start_quorum, ask_quorum, quorum_fd_get, quorum_dispatch, quorum_finalize, 0},
	{start_votequorum, ask_votequorum, votequorum_fd_get, votequorum_dispatch, votequorum_finalize, 0},
	{cmap_initialize, ask_cmap, cmap_fd_get, cmap_dispatch, cmap_finalize, 0},
	{start_cfg, ask_cfg, corosync_cfg_fd_get, corosync_cfg_dispatch, corosync_cfg_finalize, 0},
};

#define EACH(l) for (struct library *l = libraries; l < libraries + COUNT(libraries); l++)

/* descriptors counts those of this process that have these flags. */
static int descriptors(int flags)
{
	int cnt = 0;
	for (int fd = 0; fd < 256; fd++)
		cnt += fcntl(fd, F_GETFD) == flags;
	return cnt;
}

ROW(one, handles_and_descriptors)
{
	int inherited = descriptors(0), closed_on_exec = descriptors(FD_CLOEXEC);
	EACH(l) {
		int fd, again, domain;
		struct ucred peer;
		OK(l->start(&l->handle));
		CHECK(l->handle != 0);
		OK(l->ask(l->handle));
		OK(l->fd_get(l->handle, &fd));
		OK(l->fd_get(l->handle, &again));
		EQUAL(again, fd);
		EQUAL(getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &(socklen_t){sizeof domain}), 0);
		EQUAL(domain, AF_UNIX);
		EQUAL(getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof peer}), 0);
		CHECK(peer.uid == 0 && peer.pid > 0 && peer.pid != getpid());
		EQUAL(descriptors(0), inherited);
		EQUAL(poll_now(fd), 0);
		EQUAL(l->dispatch(l->handle, CS_DISPATCH_ALL), CS_OK);
		EQUAL(l->dispatch(l->handle, CS_DISPATCH_ONE_NONBLOCKING), CS_ERR_TRY_AGAIN);
		OK(l->finalize(l->handle));
		EQUAL(descriptors(FD_CLOEXEC), closed_on_exec);

		uint64_t next; /* may take the place of the old handle, which stays invalid */
		OK(l->start(&next));
		uint64_t invalid[] = {l->handle, next ^ 1ull << 40, 12345};
		for (size_t i = 0; i < COUNT(invalid); i++) {
			EQUAL(l->ask(invalid[i]), CS_ERR_BAD_HANDLE);
			EQUAL(l->fd_get(invalid[i], &fd), CS_ERR_BAD_HANDLE);
			EQUAL(l->dispatch(invalid[i], CS_DISPATCH_ALL), CS_ERR_BAD_HANDLE);
			EQUAL(l->finalize(invalid[i]), CS_ERR_BAD_HANDLE);
		}
		OK(l->finalize(next));
	}
}

static void ask_inherited(void)
{
	EACH(l)
		if (l->start != start_cpg)
			OK(l->ask(l->handle));
}

/* Some programs connect before they detach from their terminal. */
ROW(one, handles_after_fork)
{
	EACH(l)
		OK(l->start(&l->handle));
	resume(spawn(ask_inherited));
	EACH(l)
		OK(l->finalize(l->handle));
}

enum { USER = 61001, GROUP = 61002 };
static struct { uid_t uid; gid_t gid; cs_error_t want; } visitor;

static void connect_as_visitor(void)
{
	CHECK(setgroups(0, NULL) == 0 && setgid(visitor.gid) == 0 && setuid(visitor.uid) == 0);
	EACH(l) {
		RETURNS(l->start(&l->handle), visitor.want);
		if (visitor.want == CS_OK) {
			OK(l->ask(l->handle));
			OK(l->finalize(l->handle));
		}
	}
}

static void visit_as(uid_t uid, gid_t gid, cs_error_t want)
{
	visitor = (__typeof__(visitor)){uid, gid, want};
	resume(spawn(connect_as_visitor));
}

ROW(one, permissions)
{
	cmap_handle_t h;
	OK(cmap_initialize(&h));
	visit_as(USER, GROUP, CS_ERR_ACCESS);
	visit_as(USER, 0, CS_OK);
	OK(cmap_set_uint8(h, "uidgid.gid.61002", 1));
	visit_as(USER, GROUP, CS_OK);
	visit_as(USER, GROUP + 1, CS_ERR_ACCESS);
	OK(cmap_set_uint8(h, "uidgid.uid.61001", 1));
	visit_as(USER, GROUP + 1, CS_OK);
	OK(cmap_delete(h, "uidgid.uid.61001"));
	OK(cmap_set_uint8(h, "uidgid.gid.61002", 0));
	visit_as(USER, GROUP, CS_ERR_ACCESS);
	OK(cmap_finalize(h));
}

static void *dispatch_until_end(void *trace)
{
	EQUAL(cpg_dispatch(((struct trace *)trace)->handle, CS_DISPATCH_BLOCKING), CS_ERR_LIBRARY);
	return NULL;
}

/* The program has the default action for SIGPIPE, which would end it. */
static void outlive_daemon(const char *action)
{
	struct trace t;
	pthread_t waiter;
	join_alone(&t, "end");
	EQUAL(pthread_create(&waiter, NULL, dispatch_until_end, &t), 0);
	EACH(l)
		OK(l->start(&l->handle));
	step(action);
	pthread_join(waiter, NULL);
	EQUAL(send_bytes(t.handle, "x", 1), CS_ERR_LIBRARY);
	EQUAL(cpg_finalize(t.handle), CS_ERR_LIBRARY);
	EACH(l) {
		int fd;
		OK(l->fd_get(l->handle, &fd));
		EQUAL(poll_now(fd), POLLIN | POLLHUP);
		RETURNS(l->ask(l->handle), CS_ERR_LIBRARY);
		for (cs_dispatch_flags_t mode = CS_DISPATCH_ONE; mode <= CS_DISPATCH_ONE_NONBLOCKING; mode++)
			EQUAL(l->dispatch(l->handle, mode), CS_ERR_LIBRARY);
		EQUAL(l->finalize(l->handle), l->start == start_cpg ? CS_ERR_LIBRARY : CS_OK);
		EQUAL(l->finalize(l->handle), CS_ERR_BAD_HANDLE);
		EQUAL(l->start(&l->handle), CS_ERR_LIBRARY);
	}
	step("start 1");
	await_hosts(1);
}

ROW(one, daemon_killed) { outlive_daemon("kill 1"); }
ROW(one, daemon_stopped) { outlive_daemon("stop 1"); }

static bool has_shared_memory(void)
{
	char line[512];
	bool found = false;
	FILE *maps = fopen("/proc/self/maps", "re");
	while (fgets(line, sizeof line, maps) != NULL)
		found |= strstr(line, " rw-s ") != NULL;
	fclose(maps);
	return found;
}

/* The other libraries connect often, and must cost little. */
ROW(harm, only_cpg_has_rings)
{
	EACH(l) {
		OK(l->start(&l->handle));
		EQUAL(has_shared_memory(), l->start == start_cpg);
		OK(l->finalize(l->handle));
	}
}

static void *use_all_libraries(void *unused)
{
	for (int round = 0; round < 20; round++) {
		EACH(l) {
			uint64_t own;
			OK(l->start(&own));
			OK(l->ask(own));
			OK(l->finalize(own));
			OK(l->ask(l->handle));
		}
	}
	return unused;
}

ROW(threads, calls_from_threads)
{
	pthread_t threads[3];
	EACH(l)
		OK(l->start(&l->handle));
	for (size_t i = 0; i < COUNT(threads); i++)
		EQUAL(pthread_create(&threads[i], NULL, use_all_libraries, NULL), 0);
	for (size_t i = 0; i < COUNT(threads); i++)
		pthread_join(threads[i], NULL);
	EACH(l)
		OK(l->finalize(l->handle));
}

static void *dispatch_until_finalized(void *library)
{
	struct library *l = library;
	EQUAL(l->dispatch(l->handle, CS_DISPATCH_BLOCKING), CS_ERR_BAD_HANDLE);
	return NULL;
}

ROW(threads, finalize_or_cancel_a_dispatch)
{
	EACH(l) {
		pthread_t cancelled, waiter;
		OK(l->start(&l->handle));
		EQUAL(pthread_create(&cancelled, NULL, dispatch_until_finalized, l), 0);
		EQUAL(pthread_create(&waiter, NULL, dispatch_until_finalized, l), 0);
		OK(l->ask(l->handle));
#ifndef __SANITIZE_THREAD__ /* which loses track of locks after a cancellation in poll */
		pthread_cancel(cancelled);
#endif
		OK(l->ask(l->handle));
		OK(l->finalize(l->handle));
		pthread_join(cancelled, NULL);
		pthread_join(waiter, NULL);
	}
}
