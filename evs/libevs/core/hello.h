/* The first request and its answer: hello and welcome. */
#ifndef CORE_HELLO_H
#define CORE_HELLO_H

#include "sender.h"

struct hello {
	const char *name;
	unsigned flags, service;
	uint64_t queue_bytes;
};

/* handshake sets the welcome, the event socket and the rings of s->conn. */
cs_error_t handshake(struct sender *s, const struct hello *hello);

#endif
