/* Requests that wait for their answer. */
#ifndef CORE_REQUESTER_H
#define CORE_REQUESTER_H

#include "sender.h"

struct requester {
	struct sender *sender;
	pthread_mutex_t lock; /* held by the caller, so that one request is outstanding at a time */
};

/* requester_lock_within takes r->lock. It returns false if another thread's request keeps it for the whole time. */
bool requester_lock_within(struct requester *r, unsigned timeout_ms);

/*
 * requester_call sends a request and waits for its answer, whose body is valid while the caller
 * holds r->lock. CS_ERR_TRY_AGAIN means that nothing was sent, CS_ERR_TIMEOUT that there is no
 * answer yet.
 */
cs_error_t requester_call(struct requester *r, struct sending *m, unsigned timeout_ms, struct answer *a);

/* requester_await waits for the answer to the last request, also after CS_ERR_TIMEOUT. It does not look at its status. */
cs_error_t requester_await(struct requester *r, int64_t deadline, struct answer *a);

#endif
