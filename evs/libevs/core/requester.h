/* Requests that wait for their answer. */
#ifndef CORE_REQUESTER_H
#define CORE_REQUESTER_H

#include "sender.h"

struct requester {
	struct connection *conn;
	struct sender *sender;

	pthread_mutex_t lock;
	uint32_t last_id;
	struct buffer answers; /* read and not yet used */
	counter daemon_taken;  /* unconfirmed messages that the daemon has accepted, as its bye or a flush shows */
};

/*
 * requester_call sends a request and waits for its answer, whose body is valid while the caller
 * holds r->lock. CS_ERR_TRY_AGAIN means that nothing was sent, CS_ERR_TIMEOUT that there is no
 * answer yet.
 */
cs_error_t requester_call(struct requester *r, struct sending *s, unsigned timeout_ms, struct answer *a);

/* requester_read_bye waits for the reason why the daemon ends the connection. It takes r->lock. */
void requester_read_bye(struct requester *r, int64_t deadline);

/* The welcome comes with descriptors, so its reader uses these two functions. */
void *answer_space(struct requester *r, size_t *size);                   /* where to read to; NULL if there is no memory */
cs_error_t next_answer(struct requester *r, struct answer *a, bool *found); /* takes an answer that was read */

#endif
