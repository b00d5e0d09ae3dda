/* Atomic access, buffers, the clock, and system calls that are not cancellation points. */
#ifndef CORE_SYSTEM_H
#define CORE_SYSTEM_H

#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

#define EXPORT __attribute__((visibility("default")))

#define load(p) __atomic_load_n((p), __ATOMIC_ACQUIRE)
#define store(p, v) __atomic_store_n((p), (v), __ATOMIC_RELEASE)
#define count(p, n) store((p), *(p) + (n)) /* adds to a counter that is changed under a lock and read without it */

typedef uint64_t counter __attribute__((aligned(8))); /* for atomic access on 32-bit machines */

/* A byte buffer, of which data[start:end] is in use. */
struct buffer {
	uint8_t *data;
	size_t start, end, cap;
};

bool reserve(struct buffer *b, size_t cap); /* grows b to at least cap bytes; false if there is no memory */

/* WITHOUT_CANCELLATION disables the cancellation of the thread until the end of the block. */
#define WITHOUT_CANCELLATION int cancel_state __attribute__((cleanup(restore_cancellation), unused)) = disable_cancellation()
static inline int disable_cancellation(void) { int state; pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state); return state; }
static inline void restore_cancellation(const int *state) { pthread_setcancelstate(*state, NULL); }

/*
 * ON_CANCELLATION makes up for the attribute cleanup where a cancellation skips it: glibc unwinds
 * the stack of a cancelled thread, but musl does not. With musl, f(arg) is called if the thread is
 * cancelled before the end of the block. The macro uses the functions behind pthread_cleanup_push
 * and pthread_cleanup_pop, with which a return or a C++ exception would leave f registered.
 */
#ifdef __GLIBC__
#define ON_CANCELLATION(f, arg) (void)(f)
#else
#define ON_CANCELLATION(f, arg) \
	struct __ptcb cancel_handler __attribute__((cleanup(pop_cancel_handler))); \
	_pthread_cleanup_push(&cancel_handler, f, arg)
static inline void pop_cancel_handler(struct __ptcb *handler) { _pthread_cleanup_pop(handler, 0); }
#endif

int64_t now_ms(void); /* a monotonic clock */

/* is_new_tick reports whether the kernel's timer has ticked since *last, and updates it. A tick has 1 to 10 ms. */
bool is_new_tick(int64_t *last);

/* can_read reports whether this program can read the memory. It takes about half a microsecond for each page. */
bool can_read(const void *p, size_t bytes);

/*
 * A thread must not be cancelled while it holds a lock, so these calls disable its cancellation.
 * sys_recv and sys_send never block, and are repeated if a signal interrupts them.
 */
int sys_poll(struct pollfd *p, nfds_t cnt, int timeout_ms);
ssize_t sys_recv(int fd, void *to, size_t bytes, int flags);
ssize_t sys_send(int fd, const struct iovec *iov, size_t cnt);
bool sys_doorbell(int fd); /* writes one byte; false if the socket has ended */

#endif
