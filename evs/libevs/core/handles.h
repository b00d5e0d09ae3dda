/* The handles of this process. */
#ifndef CORE_HANDLES_H
#define CORE_HANDLES_H

#include "client.h"

cs_error_t handle_add(struct client *c); /* sets c->handle; the table then owns c */
cs_error_t handle_close(uint64_t handle);
uint64_t handle_unused(void); /* a value that no handle will have */

/*
 * Every exported function that takes a handle runs between call_begin and call_end. They keep
 * the client in memory, and defer an asynchronous cancellation of the thread. call_begin returns
 * false if the value is not a handle's.
 */
struct call {
	struct client *client;
	int cancel_type;
};
bool call_begin(struct call *c, uint64_t handle);
void call_end(struct call *c);

/* The functions *_fd_get, *_context_get and *_context_set of all libraries. */
cs_error_t handle_fd(uint64_t handle, int *fd);
cs_error_t handle_context(uint64_t handle, void *context); /* context points to a pointer */
cs_error_t handle_set_context(uint64_t handle, const void *context);

#endif
