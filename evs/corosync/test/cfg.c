/* libcfg on one host. */
#include "conform.h"

#include <arpa/inet.h>

void expect_address(corosync_cfg_handle_t h, unsigned nodeid, unsigned want)
{
	corosync_cfg_node_address_t addresses[CFG_MAX_LINKS] = {0}; /* Corosync leaves the port as it was */
	struct sockaddr_in a;
	int cnt;
	OK(corosync_cfg_get_node_addrs(h, nodeid, COUNT(addresses), &cnt, addresses));
	CHECK(cnt == 1 && addresses[0].address_length == sizeof a);
	memcpy(&a, addresses[0].address, sizeof a);
	CHECK(a.sin_family == AF_INET && a.sin_port == 0);
	TEXT(inet_ntoa(a.sin_addr), "10.77.0.%u", want);
}

ROW(one, cfg_addresses)
{
	corosync_cfg_handle_t h;
	unsigned nodeid, cnt;
	char **names, **status;
	OK(corosync_cfg_initialize(&h, NULL));
	OK(corosync_cfg_local_get(h, &nodeid));
	EQUAL(nodeid, 1);
	expect_address(h, 0, 1);
	expect_address(h, 1, 1);
	RETURNS(corosync_cfg_get_node_addrs(h, 9, 1, &(int){0}, &(corosync_cfg_node_address_t){0}), CS_ERR_NOT_EXIST);
	OK(corosync_cfg_ring_status_get(h, &names, &status, &cnt));
	EQUAL(cnt, 1);
	TEXT(names[0], "0 10.77.0.1");
	free(names[0]);
	free(status[0]);
	free(names);
	free(status);
	OK(corosync_cfg_reopen_log_files(h));
	OK(corosync_cfg_finalize(h));
}

static struct { corosync_cfg_shutdown_flags_t flags; cs_error_t want; } request;

static void *request_shutdown(void *unused)
{
	corosync_cfg_handle_t h;
	OK(corosync_cfg_initialize(&h, NULL));
	RETURNS(corosync_cfg_try_shutdown(h, request.flags), request.want);
	corosync_cfg_finalize(h);
	return unused;
}

/* try_shutdown replies to a request. If the daemon ends, it starts another. */
static void try_shutdown(corosync_cfg_shutdown_flags_t flags, corosync_cfg_shutdown_reply_flags_t reply, cs_error_t want)
{
	struct trace t;
	pthread_t requester;
	open_cfg(&t);
	OK(corosync_cfg_trackstart(t.handle, 0));
	request = (__typeof__(request)){flags, want};
	EQUAL(pthread_create(&requester, NULL, request_shutdown, NULL), 0);
	if (flags != COROSYNC_CFG_SHUTDOWN_FLAG_IMMEDIATE) {
		EXPECT(&t, "shutdown %d", flags);
		cs_error_t err = corosync_cfg_replyto_shutdown(t.handle, reply);
		CHECK(err == CS_OK || (err == CS_ERR_LIBRARY && want == CS_OK));
	}
	pthread_join(requester, NULL);
	if (want == CS_OK) {
		EQUAL(corosync_cfg_dispatch(t.handle, CS_DISPATCH_BLOCKING), CS_ERR_LIBRARY);
		EQUAL(t.written, t.taken);
		step("await 1");
		step("start 1");
		await_hosts(1);
	} else {
		OK(corosync_cfg_trackstop(t.handle));
	}
	OK(corosync_cfg_finalize(t.handle));
}

ROW(one, cfg_shutdown)
{
	try_shutdown(COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST, COROSYNC_CFG_SHUTDOWN_FLAG_NO, CS_ERR_BUSY);
	try_shutdown(COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST, COROSYNC_CFG_SHUTDOWN_FLAG_YES, CS_OK);
	try_shutdown(COROSYNC_CFG_SHUTDOWN_FLAG_REGARDLESS, COROSYNC_CFG_SHUTDOWN_FLAG_NO, CS_OK);
	try_shutdown(COROSYNC_CFG_SHUTDOWN_FLAG_IMMEDIATE, COROSYNC_CFG_SHUTDOWN_FLAG_NO, CS_OK);
}
