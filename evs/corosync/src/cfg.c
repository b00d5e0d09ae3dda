/* libcfg. */
#include <corosync/cfg.h>

#include <stdio.h>
#include <sys/param.h>

#include "service.h"

enum { ADDRESS_BYTES = 16, LINK_WORDS = 3 };

struct handle {
	struct client client;
	corosync_cfg_callbacks_t callbacks;
};

static cs_error_t deliver(struct client *c, struct event *e)
{
	corosync_cfg_shutdown_callback_t callback = ((struct handle *)c)->callbacks.corosync_cfg_shutdown_callback;
	struct record r;
	if (!record_of_event(&r, e))
		return CS_ERR_LIBRARY;
	if (r.code == ABI_EVENT_CFG_SHUTDOWN && callback != NULL)
		callback(c->handle, word(&r, 0));
	return CS_OK;
}

static const struct library libcfg = {.client_bytes = sizeof(struct handle), .kinds = 1 << IPC_KIND_LIBRARY, .deliver = deliver, .inherited = true};

EXPORT cs_error_t corosync_cfg_initialize(corosync_cfg_handle_t *handle, const corosync_cfg_callbacks_t *callbacks)
{
	return service_open(handle, &libcfg, ABI_LIBRARY_CFG, callbacks, sizeof *callbacks, NULL);
}

EXPORT cs_error_t corosync_cfg_finalize(corosync_cfg_handle_t handle) { return handle_close(handle); }
EXPORT cs_error_t corosync_cfg_fd_get(corosync_cfg_handle_t handle, int32_t *fd) { return handle_fd(handle, fd); }
EXPORT cs_error_t corosync_cfg_dispatch(corosync_cfg_handle_t handle, cs_dispatch_flags_t mode) { return service_dispatch(handle, mode); }
EXPORT cs_error_t corosync_cfg_local_get(corosync_cfg_handle_t handle, unsigned *nodeid) { return service_get_word(handle, ABI_CALL_NODE_ID, nodeid); }
EXPORT cs_error_t corosync_cfg_trackstop(corosync_cfg_handle_t handle) { return CALL(handle, NULL, ABI_CALL_CFG_TRACK, WORDS(0)); }
EXPORT cs_error_t corosync_cfg_reload_config(corosync_cfg_handle_t handle) { return CALL(handle, NULL, ABI_CALL_CFG_RELOAD); }
EXPORT cs_error_t corosync_cfg_reopen_log_files(corosync_cfg_handle_t handle) { return CALL(handle, NULL, ABI_CALL_CFG_REOPEN_LOGS); }

EXPORT cs_error_t corosync_cfg_trackstart(corosync_cfg_handle_t handle, uint8_t flags __attribute__((unused)))
{
	return CALL(handle, NULL, ABI_CALL_CFG_TRACK, WORDS(1));
}

EXPORT cs_error_t corosync_cfg_try_shutdown(corosync_cfg_handle_t handle, corosync_cfg_shutdown_flags_t flags)
{
	return CALL(handle, NULL, ABI_CALL_CFG_SHUTDOWN, WORDS(flags));
}

EXPORT cs_error_t corosync_cfg_replyto_shutdown(corosync_cfg_handle_t handle, corosync_cfg_shutdown_reply_flags_t reply)
{
	return CALL(handle, NULL, ABI_CALL_CFG_REPLY, WORDS(reply != COROSYNC_CFG_SHUTDOWN_FLAG_NO));
}

EXPORT cs_error_t corosync_cfg_kill_node(corosync_cfg_handle_t handle, unsigned nodeid, const char *reason)
{
	if (reason == NULL || strlen(reason) >= CS_MAX_NAME_LENGTH)
		return reason == NULL ? CS_ERR_INVALID_PARAM : CS_ERR_NAME_TOO_LONG;
	return CALL(handle, NULL, ABI_CALL_CFG_KILL, WORDS(nodeid), .data = {piece(reason, strlen(reason))});
}

EXPORT cs_error_t corosync_cfg_get_node_addrs(corosync_cfg_handle_t handle, unsigned nodeid, size_t max, int *cnt, corosync_cfg_node_address_t *addresses)
{
	ANSWER(a);
	cs_error_t err = cnt != NULL && (addresses != NULL || max == 0) ? CALL(handle, &a, ABI_CALL_CFG_ADDRESSES, WORDS(nodeid)) : CS_ERR_INVALID_PARAM;
	if (err != CS_OK)
		return err;
	*cnt = (int)MIN(MIN(a.word_cnt, a.data_len / ADDRESS_BYTES), max);
	for (int i = 0; i < *cnt; i++) {
		struct sockaddr_in v4 = {.sin_family = AF_INET};
		struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
		memcpy(&v4.sin_addr, a.data + i * ADDRESS_BYTES, sizeof v4.sin_addr);
		memcpy(&v6.sin6_addr, a.data + i * ADDRESS_BYTES, sizeof v6.sin6_addr);
		struct iovec address = word(&a, (size_t)i) == 4 ? piece(&v4, sizeof v4) : piece(&v6, sizeof v6);
		addresses[i] = (corosync_cfg_node_address_t){.address_length = (int)address.iov_len};
		memcpy(addresses[i].address, address.iov_base, address.iov_len);
	}
	return CS_OK;
}

/* take_text copies the first text of an answer's data, and removes it there. */
static void take_text(struct record *a, char to[CFG_MAX_HOST_LEN])
{
	size_t length = MIN(strlen((const char *)a->data) + 1, a->data_len);
	snprintf(to, CFG_MAX_HOST_LEN, "%s", (const char *)a->data);
	a->data += length;
	a->data_len -= length;
}

EXPORT cs_error_t corosync_cfg_node_status_get(corosync_cfg_handle_t handle, unsigned nodeid, corosync_cfg_node_status_version_t version, void *status)
{
	ANSWER(a);
	cs_error_t err = status != NULL && version == CFG_NODE_STATUS_V1 ? CALL(handle, &a, ABI_CALL_CFG_NODE_STATUS, WORDS(nodeid)) : CS_ERR_INVALID_PARAM;
	if (err != CS_OK)
		return err;
	struct corosync_cfg_node_status_v1 *s = status;
	*s = (struct corosync_cfg_node_status_v1){.version = version, .nodeid = nodeid, .reachable = word(&a, 0) != 0};
	for (size_t i = 0, at = 1; i < CFG_MAX_LINKS; i++, at += LINK_WORDS) {
		struct corosync_knet_link_status_v1 *link = &s->link_status[i];
		link->enabled = word(&a, at) != 0;
		link->connected = word(&a, at + 1) != 0;
		link->mtu = word(&a, at + 2);
		take_text(&a, link->src_ipaddr);
		take_text(&a, link->dst_ipaddr);
	}
	return CS_OK;
}

static void free_texts(char **texts, size_t cnt)
{
	for (size_t i = 0; texts != NULL && i < cnt; i++)
		free(texts[i]);
	free(texts);
}

/* The name of a link is its number and address. Only corosync_cfg_node_status_get tells which hosts it reaches. */
EXPORT cs_error_t corosync_cfg_ring_status_get(corosync_cfg_handle_t handle, char ***names, char ***status, unsigned *cnt)
{
	unsigned self;
	struct corosync_cfg_node_status_v1 node;
	cs_error_t err = names != NULL && status != NULL && cnt != NULL ? corosync_cfg_local_get(handle, &self) : CS_ERR_INVALID_PARAM;
	if (err != CS_OK || (err = corosync_cfg_node_status_get(handle, self, CFG_NODE_STATUS_V1, &node)) != CS_OK)
		return err;
	*cnt = 0;
	*names = calloc(CFG_MAX_LINKS, sizeof **names);
	*status = calloc(CFG_MAX_LINKS, sizeof **status);
	bool complete = *names != NULL && *status != NULL;
	for (int i = 0; complete && i < CFG_MAX_LINKS; i++) {
		if (!node.link_status[i].enabled)
			continue;
		char name[CFG_MAX_HOST_LEN + 16];
		snprintf(name, sizeof name, "%d %s", i, node.link_status[i].src_ipaddr);
		complete = ((*names)[*cnt] = strdup(name)) != NULL && ((*status)[*cnt] = strdup("enabled")) != NULL;
		++*cnt;
	}
	if (!complete) {
		free_texts(*names, *cnt);
		free_texts(*status, *cnt);
	}
	return complete ? CS_OK : CS_ERR_NO_MEMORY;
}
