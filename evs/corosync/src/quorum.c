/* libquorum. */
#include <corosync/quorum.h>

#include "service.h"

struct callbacks {
	quorum_model_t model;
	quorum_notification_fn_t quorum_v0;
	quorum_v1_quorum_notification_fn_t quorum_v1;
	quorum_v1_nodelist_notification_fn_t nodes_v1;
};

struct handle {
	struct client client;
	struct callbacks callbacks;
};

static cs_error_t deliver_quorum(const struct handle *h, struct record *r)
{
	enum { LIST_AT = 1 + RING_WORDS };
	if (r->word_cnt < LIST_AT)
		return CS_ERR_LIBRARY;
	struct quorum_ring_id ring = {word(r, 1), word64(r, 2)};
	uint32_t *members = record_list(r, LIST_AT);
	if (h->callbacks.quorum_v0 != NULL)
		h->callbacks.quorum_v0(h->client.handle, word(r, 0), ring.seq, r->word_cnt - LIST_AT, members);
	else if (h->callbacks.quorum_v1 != NULL)
		h->callbacks.quorum_v1(h->client.handle, word(r, 0), ring, r->word_cnt - LIST_AT, members);
	return CS_OK;
}

static cs_error_t deliver_nodes(const struct handle *h, struct record *r)
{
	enum { LISTS_AT = RING_WORDS + 3 };
	uint32_t member_cnt = word(r, RING_WORDS), joined_cnt = word(r, RING_WORDS + 1), left_cnt = word(r, RING_WORDS + 2);
	if ((uint64_t)LISTS_AT + member_cnt + joined_cnt + left_cnt > r->word_cnt)
		return CS_ERR_LIBRARY;
	struct quorum_ring_id ring = {word(r, 0), word64(r, 1)};
	const uint32_t *members = record_list(r, LISTS_AT), *joined = members + member_cnt;
	if (h->callbacks.nodes_v1 != NULL)
		h->callbacks.nodes_v1(h->client.handle, ring, member_cnt, members, joined_cnt, joined, left_cnt, joined + joined_cnt);
	return CS_OK;
}

static cs_error_t deliver(struct client *c, struct event *e)
{
	struct record r;
	if (!record_of_event(&r, e))
		return CS_ERR_LIBRARY;
	if (r.code == ABI_EVENT_QUORUM)
		return deliver_quorum((struct handle *)c, &r);
	return r.code == ABI_EVENT_QUORUM_NODES ? deliver_nodes((struct handle *)c, &r) : CS_OK;
}

static const struct library libquorum = {.client_bytes = sizeof(struct handle), .kinds = 1 << IPC_KIND_LIBRARY, .deliver = deliver, .inherited = true};

EXPORT cs_error_t quorum_model_initialize(quorum_handle_t *handle, quorum_model_t model, quorum_model_data_t *data, uint32_t *type, void *context)
{
	struct callbacks callbacks = {.model = model};
	if (model != QUORUM_MODEL_V0 && model != QUORUM_MODEL_V1)
		return CS_ERR_INVALID_PARAM;
	if (data != NULL && model == QUORUM_MODEL_V0) {
		callbacks.quorum_v0 = ((quorum_model_v0_data_t *)(void *)data)->quorum_notify_fn;
	} else if (data != NULL) {
		callbacks.quorum_v1 = ((quorum_model_v1_data_t *)(void *)data)->quorum_notify_fn;
		callbacks.nodes_v1 = ((quorum_model_v1_data_t *)(void *)data)->nodelist_notify_fn;
	}
	cs_error_t err = service_open(handle, &libquorum, ABI_LIBRARY_QUORUM, &callbacks, sizeof callbacks, context);
	if (err != CS_OK || type == NULL)
		return err;
	ANSWER(a);
	err = CALL(*handle, &a, ABI_CALL_QUORUM_GET);
	if (err == CS_OK)
		*type = word(&a, 1);
	else
		handle_close(*handle);
	return err;
}

EXPORT cs_error_t quorum_initialize(quorum_handle_t *handle, quorum_callbacks_t *callbacks, uint32_t *type)
{
	quorum_model_v0_data_t v0 = {QUORUM_MODEL_V0, callbacks != NULL ? callbacks->quorum_notify_fn : NULL};
	return quorum_model_initialize(handle, v0.model, (quorum_model_data_t *)&v0, type, NULL);
}

EXPORT cs_error_t quorum_finalize(quorum_handle_t handle) { return handle_close(handle); }
EXPORT cs_error_t quorum_fd_get(quorum_handle_t handle, int *fd) { return handle_fd(handle, fd); }
EXPORT cs_error_t quorum_dispatch(quorum_handle_t handle, cs_dispatch_flags_t mode) { return service_dispatch(handle, mode); }
EXPORT cs_error_t quorum_context_get(quorum_handle_t handle, const void **context) { return handle_context(handle, context); }
EXPORT cs_error_t quorum_context_set(quorum_handle_t handle, const void *context) { return handle_set_context(handle, context); }
EXPORT cs_error_t quorum_getquorate(quorum_handle_t handle, int *quorate) { return service_get_word(handle, ABI_CALL_QUORUM_GET, (uint32_t *)quorate); }
EXPORT cs_error_t quorum_trackstop(quorum_handle_t handle) { return CALL(handle, NULL, ABI_CALL_QUORUM_UNTRACK); }

/* The daemon must know the model: an event without a callback would use up a dispatch of model V0. */
EXPORT cs_error_t quorum_trackstart(quorum_handle_t handle, unsigned flags)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	quorum_model_t model = ((struct handle *)c.client)->callbacks.model;
	call_end(&c);
	return CALL(handle, NULL, ABI_CALL_QUORUM_TRACK, WORDS(flags, model));
}
