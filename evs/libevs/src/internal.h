/* Declarations that the files of libevs share. The library is a layer on the client core (core/client.h). */
#ifndef EVS_INTERNAL_H
#define EVS_INTERNAL_H

#include <corosync/evs.h>
#include <stampede/evs_x.h>

#include "../core/dispatch.h"

struct joined_group {
	struct evs_group group;
	size_t times;   /* that it was joined and not left */
	bool uncertain; /* the daemon did not answer the last request: it may have joined the group or not */
};

struct handle {
	struct client client;
	evs_callbacks_t callbacks;
	evs_x_event_fn_t event_fn;
	struct joined_group *joined; /* sorted; under the requester's lock */
	size_t joined_cnt;
	counter kept; /* atomic: successful calls of evs_x_keep */
};

static inline struct handle *handle_of(const struct call *c) { return (struct handle *)c->client; }

cs_error_t deliver_event(struct client *c, struct event *e); /* dispatch.c */
cs_error_t end_error(evs_handle_t handle);                   /* error.c */
void warn_of_quota(void);                                    /* quota.c */

/* explain converts the result of a call that uses the connection. The core has one error for all its ends, as libcpg needs. */
static inline cs_error_t explain(evs_handle_t handle, cs_error_t err) { return err == CS_ERR_LIBRARY ? end_error(handle) : err; }

#endif
