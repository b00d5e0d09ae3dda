/* The calls of programs that need more than a test has, such as parts of the kernel, in their order. */
#include "conform.h"

/* await_line polls as an event loop does, and dispatches until there is a line. */
static const char *await_line(struct trace *t, int fd, cs_dispatch_flags_t mode)
{
	while (t->taken == t->written) {
		await_readable(fd);
		EQUAL(t->dispatch(t->handle, mode), CS_OK);
	}
	return trace_next(t);
}

static struct cpg_name *group_with_zero(const char *name)
{
	struct cpg_name *g = group(name);
	g->length++;
	return g;
}

/* await_all_members skips the changes of a group until all three hosts are in it. */
static void await_all_members(struct trace *t, int fd, cs_dispatch_flags_t mode)
{
	while (strstr(await_line(t, fd, mode), ") [1 2 3] -") == NULL)
		;
}

static struct { struct trace quorum, daemons, lockspace; corosync_cfg_handle_t cfg; int quorum_fd, daemons_fd, lockspace_fd; } dlm;

ROW(users, dlm_controld_starts)
{
	cmap_handle_t cmap;
	char *name;
	unsigned nodeid;
	uint8_t two_node;
	int fd;
	await_hosts(3);
	step("");
	OK(corosync_cfg_initialize(&dlm.cfg, &(corosync_cfg_callbacks_t){0}));
	OK(corosync_cfg_fd_get(dlm.cfg, &fd));
	OK(corosync_cfg_local_get(dlm.cfg, &nodeid));
	EQUAL(nodeid, host);
	OK(cmap_initialize(&cmap));
	OK(cmap_get_string(cmap, "totem.cluster_name", &name));
	free(name);
	OK(cmap_get_uint8(cmap, "quorum.two_node", &two_node));
	OK(cmap_finalize(cmap));
	open_quorum(&dlm.quorum, QUORUM_MODEL_V1);
	OK(quorum_fd_get(dlm.quorum.handle, &dlm.quorum_fd));
	OK(quorum_trackstart(dlm.quorum.handle, CS_TRACK_CHANGES));
	TEXT(await_line(&dlm.quorum, dlm.quorum_fd, CS_DISPATCH_ONE), "ring 1 [1 2 3] -[] +[]");
	TEXT(await_line(&dlm.quorum, dlm.quorum_fd, CS_DISPATCH_ONE), "quorate 1 ring 1 [1 2 3]");
	for (unsigned id = 1; id <= 3; id++)
		expect_address(dlm.cfg, id, id);

	struct trace *groups[] = {&dlm.daemons, &dlm.lockspace};
	int *fds[] = {&dlm.daemons_fd, &dlm.lockspace_fd};
	for (size_t i = 0; i < COUNT(groups); i++) {
		open_cpg(groups[i], CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF);
		OK(cpg_fd_get(groups[i]->handle, fds[i]));
		OK(cpg_join(groups[i]->handle, group_with_zero(i == 0 ? "dlm:controld" : "dlm:ls:test")));
		await_all_members(groups[i], *fds[i], CS_DISPATCH_ALL);
		while (groups[i]->seq == 0)
			await_line(groups[i], *fds[i], CS_DISPATCH_ALL);
		EQUAL(groups[i]->seq, dlm.quorum.seq);
		groups[i]->taken = groups[i]->written;
	}
	step("");
}

ROW(users, operator_runs_tools) { step("tools"); }

ROW(users, sbd_watches)
{
	struct trace keys, cluster;
	cmap_track_handle_t two_node, device;
	votequorum_handle_t votes;
	int fd;
	open_cpg(&cluster, 0);
	OK(cpg_fd_get(cluster.handle, &fd));
	OK(cpg_local_get(cluster.handle, &(unsigned){0}));
	OK(cpg_join(cluster.handle, group_with_zero("sbd:cluster")));
	open_cmap(&keys);
	enum { ANY = CMAP_TRACK_DELETE | CMAP_TRACK_MODIFY | CMAP_TRACK_ADD };
	OK(cmap_track_add(keys.handle, "quorum.two_node", ANY, trace_key, &keys, &two_node));
	OK(cmap_track_add(keys.handle, "quorum.device.model", ANY, trace_key, &keys, &device));
	OK(cmap_fd_get(keys.handle, &(int){0}));
	OK(cmap_get_uint8(keys.handle, "quorum.two_node", &(uint8_t){0}));
	RETURNS(cmap_get_string(keys.handle, "quorum.device.model", &(char *){NULL}), CS_ERR_NOT_EXIST);
	RETURNS(cmap_get_uint32(keys.handle, "quorum.device.sync_timeout", &(uint32_t){0}), CS_ERR_NOT_EXIST);
	OK(votequorum_initialize(&votes, NULL));
	await_all_members(&cluster, fd, CS_DISPATCH_ONE);
	for (int heartbeat = 0; heartbeat < 3; heartbeat++)
		OK(votequorum_getinfo(votes, 0, &(struct votequorum_info){0}));
	step("");
	OK(votequorum_finalize(votes));
	OK(cmap_track_delete(keys.handle, two_node));
	OK(cmap_track_delete(keys.handle, device));
	OK(cmap_finalize(keys.handle));
	OK(cpg_finalize(cluster.handle));
}

/* read_nodes returns the node list as pmxcfs reads it, which needs the keys of each node together. */
static const char *read_nodes(cmap_handle_t h)
{
	static char list[256];
	char key[CMAP_KEYNAME_MAXLEN + 1], field[CMAP_KEYNAME_MAXLEN + 1], *text, *to = list;
	cmap_iter_handle_t it;
	cmap_value_types_t type;
	unsigned index;
	uint32_t number;
	OK(cmap_iter_init(h, "nodelist.node.", &it));
	while (cmap_iter_next(h, it, key, &(size_t){0}, &type) == CS_OK) {
		CHECK(sscanf(key, "nodelist.node.%u.%s", &index, field) == 2 && to < list + 200);
		if (strcmp(field, "nodeid") == 0 || strcmp(field, "quorum_votes") == 0) {
			OK(cmap_get_uint32(h, key, &number));
			to += sprintf(to, "%u ", number);
		} else if (strcmp(field, "name") == 0) {
			OK(cmap_get_string(h, key, &text));
			to += sprintf(to, "%.9s ", text);
			free(text);
		}
	}
	OK(cmap_iter_finalize(h, it));
	return list;
}

ROW(users, pmxcfs_replicates)
{
	struct trace quorum, keys, files;
	cmap_track_handle_t nodes, version;
	uint64_t number;
	int fd;
	open_quorum(&quorum, QUORUM_MODEL_V0);
	OK(quorum_trackstart(quorum.handle, CS_TRACK_CHANGES));
	OK(quorum_fd_get(quorum.handle, &fd));
	TEXT(await_line(&quorum, fd, CS_DISPATCH_ALL), "quorate 1 [1 2 3]");
	open_cmap(&keys);
	OK(cmap_context_set(keys.handle, &keys));
	enum { ANY = CMAP_TRACK_DELETE | CMAP_TRACK_MODIFY | CMAP_TRACK_ADD };
	OK(cmap_track_add(keys.handle, "nodelist.node.", ANY | CMAP_TRACK_PREFIX, trace_key, &keys, &nodes));
	OK(cmap_track_add(keys.handle, "totem.config_version", ANY, trace_key, &keys, &version));
	OK(cmap_get_uint64(keys.handle, "totem.config_version", &number));
	EQUAL(number, 7);
	TEXT(read_nodes(keys.handle), "host1 1 1 host2 2 1 host3 3 1 ");

	open_cpg(&files, 0);
	OK(cpg_local_get(files.handle, &(unsigned){0}));
	OK(cpg_join(files.handle, group_with_zero("pve_dcdb_v1")));
	OK(cpg_fd_get(files.handle, &fd));
	await_all_members(&files, fd, CS_DISPATCH_ALL);
	enum { HEADER = 48, FILE_BYTES = 1 << 20 }; /* its longest file */
	uint8_t *message = pattern(HEADER + FILE_BYTES);
	struct iovec pieces[] = {{message, HEADER}, {message + HEADER, FILE_BYTES}};
	if (host == 1)
		OK(cpg_mcast_joined(files.handle, CPG_TYPE_AGREED, pieces, 2));
	free(message);
	TEXT(await_line(&files, fd, CS_DISPATCH_ALL), "1 says %d bytes", HEADER + FILE_BYTES);
	step("");
	OK(cpg_leave(files.handle, group_with_zero("pve_dcdb_v1")));
	OK(cpg_finalize(files.handle));
	OK(cmap_track_delete(keys.handle, nodes));
	OK(cmap_track_delete(keys.handle, version));
	OK(cmap_finalize(keys.handle));
	OK(quorum_finalize(quorum.handle));
}

/* dlm_controld removes a host, and recovers once the ring ids of its groups and of quorum are equal. */
ROW(users, dlm_controld_recovers)
{
	step("");
	if (host == 1)
		OK(corosync_cfg_kill_node(dlm.cfg, 3, "dlm_controld"));
	step("await 3");
	if (host != 3) {
		TEXT(await_line(&dlm.daemons, dlm.daemons_fd, CS_DISPATCH_ALL), "dlm:controld(13) [1 2] -[3/nodedown] +[]");
		TEXT(await_line(&dlm.lockspace, dlm.lockspace_fd, CS_DISPATCH_ALL), "dlm:ls:test(12) [1 2] -[3/nodedown] +[]");
		TEXT(await_line(&dlm.daemons, dlm.daemons_fd, CS_DISPATCH_ALL), "ring 1 [1 2]");
		TEXT(await_line(&dlm.lockspace, dlm.lockspace_fd, CS_DISPATCH_ALL), "ring 1 [1 2]");
		TEXT(await_line(&dlm.quorum, dlm.quorum_fd, CS_DISPATCH_ONE), "ring 1 [1 2] -[3] +[]");
		TEXT(await_line(&dlm.quorum, dlm.quorum_fd, CS_DISPATCH_ONE), "quorate 1 ring 1 [1 2]");
		CHECK(dlm.daemons.seq == dlm.quorum.seq && dlm.lockspace.seq == dlm.quorum.seq);
	}
	step("");
	cs_error_t want = host == 3 ? CS_ERR_LIBRARY : CS_OK;
	RETURNS(cpg_leave(dlm.lockspace.handle, group_with_zero("dlm:ls:test")), want);
	EQUAL(cpg_finalize(dlm.lockspace.handle), want);
	EQUAL(cpg_finalize(dlm.daemons.handle), want);
	RETURNS(quorum_trackstop(dlm.quorum.handle), want);
	OK(quorum_finalize(dlm.quorum.handle));
	OK(corosync_cfg_finalize(dlm.cfg));
}
