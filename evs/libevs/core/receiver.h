/* Reading events, and keeping them until the program takes them. */
#ifndef CORE_RECEIVER_H
#define CORE_RECEIVER_H

#include "block.h"
#include "connection.h"

/* The groups of a message. Later messages may refer to them. */
struct group_list {
	unsigned refs; /* atomic */
	size_t cnt, cap;
	uint8_t groups[];
};

struct message {
	uint64_t number, incarnation;
	uint32_t sender;
	uint16_t origin;
	uint8_t guarantee;
	uint8_t *payload;
	size_t length;
	uint32_t pid; /* 0 unless the observer sets it */
};

/* References that keep the memory of an event valid. Either may be NULL. */
struct event_memory {
	struct block *block;
	struct group_list *groups; /* the groups of the last message */
};

struct event {
	struct event_memory memory;
	unsigned kind;
	uint8_t *record; /* unless kind is IPC_KIND_DELIVER; whoever has taken the event may change the record */
	size_t length;
	struct message message; /* if kind is IPC_KIND_DELIVER */
};

/*
 * An observer sees each event as it is taken, under the receiver's lock, and so in order even if several
 * threads dispatch. It returns false to end the connection.
 */
struct receiver;
typedef bool observer(struct receiver *r, struct event *e);

struct receiver {
	struct connection *conn;
	observer *observe;     /* may be NULL */
	uint32_t kinds;        /* one bit for each kind of event that is not skipped */
	uint64_t memory_bytes; /* limit of the events that are read ahead */
	size_t max_event;      /* 0 until the welcome has arrived */

	pthread_mutex_t lock;
	struct block *first, *last;
	struct group_list *groups; /* the groups of the last message */
	bool at_end;               /* nothing more can be read */
	bool no_memory;            /* the last read failed for lack of memory */
	bool bad_length;           /* the bytes after the last complete record are not a record */
	struct message run;        /* the rest of the first record if that is a run: next number, and frames as the payload */
	bool rung;                 /* the event socket holds a doorbell, and no other one is expected */
	bool hung_up;              /* the event socket has ended; the ring may still have events */
	int64_t checked_at;        /* the tick at which a spinning reader last checked the event socket */
	counter taken, read_bytes, reads, waiting, most_waiting;
};

enum read_mode {
	READ_ALL,    /* the caller takes events until there are none */
	READ_BUT_ONE /* the descriptor stays readable while there are events */
};

/*
 * receiver_take takes the next event: CS_ERR_NOT_EXIST if there is none, CS_ERR_LIBRARY if none
 * will come. e is zeroed or holds the previous event, whose references it reuses.
 */
cs_error_t receiver_take(struct receiver *r, enum read_mode mode, struct event *e);
void receiver_read_ahead(struct receiver *r); /* does nothing while another thread reads */
void receiver_invalid(struct receiver *r);    /* ends the connection because of a malformed event */
void receiver_free(struct receiver *r);

void event_memory_keep(const struct event_memory *m);
void event_memory_release(const struct event_memory *m);

/*
 * event_memory_recycle is like event_memory_release, but may keep the block for later events. Call it only before
 * receiver_free, which frees the blocks that were kept.
 */
void event_memory_recycle(const struct event_memory *m);

#endif
