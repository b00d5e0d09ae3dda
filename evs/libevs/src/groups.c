/*
 * Joining and leaving groups.
 *
 * To the daemon a group is joined or not. This interface counts: a group that was joined
 * twice must be left twice. So the counts are kept here, and the daemon is told only of the
 * first join and the last leave.
 *
 * If the daemon does not answer in time, the call fails, but the daemon may still execute
 * the request. So the opposite request follows it at once, ahead of any later message.
 * Nobody waits for that answer. The group is marked as uncertain, and the opposite request
 * is repeated before the next one. That does no harm, since the daemon does not count.
 *
 * The functions run under the requester's lock.
 */
#include <stdlib.h>

#include "internal.h"

enum {
	MAX_JOIN = 50,                         /* groups of one call, as in Corosync */
	MAX_LEAVE = (1 << 20) / IPC_GROUP_BYTES /* as many as a request of Corosync could hold */
};

/* find_group returns the index of a group, or where it would be. */
static size_t find_group(const struct handle *h, const struct evs_group *g, bool *found)
{
	size_t low = 0, high = h->joined_cnt;
	*found = false;
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		int c = memcmp(h->joined[mid].group.key, g->key, IPC_GROUP_BYTES);
		if (c == 0) {
			*found = true;
			return mid;
		}
		if (c < 0)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

/* add_group returns the entry of a group, which it adds if needed. The caller has made space. */
static struct joined_group *add_group(struct handle *h, const struct evs_group *g)
{
	bool found;
	size_t i = find_group(h, g, &found);
	if (!found) {
		memmove(h->joined + i + 1, h->joined + i, (h->joined_cnt - i) * sizeof *h->joined);
		h->joined[i] = (struct joined_group){*g, 0, false};
		h->joined_cnt++;
	}
	return &h->joined[i];
}

/* remove_left removes the groups that are no longer joined. */
static void remove_left(struct handle *h)
{
	size_t n = 0;
	for (size_t i = 0; i < h->joined_cnt; i++)
		if (h->joined[i].times > 0 || h->joined[i].uncertain)
			h->joined[n++] = h->joined[i];
	h->joined_cnt = n;
}

/* sendable_cnt returns the number of groups that the program has joined. */
static size_t sendable_cnt(const struct handle *h)
{
	size_t n = 0;
	for (size_t i = 0; i < h->joined_cnt; i++)
		n += h->joined[i].times > 0;
	return n;
}

/* set_sendable lets evs_mcast_joined send to all groups that the program has joined. */
static void set_sendable(struct handle *h) { sender_set_joined(&h->client.sender, sendable_cnt(h)); }

/*
 * tell_daemon sends a join or leave: CS_ERR_TIMEOUT if the daemon does not answer.
 *
 * After a leave the group must not be sent to, from the moment when the request is written:
 * the daemon executes requests in order. After a join, it may be sent to when the daemon
 * has answered.
 */
static cs_error_t tell_daemon(struct handle *h, unsigned op, const struct evs_group *groups, size_t cnt)
{
	if (cnt == 0)
		return connection_check(&h->client.conn);
	struct sending s = {.request = {.op = op, .groups = groups, .group_cnt = cnt}, .joined_after = sendable_cnt(h)};
	struct answer a;
	cs_error_t err = requester_call(&h->client.requester, &s, h->client.conn.timeout_ms, &a);
	if (err == CS_ERR_TIMEOUT)
		error_set(&h->client.conn, "the daemon did not answer within %u ms", h->client.conn.timeout_ms);
	return err;
}

/* take_back sends op, the opposite of a request that has timed out. The counts must be those before that request. */
static cs_error_t take_back(struct handle *h, unsigned op, const struct evs_group *groups, size_t cnt)
{
	for (size_t i = 0; i < cnt; i++)
		add_group(h, &groups[i])->uncertain = true;
	struct request r = {.op = op, .groups = groups, .group_cnt = cnt};
	if (sender_enqueue(&h->client.sender, &r) != CS_OK)
		return connection_fail(&h->client.conn, "the daemon did not answer, and there is no memory to take the request back");
	set_sendable(h);
	return CS_ERR_TIMEOUT;
}

/* repeat_uncertain repeats the requests of take_back, and waits for their answers. */
static cs_error_t repeat_uncertain(struct handle *h)
{
	cs_error_t err = CS_OK;
	for (size_t i = 0; i < h->joined_cnt && err == CS_OK; i++) {
		struct joined_group *g = &h->joined[i];
		if (!g->uncertain)
			continue;
		err = tell_daemon(h, g->times > 0 ? IPC_OP_JOIN : IPC_OP_LEAVE, &g->group, 1);
		g->uncertain = err != CS_OK;
	}
	remove_left(h);
	set_sendable(h);
	return err;
}

/* new_groups copies the groups that are not joined yet to out, each of them once. */
static size_t new_groups(const struct handle *h, const struct evs_group *groups, size_t cnt, struct evs_group *out)
{
	size_t n = 0;
	for (size_t i = 0; i < cnt; i++) {
		bool found;
		find_group(h, &groups[i], &found);
		for (size_t k = 0; k < n && !found; k++)
			found = memcmp(&out[k], &groups[i], IPC_GROUP_BYTES) == 0;
		if (!found)
			out[n++] = groups[i];
	}
	return n;
}

static cs_error_t join(struct handle *h, const struct evs_group *groups, size_t cnt)
{
	struct evs_group out[MAX_JOIN] = {0};
	cs_error_t err = repeat_uncertain(h);
	if (err != CS_OK)
		return err;
	size_t n = new_groups(h, groups, cnt, out);
	if (h->joined_cnt + n > h->client.conn.welcome.max_groups)
		return CS_ERR_TOO_MANY_GROUPS;
	if (n > 0) {
		struct joined_group *joined = realloc(h->joined, (h->joined_cnt + n) * sizeof *joined);
		if (joined == NULL)
			return CS_ERR_NO_MEMORY;
		h->joined = joined;
	}
	err = tell_daemon(h, IPC_OP_JOIN, out, n);
	if (err == CS_ERR_TIMEOUT)
		return take_back(h, IPC_OP_LEAVE, out, n);
	for (size_t i = 0; i < cnt && err == CS_OK; i++)
		add_group(h, &groups[i])->times++;
	if (err == CS_OK)
		set_sendable(h);
	return err;
}

/*
 * count_leaves decrements the counts of the groups, up to the first that is not joined, and
 * returns how many it has decremented. It copies the groups whose count is 0 now to out.
 */
static size_t count_leaves(struct handle *h, const struct evs_group *groups, size_t cnt, struct evs_group *out, size_t *out_cnt)
{
	*out_cnt = 0;
	for (size_t i = 0; i < cnt; i++) {
		bool found;
		size_t at = find_group(h, &groups[i], &found);
		if (!found || h->joined[at].times == 0)
			return i;
		if (--h->joined[at].times == 0)
			out[(*out_cnt)++] = groups[i];
	}
	return cnt;
}

static cs_error_t leave(struct handle *h, const struct evs_group *groups, size_t cnt)
{
	cs_error_t err = repeat_uncertain(h);
	if (err != CS_OK)
		return err;
	size_t out_cnt, max = cnt < h->joined_cnt ? cnt : h->joined_cnt;
	struct evs_group *out = malloc(max * sizeof *out + 1);
	if (out == NULL)
		return CS_ERR_NO_MEMORY;
	size_t done = count_leaves(h, groups, cnt, out, &out_cnt);
	err = tell_daemon(h, IPC_OP_LEAVE, out, out_cnt);
	for (size_t i = 0; i < done && err != CS_OK; i++)
		add_group(h, &groups[i])->times++;
	if (err == CS_ERR_TIMEOUT)
		err = take_back(h, IPC_OP_JOIN, out, out_cnt);
	remove_left(h);
	free(out);
	return err == CS_OK && done < cnt ? CS_ERR_NOT_EXIST : err;
}

static cs_error_t change(evs_handle_t handle, const struct evs_group *groups, size_t cnt, cs_error_t arguments,
			 cs_error_t (*f)(struct handle *, const struct evs_group *, size_t))
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	cs_error_t err = arguments;
	if (err == CS_OK && !can_read(groups, cnt * sizeof *groups))
		err = CS_ERR_INVALID_PARAM;
	if (err == CS_OK) {
		pthread_mutex_lock(&c.client->requester.lock);
		err = f(handle_of(&c), groups, cnt);
		pthread_mutex_unlock(&c.client->requester.lock);
	}
	call_end(&c);
	return err == CS_ERR_TIMEOUT ? CS_ERR_TRY_AGAIN : explain(handle, err);
}

EXPORT cs_error_t evs_join(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt)
{
	cs_error_t arguments = group_cnt > MAX_JOIN ? CS_ERR_TOO_MANY_GROUPS : CS_OK;
	if (group_cnt > 0 && groups == NULL)
		arguments = CS_ERR_INVALID_PARAM;
	return change(handle, groups, group_cnt, arguments, join);
}

EXPORT cs_error_t evs_leave(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt)
{
	bool invalid = group_cnt > MAX_LEAVE || (group_cnt > 0 && groups == NULL);
	return change(handle, groups, group_cnt, invalid ? CS_ERR_INVALID_PARAM : CS_OK, leave);
}
