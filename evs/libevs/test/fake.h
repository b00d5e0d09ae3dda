/* A fake daemon, which the test's own threads play. */
#ifndef FAKE_H
#define FAKE_H

#include "check.h"

#include <sys/socket.h>
#include <sys/un.h>

static int listener, requests = -1, events = -1;
static char path[108];

static inline void put(unsigned char *b, size_t at, uint64_t v, int bytes)
{
	for (int i = 0; i < bytes; i++)
		b[at + (size_t)i] = (unsigned char)(v >> (8 * i));
}

static inline void open_fake(void)
{
	struct sockaddr_un a;
	memset(&a, 0, sizeof a);
	a.sun_family = AF_UNIX;
	const char *dir = getenv("TMPDIR");
	snprintf(path, sizeof path, "%s/libevs-fake-%d", dir != NULL ? dir : P_tmpdir, (int)getpid());
	memcpy(a.sun_path, path, sizeof path);
	unlink(path);
	listener = socket(AF_UNIX, SOCK_STREAM, 0);
	IS(bind(listener, (struct sockaddr *)&a, sizeof a), 0);
	IS(listen(listener, 1), 0);
	setenv("STAMPEDE_SOCKET", path, 1);
}

static inline void close_fake(void)
{
	close(listener);
	unlink(path);
}

/* Sends an answer. */
static inline size_t answer(unsigned char *b, unsigned op, unsigned status, unsigned id, const void *body, size_t n)
{
	memset(b, 0, 24);
	put(b, 0, 24 + n, 4);
	b[4] = (unsigned char)op;
	put(b, 6, status, 2);
	put(b, 8, id, 4);
	if (n > 0)
		memcpy(b + 24, body, n);
	size_t length = (24 + n + 7) & ~(size_t)7;
	memset(b + 24 + n, 0, length - 24 - n);
	return length;
}

static inline size_t message(unsigned char *b, const void *payload, size_t n)
{
	memset(b, 0, 32);
	put(b, 0, 32 + n, 4);
	b[4] = 1;
	put(b, 24, 9, 4);
	memcpy(b + 32, payload, n);
	size_t length = (32 + n + 7) & ~(size_t)7;
	memset(b + 32 + n, 0, length - 32 - n);
	return length;
}

static inline void read_hello(void)
{
	unsigned char b[4096];
	requests = accept(listener, NULL, NULL);
	CHECK(requests >= 0);
	ssize_t n = read(requests, b, sizeof b);
	CHECK(n == 0 || (n >= 32 && memcmp(b + 16, "STPD", 4) == 0)); /* 0: it has given up already */
}

static unsigned welcome_flags;
static int memory_fd = -1; /* shared memory that is sent with the welcome */

/* Creates a welcome with this protocol version. */
static inline size_t welcome_of(unsigned char *b, unsigned version)
{
	unsigned char body[37];
	memset(body, 0, sizeof body);
	put(body, 0, version, 2);
	put(body, 4, 7, 4);
	put(body, 16, 1 << 20, 4);
	put(body, 20, 1024, 4);
	put(body, 24, 1 << 20, 8);
	memcpy(body + 32, "fake!", 5);
	size_t n = answer(b, 1, 0, 0, body, sizeof body);
	b[5] = (unsigned char)welcome_flags;
	return n;
}

/* Sends bytes together with the event socket. That fails if the library has given up. */
static inline int pass_events(unsigned char *b, size_t n)
{
	int pair[2];
	IS(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
	events = pair[0];
	union {
		struct cmsghdr header;
		char room[CMSG_SPACE(2 * sizeof(int))];
	} control;
	memset(&control, 0, sizeof control);
	struct iovec iov = {b, n};
	struct msghdr m;
	memset(&m, 0, sizeof m);
	m.msg_iov = &iov;
	m.msg_iovlen = 1;
	m.msg_control = control.room;
	int fds[2] = {pair[1], memory_fd};
	size_t fd_bytes = memory_fd >= 0 ? sizeof fds : sizeof fds[0];
	m.msg_controllen = CMSG_SPACE(fd_bytes);
	struct cmsghdr *c = CMSG_FIRSTHDR(&m);
	c->cmsg_level = SOL_SOCKET;
	c->cmsg_type = SCM_RIGHTS;
	c->cmsg_len = CMSG_LEN(fd_bytes);
	memcpy(CMSG_DATA(c), fds, fd_bytes);
	int sent = sendmsg(requests, &m, MSG_NOSIGNAL) == (ssize_t)n;
	close(pair[1]);
	return sent;
}

static inline void welcome(unsigned version)
{
	unsigned char b[128];
	CHECK(pass_events(b, welcome_of(b, version)));
}

static inline void *greeter(void *p)
{
	unsigned char b[128];
	(void)p;
	read_hello();
	pass_events(b, welcome_of(b, 1));
	return NULL;
}

static inline void hang_up(void)
{
	close(requests);
	close(events);
}

static inline evs_handle_t open_at_fake(struct seen *s, unsigned timeout)
{
	pthread_t t;
	evs_handle_t h;
	evs_callbacks_t c = recorder();
	evs_x_options_t o = {.size = sizeof o, .timeout_ms = timeout};
	cs_error_t e;
	memset(s, 0, sizeof *s);
	do { /* on a busy machine, the time can be over before the greeter runs */
		IS(pthread_create(&t, NULL, greeter, NULL), 0);
		e = evs_x_initialize(&h, &c, &o);
		pthread_join(t, NULL);
		if (e == CS_ERR_TRY_AGAIN)
			hang_up();
	} while (e == CS_ERR_TRY_AGAIN);
	OK(e);
	OK(evs_context_set(h, s));
	return h;
}

static inline void expect_error(evs_handle_t h, const char *words)
{
	char text[256];
	OK(evs_x_last_error(h, text, sizeof text));
	if (strstr(text, words) == NULL) {
		fprintf(stderr, "last error: %s; want %s\n", text, words);
		exit(1);
	}
}

#endif
