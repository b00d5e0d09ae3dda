/* What a handle knows, and what its daemon tells on request. */
#include "internal.h"

EXPORT cs_error_t evs_fd_get(evs_handle_t handle, int *fd) { return handle_fd(handle, fd); }
EXPORT cs_error_t evs_context_get(evs_handle_t handle, void **context) { return handle_context(handle, context); }
EXPORT cs_error_t evs_context_set(evs_handle_t handle, void *context) { return handle_set_context(handle, context); }

EXPORT cs_error_t evs_x_flush(evs_handle_t handle, unsigned int timeout_ms)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	cs_error_t err = client_flush(c.client, timeout_ms != 0 ? timeout_ms : c.client->conn.timeout_ms);
	call_end(&c);
	return err == CS_ERR_TRY_AGAIN ? CS_ERR_TIMEOUT : explain(handle, err);
}

EXPORT cs_error_t evs_x_info_get(evs_handle_t handle, evs_x_info_t *info)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	cs_error_t err = CS_ERR_INVALID_PARAM;
	if (info != NULL && info->size == sizeof *info) {
		const struct welcome *w = &c.client->conn.welcome;
		*info = (evs_x_info_t){.size = sizeof *info, .self = {w->processor, 0, w->incarnation}, .origin = w->origin,
				       .protocol = w->version, .max_message = w->max_message, .max_groups = w->max_groups,
				       .queue_bytes = w->queue_bytes, .memory_bytes = c.client->receiver.memory_bytes};
		memcpy(info->daemon, w->daemon, sizeof info->daemon);
		err = CS_OK;
	}
	call_end(&c);
	return err;
}

EXPORT cs_error_t evs_x_stats_get(evs_handle_t handle, evs_x_stats_t *stats)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	const struct sender *s = &c.client->sender;
	const struct receiver *r = &c.client->receiver;
	cs_error_t err = CS_ERR_INVALID_PARAM;
	if (stats != NULL && stats->size == sizeof *stats) {
		*stats = (evs_x_stats_t){
			.size = sizeof *stats, .sent = load(&s->unconfirmed) + load(&c.client->confirmed),
			.sent_bytes = load(&s->unconfirmed_bytes) + load(&c.client->confirmed_bytes),
			.again = load(&s->again) + load(&c.client->queue_full), .late = load(&s->late), .events = load(&r->taken),
			.event_bytes = load(&r->read_bytes), .reads = load(&r->reads), .waiting_bytes = load(&r->waiting),
			.most_waiting = load(&r->most_waiting), .kept = load(&handle_of(&c)->kept)};
		err = CS_OK;
	}
	call_end(&c);
	return err;
}

#ifndef LIBEVS_VERSION
#define LIBEVS_VERSION "unknown"
#endif

EXPORT const char *evs_x_version(void) { return LIBEVS_VERSION; }
