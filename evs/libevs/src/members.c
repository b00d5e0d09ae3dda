/*
 * Asking the daemon for the members.
 *
 * The daemon executes the requests of a connection in order, so a question can wait behind messages for as long as the
 * cluster is congested. Corosync answers at once. So a question that is not answered soon is asked again on a second connection.
 */
#include <sys/param.h>

#include "internal.h"

enum { PATIENCE = 100 }; /* ms */

/* copy_members copies the ids from the answer, which is a regular configuration. */
static cs_error_t copy_members(const struct answer *a, unsigned int *list, size_t *cnt)
{
	if (a->body_len < IPC_CHANGE_BYTES)
		return CS_ERR_LIBRARY;
	size_t n = get32(a->body + IPC_CONFIG_CHANGE_MEMBERS_AT);
	if (n > (a->body_len - IPC_CHANGE_BYTES) / IPC_MEMBER_BYTES)
		return CS_ERR_LIBRARY;
	if (list != NULL && n > *cnt)
		n = *cnt;
	*cnt = n;
	for (size_t i = 0; list != NULL && i < n; i++)
		list[i] = get32(a->body + IPC_CHANGE_BYTES + i * IPC_MEMBER_BYTES + IPC_MEMBER_ID_AT);
	return CS_OK;
}

static unsigned time_left(int64_t deadline)
{
	int64_t left = deadline - now_ms();
	return (unsigned)MAX(left, 1);
}

/* ask asks on one connection: CS_ERR_TRY_AGAIN if there is no answer by the deadline. */
static cs_error_t ask(struct client *c, int64_t deadline, unsigned int *list, size_t *cnt)
{
	struct sending s = {.request = {.op = IPC_OP_MEMBERS}};
	struct answer a;
	if (!requester_lock_within(&c->requester, time_left(deadline)))
		return CS_ERR_TRY_AGAIN;
	cs_error_t err = requester_call(&c->requester, &s, time_left(deadline), &a);
	if (err == CS_OK)
		err = copy_members(&a, list, cnt);
	pthread_mutex_unlock(&c->requester.lock);
	return err == CS_ERR_TIMEOUT ? CS_ERR_TRY_AGAIN : err;
}

/* ask_aside asks the daemon of c on a connection of its own. That fails if the program has since given up its rights, for example. */
static bool ask_aside(struct client *c, int64_t deadline, unsigned int *list, size_t *cnt)
{
	static const struct library control = {.client_bytes = sizeof(struct client)};
	struct client *other = client_new(&control);
	if (other == NULL)
		return false;
	struct client_options o = {.socket = c->conn.path, .flags = IPC_FLAG_CONTROL, .timeout_ms = time_left(deadline)};
	bool answered = client_open(other, &o) == CS_OK && have_same_daemon(&c->conn, &other->conn) && ask(other, deadline, list, cnt) == CS_OK;
	client_shut_down(other);
	client_free(other);
	return answered;
}

static cs_error_t get_members(struct client *c, unsigned int *list, size_t *cnt)
{
	int64_t now = now_ms(), deadline = now + c->conn.timeout_ms;
	cs_error_t err = ask(c, MIN(now + PATIENCE, deadline), list, cnt);
	if (err != CS_ERR_TRY_AGAIN || now_ms() >= deadline)
		return err;
	return ask_aside(c, deadline, list, cnt) ? CS_OK : ask(c, deadline, list, cnt);
}

EXPORT cs_error_t evs_membership_get(evs_handle_t handle, unsigned int *local_nodeid,
				     unsigned int *member_list, size_t *member_list_entries)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	cs_error_t err = member_list_entries != NULL ? get_members(c.client, member_list, member_list_entries) : CS_ERR_INVALID_PARAM;
	if (err == CS_OK && local_nodeid != NULL)
		*local_nodeid = c.client->conn.welcome.processor;
	call_end(&c);
	return explain(handle, err);
}
