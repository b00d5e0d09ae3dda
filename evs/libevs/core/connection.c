#include "connection.h"

#include <stdarg.h>
#include <stdio.h>

void error_set(struct connection *c, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	pthread_mutex_lock(&c->text_lock);
	vsnprintf(c->error_text, sizeof c->error_text, format, args);
	pthread_mutex_unlock(&c->text_lock);
	va_end(args);
}

void error_set_answer(struct connection *c, const struct answer *a)
{
	error_set(c, "%.*s", (int)(a->body_len < 200 ? a->body_len : 200), (const char *)a->body);
}

void error_get(struct connection *c, char *text, size_t size)
{
	pthread_mutex_lock(&c->text_lock);
	snprintf(text, size, "%s", c->error_text);
	pthread_mutex_unlock(&c->text_lock);
}

cs_error_t error_of_status(unsigned status)
{
	switch (status) {
	case IPC_STATUS_OK:
		return CS_OK;
	case IPC_STATUS_QUEUE_FULL:
	case IPC_STATUS_WOULD_BLOCK:
		return CS_ERR_TRY_AGAIN;
	case IPC_STATUS_TOO_LARGE:
	case IPC_STATUS_BAD_GUARANTEE:
		return CS_ERR_INVALID_PARAM;
	case IPC_STATUS_TOO_MANY_GROUPS:
		return CS_ERR_TOO_MANY_GROUPS;
	case IPC_STATUS_DENIED:
		return CS_ERR_SECURITY;
	case IPC_STATUS_BAD_VERSION:
		return CS_ERR_VERSION;
	case IPC_STATUS_TOO_MANY_CLIENTS:
		return CS_ERR_NO_RESOURCES;
	case IPC_STATUS_UNKNOWN_OP:
		return CS_ERR_NOT_SUPPORTED;
	case IPC_STATUS_CLOSED:
		return CS_ERR_IN_SHUTDOWN;
	}
	return CS_ERR_LIBRARY;
}

cs_error_t connection_fail(struct connection *c, const char *reason)
{
	error_set(c, "%s", reason);
	store(&c->end_error, CS_ERR_LIBRARY);
	return CS_ERR_LIBRARY;
}

cs_error_t connection_lost(struct connection *c)
{
	return load(&c->end_error) != 0 ? CS_ERR_LIBRARY : connection_fail(c, "the connection to the daemon is lost");
}

cs_error_t connection_check(struct connection *c)
{
	struct pollfd p = {c->request_fd, 0, 0}; /* poll reports the end without being asked */
	return load(&c->end_error) != 0 || sys_poll(&p, 1, 0) > 0 ? connection_lost(c) : CS_OK;
}
