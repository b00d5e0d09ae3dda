/* The load client: what its files share. */
#ifndef CLIENT_H
#define CLIENT_H

#include <endian.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* client.c */
extern int host;       /* whose client this is, from 1: the sender that its messages have */
extern size_t size;    /* bytes of a message; their mean with a mix */
extern int guarantee;  /* of messages, as evs_guarantee_t numbers them */
extern int extended; /* libevs sends with evs_x_mcast */
extern uint64_t groups;  /* of the run; message n goes to group n modulo groups */
extern uint64_t handles; /* clients among which a host divides the groups: 1, or as many as there are groups */
extern uint64_t handle;  /* which of them this one is, from 0 */

void fail(const char *format, ...) __attribute__((format(printf, 1, 2), noreturn));
void deliver(uint64_t sender, int mine, uint64_t number, const void *msg, size_t length); /* mine: this client sent it */
void configured(size_t members); /* hosts in the group, at the beginning and whenever that changes */

/*
 * The library that is measured: cpg.c or evs.c. bus_dispatch calls deliver and
 * configured.
 */
enum cast_flag {
	CAST_MARKER = 1 /* the last message, which is always agreed */
};
void bus_open(void);                                     /* waits for the daemon, and joins */
int bus_fd(void);                                        /* readable when there is something to dispatch */
void bus_dispatch(void);                                 /* what there is; does not wait */
int bus_cast(const void *msg, size_t length, int flags); /* false: not taken now */
int bus_congested(void);
int64_t bus_retry_ns(void);                              /* when to try again what was not taken */
uint64_t bus_window(void);                               /* the most messages of a flood that are sent and not delivered */
uint64_t bus_burst(void);                                /* the most messages that are sent between two dispatches */
int64_t bus_rest_ns(void);                               /* how long to wait for something to dispatch after that */
int64_t bus_daemon_cpu_ns(void);                         /* the daemon's CPU time; 0 if the daemon reports that itself */

/* check.c: the sizes of a mix, as worker/mix.go has them */
enum { MAX_MIXED_SIZES = 8 };
extern struct mixed_size {
	size_t bytes;
	uint64_t weight;
} mix[MAX_MIXED_SIZES];
extern int mixed_sizes; /* 0 if all messages have the same size */
int mix_index(uint64_t sender, uint64_t sequence);
size_t size_of(uint64_t sender, uint64_t sequence); /* also without a mix */

/* check.c: what was delivered, as worker/check.go has it */
void check_begin(int senders, int clients);
int check_knows(uint64_t sender);
void check_stray(void); /* a message has come with another group than its own */
int check_message(uint64_t sender, uint64_t number, const uint8_t *b, size_t length); /* false for a marker */
uint64_t check_next(uint64_t sender);                                                 /* the highest delivered number + 1 */
int check_complete(void);
void check_left(uint64_t sender); /* nothing more comes from it */
void check_print(void); /* as an object of JSON */

/* histogram.c */
struct histogram;
extern struct histogram own, all;
struct histogram *histogram_of(int index); /* the part of all that belongs to one size of a mix */
void histogram_add(struct histogram *h, int64_t ns);
void histogram_print(const struct histogram *h); /* [[value,count],...] */

/* Up to eight little endian bytes of a message, as many as there are. */
static inline uint64_t get(const uint8_t *b, size_t n)
{
	uint64_t v = 0;
	if (n >= 8) {
		memcpy(&v, b, 8);
		return le64toh(v);
	}
	for (size_t i = 0; i < n; i++)
		v |= (uint64_t)b[i] << (8 * i);
	return v;
}

static inline void put(uint8_t *b, size_t n, uint64_t v)
{
	v = htole64(v);
	if (n >= 8)
		memcpy(b, &v, 8); /* a constant length makes this one instruction */
	else
		memcpy(b, &v, n);
}

/* A marker has a length that no other message has (worker/check.go). */
static inline size_t marker_bytes(void) { return size == 16 ? 17 : 16; }

#endif
