/*
 * libcpg. Messages travel through the rings like those of libevs, and name their sender by host and
 * origin. The last change of the group tells which process that is.
 */
#include <corosync/cpg.h>

#include <sys/param.h>
#include <unistd.h>

#include "items.h"
#include "service.h"

enum {
	ATOMIC_BYTES = 1047552, /* Corosync's limit, by which programs size their buffers */
	CHANGE_COUNTS = 3,      /* the first words of a change: the numbers of members, left and joined */
	ADDRESS_WORDS = 3,
	ROOM_WAIT_MS = 10,      /* see send_when_room */
	ROOM_WAIT_BYTES = 8 << 20
};

_Static_assert(sizeof(struct cpg_address) == 4 * ADDRESS_WORDS, "lists of processes are converted in place");

struct member { uint32_t nodeid, pid, origin; };

/* A membership lasts from cpg_join until the program dispatches the change in which it leaves that group. */
struct membership {
	struct membership *next;
	struct cpg_name group;
};

struct handle {
	struct client client;
	cpg_model_v1_data_t model;
	counter refused_at;             /* the bytes that had been sent when a message was last refused */
	struct membership *memberships; /* under the receiver's lock */
	/* The group as of the last change that was taken; under the receiver's lock. */
	struct cpg_name group;
	struct member *members;
	size_t member_cnt;
	size_t last_sender; /* index in members at which the next search starts */
};

static void set_name(struct cpg_name *name, const void *value, size_t length)
{
	*name = (struct cpg_name){.length = (uint32_t)MIN(length, sizeof name->value)};
	memcpy(name->value, value, name->length);
}

/* find_membership returns the link to the membership of a group, which points to NULL if there is none. The receiver's lock is held. */
static struct membership **find_membership(struct handle *h, const struct cpg_name *group)
{
	struct membership **m = &h->memberships;
	while (*m != NULL && ((*m)->group.length != group->length || memcmp((*m)->group.value, group->value, group->length) != 0))
		m = &(*m)->next;
	return m;
}

/*
 * begin_membership refuses a group whose last membership has not ended. Otherwise the program would take its old leave for
 * the end of the new membership. Corosync refuses, too, and pmxcfs then opens a new handle.
 */
static cs_error_t begin_membership(struct handle *h, const struct cpg_name *group)
{
	cs_error_t err = CS_OK;
	pthread_mutex_lock(&h->client.receiver.lock);
	struct membership **m = find_membership(h, group);
	if (*m != NULL)
		err = CS_ERR_EXIST;
	else if ((*m = calloc(1, sizeof **m)) == NULL)
		err = CS_ERR_NO_MEMORY;
	else
		set_name(&(*m)->group, group->value, group->length);
	pthread_mutex_unlock(&h->client.receiver.lock);
	return err;
}

static void end_membership(struct handle *h, const struct cpg_name *group)
{
	pthread_mutex_lock(&h->client.receiver.lock);
	struct membership **link = find_membership(h, group), *m = *link;
	if (m != NULL)
		*link = m->next;
	pthread_mutex_unlock(&h->client.receiver.lock);
	free(m);
}

/* is_own_leave reports whether a change was caused by this process's call of cpg_leave. */
static bool is_own_leave(const struct handle *h, const struct cpg_address *left, size_t cnt)
{
	return cnt == 1 && left->reason == CPG_REASON_LEAVE && left->nodeid == h->client.conn.welcome.processor && left->pid == (uint32_t)getpid();
}

/* note_change checks a change, and keeps its members. */
static bool note_change(struct handle *h, const struct record *r)
{
	size_t cnt = word(r, 0);
	uint64_t origins_at = CHANGE_COUNTS + ADDRESS_WORDS * ((uint64_t)cnt + word(r, 1) + word(r, 2));
	struct member *members = origins_at + cnt <= r->word_cnt ? realloc(h->members, (cnt + 1) * sizeof *members) : NULL;
	if (members == NULL)
		return false;
	for (size_t i = 0, at = CHANGE_COUNTS; i < cnt; i++, at += ADDRESS_WORDS)
		members[i] = (struct member){word(r, at), word(r, at + 1), word(r, (size_t)origins_at + i)};
	h->members = members;
	h->member_cnt = cnt;
	h->last_sender = 0;
	struct cpg_name name;
	set_name(&name, r->data, r->data_len);
	if (memcmp(&name, &h->group, sizeof name) != 0) /* a callback in another thread may be reading it */
		h->group = name;
	return true;
}

/* sender_pid returns 0 if the sender is not a member. */
static uint32_t sender_pid(struct handle *h, const struct message *m)
{
	for (size_t n = h->member_cnt; n > 0; n--) {
		const struct member *candidate = &h->members[h->last_sender];
		if (candidate->nodeid == m->sender && candidate->origin == m->origin)
			return candidate->pid;
		if (++h->last_sender == h->member_cnt)
			h->last_sender = 0;
	}
	return 0;
}

/* observe runs for each event in their order, under the receiver's lock. It returns false for a malformed one. */
static bool observe(struct receiver *receiver, struct event *e)
{
	struct handle *h = (struct handle *)(void *)((char *)receiver - offsetof(struct handle, client.receiver));
	if (e->kind == IPC_KIND_DELIVER) {
		e->message.pid = sender_pid(h, &e->message);
		return true;
	}
	struct record r;
	return record_of_event(&r, e) && (r.code != ABI_EVENT_CPG_CHANGE || note_change(h, &r));
}

/* deliver_change is not inlined, which keeps the path of messages short. */
__attribute__((noinline)) static cs_error_t deliver_change(struct handle *h, struct event *e)
{
	struct record r;
	if (!record_of_event(&r, e) || (r.code == ABI_EVENT_CPG_RING && r.word_cnt < RING_WORDS))
		return CS_ERR_LIBRARY;
	if (r.code == ABI_EVENT_CPG_CHANGE) {
		const struct cpg_address *members = (const struct cpg_address *)record_list(&r, CHANGE_COUNTS), *left = members + word(&r, 0);
		if (is_own_leave(h, left, word(&r, 1))) { /* before the callback, which may join again */
			struct cpg_name group;
			set_name(&group, r.data, r.data_len);
			end_membership(h, &group);
		}
		if (h->model.cpg_confchg_fn != NULL)
			h->model.cpg_confchg_fn(h->client.handle, &h->group, members, word(&r, 0), left, word(&r, 1), left + word(&r, 1), word(&r, 2));
	} else if (r.code == ABI_EVENT_CPG_RING && h->model.cpg_totem_confchg_fn != NULL) {
		struct cpg_ring_id ring = {word(&r, 0), word64(&r, 1)};
		h->model.cpg_totem_confchg_fn(h->client.handle, ring, r.word_cnt - RING_WORDS, record_list(&r, RING_WORDS));
	}
	return CS_OK;
}

static cs_error_t deliver(struct client *c, struct event *e)
{
	struct handle *h = (struct handle *)c;
	const struct message *m = &e->message;
	if (e->kind != IPC_KIND_DELIVER)
		return deliver_change(h, e);
	/* As in Corosync, a message is dropped unless the last change lists its sender. */
	if (m->pid != 0 && h->model.cpg_deliver_fn != NULL)
		h->model.cpg_deliver_fn(c->handle, &h->group, m->sender, m->pid, m->payload, m->length);
	return CS_OK;
}

static void handle_free(struct client *c)
{
	struct handle *h = (struct handle *)c;
	while (h->memberships != NULL) {
		struct membership *m = h->memberships;
		h->memberships = m->next;
		free(m);
	}
	free(h->members);
	items_free(c);
}

static const struct library libcpg = {
	.client_bytes = sizeof(struct handle),
	.kinds = 1 << IPC_KIND_DELIVER | 1 << IPC_KIND_LIBRARY,
	.deliver = deliver,
	.free = handle_free,
	.observe = observe,
	.awaits_bye = true /* the process may join the same group next */
};

EXPORT cs_error_t cpg_model_initialize(cpg_handle_t *handle, cpg_model_t model, cpg_model_data_t *data, void *context)
{
	const cpg_model_v1_data_t *v1 = (const cpg_model_v1_data_t *)(void *)data;
	if (model != CPG_MODEL_V1 || (v1 != NULL && v1->flags & ~(unsigned)CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF))
		return CS_ERR_INVALID_PARAM;
	return service_open(handle, &libcpg, ABI_LIBRARY_CPG, v1, sizeof *v1, context);
}

EXPORT cs_error_t cpg_initialize(cpg_handle_t *handle, cpg_callbacks_t *callbacks)
{
	cpg_model_v1_data_t v1 = {.model = CPG_MODEL_V1};
	if (callbacks != NULL) {
		v1.cpg_deliver_fn = callbacks->cpg_deliver_fn;
		v1.cpg_confchg_fn = callbacks->cpg_confchg_fn;
	}
	return service_open(handle, &libcpg, ABI_LIBRARY_CPG, &v1, sizeof v1, NULL);
}

/* Of the five libraries, only this one reports here that the daemon has ended. */
EXPORT cs_error_t cpg_finalize(cpg_handle_t handle)
{
	struct call c;
	cs_error_t state = CS_OK;
	if (call_begin(&c, handle)) {
		state = connection_check(&c.client->conn);
		call_end(&c);
	}
	cs_error_t err = handle_close(handle);
	return err == CS_OK ? state : err;
}

EXPORT cs_error_t cpg_fd_get(cpg_handle_t handle, int *fd) { return handle_fd(handle, fd); }
EXPORT cs_error_t cpg_dispatch(cpg_handle_t handle, cs_dispatch_flags_t mode) { return service_dispatch(handle, mode); }
EXPORT cs_error_t cpg_context_get(cpg_handle_t handle, void **context) { return handle_context(handle, context); }
EXPORT cs_error_t cpg_context_set(cpg_handle_t handle, void *context) { return handle_set_context(handle, context); }

/* cpg_local_get makes no call, which would wait behind this handle's messages while the hosts change. */
EXPORT cs_error_t cpg_local_get(cpg_handle_t handle, unsigned *nodeid)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	cs_error_t err = nodeid != NULL ? connection_check(&c.client->conn) : CS_ERR_INVALID_PARAM;
	if (err == CS_OK)
		*nodeid = c.client->conn.welcome.processor;
	call_end(&c);
	return err;
}

static cs_error_t check_name(const struct cpg_name *group)
{
	if (group == NULL)
		return CS_ERR_INVALID_PARAM;
	return group->length > CPG_MAX_NAME_LENGTH ? CS_ERR_NAME_TOO_LONG : CS_OK;
}

/* call_with_name makes a call whose arguments are one word and a group. */
static cs_error_t call_with_name(cpg_handle_t handle, uint32_t code, uint32_t argument, const struct cpg_name *group, struct record *answer)
{
	cs_error_t err = check_name(group);
	if (err != CS_OK)
		return service_check(handle, err);
	return CALL(handle, answer, code, WORDS(argument), .data = {piece(group->value, group->length)});
}

EXPORT cs_error_t cpg_join(cpg_handle_t handle, const struct cpg_name *group)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	struct handle *h = (struct handle *)c.client;
	cs_error_t err = check_name(group);
	if (err == CS_OK)
		err = connection_check(&c.client->conn);
	if (err == CS_OK)
		err = begin_membership(h, group);
	if (err == CS_OK) {
		err = call_with_name(handle, ABI_CALL_CPG_JOIN, h->model.flags, group, NULL);
		if (err != CS_OK)
			end_membership(h, group);
	}
	call_end(&c);
	return err;
}

EXPORT cs_error_t cpg_leave(cpg_handle_t handle, const struct cpg_name *group __attribute__((unused)))
{
	return CALL(handle, NULL, ABI_CALL_CPG_LEAVE);
}

EXPORT cs_error_t cpg_membership_get(cpg_handle_t handle, struct cpg_name *group, struct cpg_address *members, int *cnt)
{
	ANSWER(a);
	cs_error_t err = members != NULL && cnt != NULL ? call_with_name(handle, ABI_CALL_CPG_MEMBERS, 0, group, &a) : CS_ERR_INVALID_PARAM;
	if (err == CS_OK) {
		*cnt = (int)MIN(a.word_cnt / ADDRESS_WORDS, CPG_MEMBERS_MAX);
		memcpy(members, record_list(&a, 0), (size_t)*cnt * sizeof *members);
	}
	return err;
}

/* invalid_message returns the error for a message that client_mcast has found invalid: it is too long, or a pointer is NULL. */
static cs_error_t invalid_message(const struct iovec *pieces, unsigned cnt, size_t room)
{
	for (unsigned i = 0; pieces != NULL && i < cnt; room -= pieces[i++].iov_len)
		if (pieces[i].iov_len > room)
			return CS_ERR_TOO_BIG;
	return CS_ERR_INVALID_PARAM;
}

/*
 * send_when_room tries a refused message again, because programs sleep far longer after CS_ERR_TRY_AGAIN than the daemon needs to
 * empty the ring. It does not wait if nothing was sent since the last refusal, which would slow a main loop. Nor does it wait if
 * much was sent: some programs dispatch only when they are refused, and their events would fill the memory.
 */
static cs_error_t send_when_room(struct handle *h, struct sending *s)
{
	struct sender *sender = &h->client.sender;
	uint64_t sent = load(&sender->unconfirmed_bytes);
	uint64_t since_refusal = sent - load(&h->refused_at);
	cs_error_t err = CS_ERR_TRY_AGAIN;
	if (since_refusal > 0 && since_refusal < ROOM_WAIT_BYTES) {
		int64_t deadline = now_ms() + ROOM_WAIT_MS;
		while (err == CS_ERR_TRY_AGAIN && sender_wait(sender, FOR_ROOM, deadline) == CS_OK)
			err = client_mcast(&h->client, s, NULL);
	}
	if (err == CS_ERR_TRY_AGAIN)
		store(&h->refused_at, sent);
	return err;
}

EXPORT cs_error_t cpg_mcast_joined(cpg_handle_t handle, cpg_guarantee_t guarantee __attribute__((unused)), const struct iovec *pieces, unsigned cnt)
{
	struct sending s = {.request = {.flags = IPC_FLAG_SAME_GROUPS, .guarantee = CPG_TYPE_AGREED}, .iov = pieces, .iov_len = cnt};
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	cs_error_t err = client_mcast(c.client, &s, NULL);
	if (err == CS_ERR_TRY_AGAIN)
		err = send_when_room((struct handle *)c.client, &s);
	if (err == CS_ERR_INVALID_PARAM)
		err = invalid_message(pieces, cnt, c.client->conn.welcome.max_message);
	call_end(&c);
	return err;
}

EXPORT cs_error_t cpg_max_atomic_msgsize_get(cpg_handle_t handle, uint32_t *bytes)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	if (bytes != NULL)
		*bytes = MIN(ATOMIC_BYTES, c.client->conn.welcome.max_message);
	call_end(&c);
	return bytes != NULL ? CS_OK : CS_ERR_INVALID_PARAM;
}

EXPORT cs_error_t cpg_flow_control_state_get(cpg_handle_t handle, cpg_flow_control_state_t *state)
{
	if (state != NULL)
		*state = CPG_FLOW_CONTROL_DISABLED; /* as in Corosync, only CS_ERR_TRY_AGAIN tells of congestion */
	return service_check(handle, state != NULL ? CS_OK : CS_ERR_INVALID_PARAM);
}

EXPORT cs_error_t cpg_zcb_alloc(cpg_handle_t handle, size_t bytes, void **buffer)
{
	cs_error_t err = service_check(handle, buffer != NULL ? CS_OK : CS_ERR_INVALID_PARAM);
	return err == CS_OK && (*buffer = malloc(MAX(bytes, 1))) == NULL ? CS_ERR_NO_MEMORY : err;
}

EXPORT cs_error_t cpg_zcb_mcast_joined(cpg_handle_t handle, cpg_guarantee_t guarantee, void *buffer, size_t length)
{
	return cpg_mcast_joined(handle, guarantee, &(struct iovec){buffer, length}, 1);
}

EXPORT cs_error_t cpg_zcb_free(cpg_handle_t handle, void *buffer)
{
	free(buffer);
	return service_check(handle, CS_OK);
}

struct iteration {
	size_t next, cnt;
	struct cpg_iteration_description_t entries[];
};

/* add_iteration converts the answer to ABI_CALL_CPG_GROUPS. */
static cs_error_t add_iteration(cpg_handle_t handle, const struct record *a, cpg_iteration_handle_t *id)
{
	size_t cnt = a->word_cnt / ADDRESS_WORDS, bytes = sizeof(struct iteration) + cnt * sizeof(struct cpg_iteration_description_t);
	struct iteration *it = malloc(bytes);
	if (it == NULL)
		return CS_ERR_NO_MEMORY;
	*it = (struct iteration){.cnt = cnt};
	for (size_t i = 0, name_at = 0; i < cnt; i++) {
		size_t length = MIN(word(a, ADDRESS_WORDS * i + 2), a->data_len - name_at);
		set_name(&it->entries[i].group, a->data + name_at, length);
		it->entries[i].nodeid = word(a, ADDRESS_WORDS * i);
		it->entries[i].pid = word(a, ADDRESS_WORDS * i + 1);
		name_at += length;
	}
	cs_error_t err = item_add(handle, ITERATION, it, bytes, id);
	free(it);
	return err;
}

EXPORT cs_error_t cpg_iteration_initialize(cpg_handle_t handle, cpg_iteration_type_t type, const struct cpg_name *group, cpg_iteration_handle_t *iteration)
{
	static const struct cpg_name no_group;
	if (iteration == NULL || type < CPG_ITERATION_NAME_ONLY || type > CPG_ITERATION_ALL || (type == CPG_ITERATION_ONE_GROUP) != (group != NULL))
		return CS_ERR_INVALID_PARAM;
	ANSWER(a);
	cs_error_t err = call_with_name(handle, ABI_CALL_CPG_GROUPS, type, group != NULL ? group : &no_group, &a);
	return err == CS_OK ? add_iteration(handle, &a, iteration) : err;
}

EXPORT cs_error_t cpg_iteration_next(cpg_iteration_handle_t iteration, struct cpg_iteration_description_t *description)
{
	if (description == NULL)
		return CS_ERR_INVALID_PARAM;
	struct iteration *it = item_lock(0, ITERATION, iteration);
	cs_error_t err = it == NULL ? CS_ERR_BAD_HANDLE : it->next < it->cnt ? CS_OK : CS_ERR_NO_SECTIONS;
	if (err == CS_OK)
		*description = it->entries[it->next++];
	item_unlock();
	return err;
}

EXPORT cs_error_t cpg_iteration_finalize(cpg_iteration_handle_t iteration) { return item_remove(0, ITERATION, iteration); }
