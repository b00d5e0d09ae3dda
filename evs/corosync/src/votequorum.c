/* libvotequorum. */
#include <corosync/votequorum.h>

#include <stdio.h>

#include "service.h"

enum { CONTEXT_WORDS = 2 }; /* every event begins with the context of the track */

struct handle {
	struct client client;
	votequorum_callbacks_t callbacks;
};

static cs_error_t deliver(struct client *c, struct event *e)
{
	enum { VOTERS_AT = CONTEXT_WORDS + 1, MEMBERS_AT = CONTEXT_WORDS + RING_WORDS };
	const votequorum_callbacks_t *to = &((struct handle *)c)->callbacks;
	struct record r;
	if (!record_of_event(&r, e) || r.word_cnt < (r.code == ABI_EVENT_VOTES_NODES ? MEMBERS_AT : VOTERS_AT))
		return CS_ERR_LIBRARY;
	uint64_t context = word64(&r, 0);
	if (r.code == ABI_EVENT_VOTES_QUORUM && to->votequorum_quorum_notify_fn != NULL) {
		votequorum_node_t *voters = (votequorum_node_t *)record_list(&r, VOTERS_AT);
		to->votequorum_quorum_notify_fn(c->handle, context, word(&r, CONTEXT_WORDS), (r.word_cnt - VOTERS_AT) / 2, voters);
	} else if (r.code == ABI_EVENT_VOTES_EXPECTED && to->votequorum_expectedvotes_notify_fn != NULL) {
		to->votequorum_expectedvotes_notify_fn(c->handle, context, word(&r, CONTEXT_WORDS));
	} else if (r.code == ABI_EVENT_VOTES_NODES && to->votequorum_nodelist_notify_fn != NULL) {
		votequorum_ring_id_t ring = {word(&r, CONTEXT_WORDS), word64(&r, CONTEXT_WORDS + 1)};
		to->votequorum_nodelist_notify_fn(c->handle, context, ring, r.word_cnt - MEMBERS_AT, record_list(&r, MEMBERS_AT));
	}
	return CS_OK;
}

static const struct library libvotequorum = {.client_bytes = sizeof(struct handle), .kinds = 1 << IPC_KIND_LIBRARY, .deliver = deliver, .inherited = true};

EXPORT cs_error_t votequorum_initialize(votequorum_handle_t *handle, votequorum_callbacks_t *callbacks)
{
	return service_open(handle, &libvotequorum, ABI_LIBRARY_VOTEQUORUM, callbacks, sizeof *callbacks, NULL);
}

EXPORT cs_error_t votequorum_finalize(votequorum_handle_t handle) { return handle_close(handle); }
EXPORT cs_error_t votequorum_fd_get(votequorum_handle_t handle, int *fd) { return handle_fd(handle, fd); }
EXPORT cs_error_t votequorum_dispatch(votequorum_handle_t handle, cs_dispatch_flags_t mode) { return service_dispatch(handle, mode); }
EXPORT cs_error_t votequorum_context_get(votequorum_handle_t handle, void **context) { return handle_context(handle, context); }
EXPORT cs_error_t votequorum_context_set(votequorum_handle_t handle, void *context) { return handle_set_context(handle, context); }
EXPORT cs_error_t votequorum_trackstop(votequorum_handle_t handle) { return CALL(handle, NULL, ABI_CALL_QUORUM_UNTRACK); }

EXPORT cs_error_t votequorum_trackstart(votequorum_handle_t handle, uint64_t context, unsigned flags)
{
	return CALL(handle, NULL, ABI_CALL_QUORUM_TRACK, WORDS(flags, (uint32_t)context, (uint32_t)(context >> 32)));
}

EXPORT cs_error_t votequorum_getinfo(votequorum_handle_t handle, unsigned nodeid, struct votequorum_info *info)
{
	ANSWER(a);
	cs_error_t err = info != NULL ? CALL(handle, &a, ABI_CALL_VOTES_INFO, WORDS(nodeid)) : CS_ERR_INVALID_PARAM;
	if (err != CS_OK)
		return err;
	*info = (struct votequorum_info){word(&a, 0), word(&a, 1), word(&a, 2), word(&a, 3), word(&a, 4), word(&a, 5), word(&a, 6), word(&a, 7), word(&a, 8), ""};
	snprintf(info->qdevice_name, sizeof info->qdevice_name, "%s", (const char *)a.data);
	return CS_OK;
}

EXPORT cs_error_t votequorum_setexpected(votequorum_handle_t handle, unsigned votes)
{
	return CALL(handle, NULL, ABI_CALL_VOTES_SET_EXPECTED, WORDS(votes));
}

EXPORT cs_error_t votequorum_setvotes(votequorum_handle_t handle, unsigned nodeid, unsigned votes)
{
	return CALL(handle, NULL, ABI_CALL_VOTES_SET, WORDS(nodeid, votes));
}

static bool is_device_name(const char *name) { return name != NULL && name[0] != 0 && strlen(name) <= ABI_MAX_DEVICE_NAME; }

/* call_with_name makes a call whose data ends with the name of a device. */
static cs_error_t call_with_name(votequorum_handle_t handle, const char *name, struct arguments a)
{
	if (!is_device_name(name))
		return CS_ERR_INVALID_PARAM;
	a.data[1] = piece(name, strlen(name));
	return service_call(handle, &a, NULL);
}

EXPORT cs_error_t votequorum_qdevice_register(votequorum_handle_t handle, const char *name)
{
	return call_with_name(handle, name, (struct arguments){.code = ABI_CALL_DEVICE_REGISTER});
}

EXPORT cs_error_t votequorum_qdevice_unregister(votequorum_handle_t handle, const char *name)
{
	return call_with_name(handle, name, (struct arguments){.code = ABI_CALL_DEVICE_UNREGISTER});
}

EXPORT cs_error_t votequorum_qdevice_update(votequorum_handle_t handle, const char *old_name, const char *new_name)
{
	if (!is_device_name(old_name))
		return CS_ERR_INVALID_PARAM;
	size_t length = strlen(old_name);
	return call_with_name(handle, new_name, (struct arguments){.code = ABI_CALL_DEVICE_RENAME, WORDS((uint32_t)length), .data = {piece(old_name, length)}});
}

EXPORT cs_error_t votequorum_qdevice_poll(votequorum_handle_t handle, const char *name, unsigned cast_vote, votequorum_ring_id_t ring)
{
	struct arguments a = {.code = ABI_CALL_DEVICE_POLL, WORDS(cast_vote, ring.nodeid, (uint32_t)ring.seq, (uint32_t)(ring.seq >> 32))};
	return call_with_name(handle, name, a);
}

EXPORT cs_error_t votequorum_qdevice_master_wins(votequorum_handle_t handle, const char *name, unsigned allow)
{
	return call_with_name(handle, name, (struct arguments){.code = ABI_CALL_DEVICE_MASTER_WINS, WORDS(allow)});
}
