/* Writing requests. */
#ifndef CORE_SENDER_H
#define CORE_SENDER_H

#include <sys/uio.h>

#include "receiver.h"

/* A byte buffer, of which data[start:end] is in use. */
struct buffer {
	uint8_t *data;
	size_t start, end, cap;
};

bool reserve(struct buffer *b, size_t cap); /* grows b to at least cap bytes; false if there is no memory */

struct sender {
	struct connection *conn;
	struct receiver *receiver;
	int socket_bytes; /* size of the socket's buffer, as the kernel counts it */

	pthread_mutex_t lock;
	struct buffer unsent;      /* accepted and not yet written */
	struct buffer last_groups; /* the groups of the last message that listed any */
	size_t joined_cnt;         /* groups that a message with IPC_FLAG_JOINED is sent to */
	size_t sent_since_read;    /* bytes */
	counter unconfirmed;       /* accepted messages that ask for no answer */
	counter unconfirmed_bytes, again, late;
};

struct sending {
	struct request request;
	const struct iovec *iov; /* the body */
	unsigned iov_len;
	size_t bytes; /* length of the body */
	bool more;    /* the request may wait in the library for the next one */
	size_t joined_after; /* for IPC_OP_LEAVE: joined_cnt once the request is written */
};

cs_error_t sender_send(struct sender *s, struct sending *m); /* CS_ERR_TRY_AGAIN: nothing was written */
bool sender_flush(struct sender *s, int wait_ms);            /* writes unsent; true if nothing is left, or another thread writes */
void sender_set_joined(struct sender *s, size_t cnt);
void sender_size_socket(struct sender *s); /* after the welcome */

/*
 * sender_wait waits until the request socket has one of the poll events, or until the deadline:
 * CS_ERR_TIMEOUT. It reads events ahead meanwhile: the daemon may not read requests before this
 * program has read its events.
 */
cs_error_t sender_wait(struct sender *s, short poll_events, int64_t deadline);

#endif
