/*
 * Reading the request socket. Beside the answers it carries the bye and the doorbells for room in
 * the request ring, so any thread may read it, and leaves the expected answer for the thread
 * that waits for it.
 */
#ifndef CORE_ANSWERS_H
#define CORE_ANSWERS_H

#include "connection.h"

struct answers {
	struct connection *conn;
	bool awaited; /* atomic: a thread waits for the expected answer, and others must not read what would wake it */

	pthread_mutex_t lock; /* never held while waiting */
	struct buffer unparsed;
	uint32_t expected_id;
	bool found; /* the expected answer has arrived */
	struct answer answer;
	struct buffer body;   /* the body of answer */
	counter daemon_taken; /* unconfirmed messages that the daemon has accepted, as its bye or a flush shows */
	bool doubted;         /* atomic: the bye has the flag IPC_MAY_HAVE_LOST */
};

/* answers_expect returns the id for a new request. The answers to earlier requests are dropped from now on. */
uint32_t answers_expect(struct answers *in);

/*
 * answers_read reads without waiting. It returns CS_ERR_LIBRARY after the bye or at the end of the
 * socket, and otherwise CS_ERR_NOT_EXIST when nothing is left to read. If a is not NULL, it stops
 * at the expected answer and returns CS_OK; the body is valid until answers_expect.
 */
cs_error_t answers_read(struct answers *in, struct answer *a);

/* answers_read_bye waits for the reason why the daemon ends the connection. It returns false if the deadline comes first. */
bool answers_read_bye(struct answers *in, int64_t deadline);

/* The welcome comes with descriptors, so its reader uses these two functions. */
void *answer_space(struct answers *in, size_t *size);         /* where to read to; NULL if there is no memory */
cs_error_t next_answer(struct answers *in, struct answer *a); /* CS_ERR_NOT_EXIST if no complete one was read */

#endif
