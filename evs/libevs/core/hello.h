/* The first request and its answer: hello and welcome. */
#ifndef CORE_HELLO_H
#define CORE_HELLO_H

#include "requester.h"

struct hello {
	const char *name;
	unsigned flags;
	uint64_t queue_bytes;
};

/* handshake sets the welcome and the event socket of r->conn. */
cs_error_t handshake(struct requester *r, const struct hello *hello);

#endif
