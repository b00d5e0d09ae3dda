/* Numbers and layouts, which the compiler checks, and libcorosync_common. */
#include "conform.h"

#include <errno.h>
#include <stddef.h>

#define IS(name, value) _Static_assert((name) == (value), #name);
IS(CS_OK, 1) IS(CS_ERR_LIBRARY, 2) IS(CS_ERR_VERSION, 3) IS(CS_ERR_INIT, 4) IS(CS_ERR_TIMEOUT, 5) IS(CS_ERR_TRY_AGAIN, 6)
IS(CS_ERR_INVALID_PARAM, 7) IS(CS_ERR_NO_MEMORY, 8) IS(CS_ERR_BAD_HANDLE, 9) IS(CS_ERR_BUSY, 10) IS(CS_ERR_ACCESS, 11)
IS(CS_ERR_NOT_EXIST, 12) IS(CS_ERR_NAME_TOO_LONG, 13) IS(CS_ERR_EXIST, 14) IS(CS_ERR_NO_SPACE, 15) IS(CS_ERR_INTERRUPT, 16)
IS(CS_ERR_NAME_NOT_FOUND, 17) IS(CS_ERR_NO_RESOURCES, 18) IS(CS_ERR_NOT_SUPPORTED, 19) IS(CS_ERR_BAD_OPERATION, 20)
IS(CS_ERR_FAILED_OPERATION, 21) IS(CS_ERR_MESSAGE_ERROR, 22) IS(CS_ERR_QUEUE_FULL, 23) IS(CS_ERR_QUEUE_NOT_AVAILABLE, 24)
IS(CS_ERR_BAD_FLAGS, 25) IS(CS_ERR_TOO_BIG, 26) IS(CS_ERR_NO_SECTIONS, 27) IS(CS_ERR_CONTEXT_NOT_FOUND, 28) IS(CS_ERR_TOO_MANY_GROUPS, 30)
IS(CS_ERR_SECURITY, 100)
IS(CS_DISPATCH_ONE, 1) IS(CS_DISPATCH_ALL, 2) IS(CS_DISPATCH_BLOCKING, 3) IS(CS_DISPATCH_ONE_NONBLOCKING, 4)
IS(CS_TRACK_CURRENT, 1) IS(CS_TRACK_CHANGES, 2) IS(CS_TRACK_CHANGES_ONLY, 4)
IS(CPG_TYPE_UNORDERED, 0) IS(CPG_TYPE_FIFO, 1) IS(CPG_TYPE_AGREED, 2) IS(CPG_TYPE_SAFE, 3)
IS(CPG_FLOW_CONTROL_DISABLED, 0) IS(CPG_FLOW_CONTROL_ENABLED, 1)
IS(CPG_REASON_UNDEFINED, 0) IS(CPG_REASON_JOIN, 1) IS(CPG_REASON_LEAVE, 2) IS(CPG_REASON_NODEDOWN, 3) IS(CPG_REASON_NODEUP, 4)
IS(CPG_REASON_PROCDOWN, 5)
IS(CPG_ITERATION_NAME_ONLY, 1) IS(CPG_ITERATION_ONE_GROUP, 2) IS(CPG_ITERATION_ALL, 3)
IS(CPG_MODEL_V1, 1) IS(CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF, 1) IS(CPG_MAX_NAME_LENGTH, 128) IS(CPG_MEMBERS_MAX, 128)
IS(QUORUM_MODEL_V0, 0) IS(QUORUM_MODEL_V1, 1) IS(QUORUM_FREE, 0) IS(QUORUM_SET, 1)
IS(VOTEQUORUM_INFO_TWONODE, 1) IS(VOTEQUORUM_INFO_QUORATE, 2) IS(VOTEQUORUM_INFO_WAIT_FOR_ALL, 4) IS(VOTEQUORUM_INFO_LAST_MAN_STANDING, 8)
IS(VOTEQUORUM_INFO_AUTO_TIE_BREAKER, 16) IS(VOTEQUORUM_INFO_ALLOW_DOWNSCALE, 32) IS(VOTEQUORUM_INFO_QDEVICE_REGISTERED, 64)
IS(VOTEQUORUM_INFO_QDEVICE_ALIVE, 128) IS(VOTEQUORUM_INFO_QDEVICE_CAST_VOTE, 256) IS(VOTEQUORUM_INFO_QDEVICE_MASTER_WINS, 512)
IS(VOTEQUORUM_NODESTATE_MEMBER, 1) IS(VOTEQUORUM_NODESTATE_DEAD, 2) IS(VOTEQUORUM_NODESTATE_LEAVING, 3)
IS(VOTEQUORUM_QDEVICE_NODEID, 0) IS(VOTEQUORUM_QDEVICE_MAX_NAME_LEN, 255) IS(VOTEQUORUM_QDEVICE_DEFAULT_TIMEOUT, 10000)
IS(VOTEQUORUM_QDEVICE_DEFAULT_SYNC_TIMEOUT, 30000)
IS(CMAP_VALUETYPE_INT8, 1) IS(CMAP_VALUETYPE_UINT8, 2) IS(CMAP_VALUETYPE_INT16, 3) IS(CMAP_VALUETYPE_UINT16, 4) IS(CMAP_VALUETYPE_INT32, 5)
IS(CMAP_VALUETYPE_UINT32, 6) IS(CMAP_VALUETYPE_INT64, 7) IS(CMAP_VALUETYPE_UINT64, 8) IS(CMAP_VALUETYPE_FLOAT, 9)
IS(CMAP_VALUETYPE_DOUBLE, 10) IS(CMAP_VALUETYPE_STRING, 11) IS(CMAP_VALUETYPE_BINARY, 12)
IS(CMAP_TRACK_DELETE, 1) IS(CMAP_TRACK_MODIFY, 2) IS(CMAP_TRACK_ADD, 4) IS(CMAP_TRACK_PREFIX, 8)
IS(CMAP_MAP_DEFAULT, 0) IS(CMAP_MAP_ICMAP, 0) IS(CMAP_MAP_STATS, 1) IS(CMAP_KEYNAME_MINLEN, 3) IS(CMAP_KEYNAME_MAXLEN, 255)
IS(COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST, 0) IS(COROSYNC_CFG_SHUTDOWN_FLAG_REGARDLESS, 1) IS(COROSYNC_CFG_SHUTDOWN_FLAG_IMMEDIATE, 2)
IS(COROSYNC_CFG_SHUTDOWN_FLAG_NO, 0) IS(COROSYNC_CFG_SHUTDOWN_FLAG_YES, 1)
IS(CFG_NODE_STATUS_V1, 1) IS(CFG_MAX_HOST_LEN, 256) IS(CFG_MAX_LINKS, 8)
IS(sizeof(cpg_handle_t), 8) IS(sizeof(cpg_iteration_handle_t), 8) IS(sizeof(quorum_handle_t), 8) IS(sizeof(votequorum_handle_t), 8)
IS(sizeof(cmap_handle_t), 8) IS(sizeof(cmap_iter_handle_t), 8) IS(sizeof(cmap_track_handle_t), 8) IS(sizeof(corosync_cfg_handle_t), 8)

#ifdef __LP64__
#define SIZE(size, alignment) _Static_assert(sizeof(T) == (size) && _Alignof(T) == (alignment), "size");
#define AT(member, offset, size) _Static_assert(offsetof(T, member) == (offset) && sizeof(((T *)0)->member) == (size), #member);
#define LAYOUT(type, checks) { typedef type T; checks }

__attribute__((unused)) static void check_layouts(void)
{
	LAYOUT(cs_name_t, SIZE(258, 2) AT(length, 0, 2) AT(value, 2, 256))
	LAYOUT(struct cpg_name, SIZE(132, 4) AT(length, 0, 4) AT(value, 4, 128))
	LAYOUT(struct cpg_address, SIZE(12, 4) AT(nodeid, 0, 4) AT(pid, 4, 4) AT(reason, 8, 4))
	LAYOUT(struct cpg_ring_id, SIZE(16, 8) AT(nodeid, 0, 4) AT(seq, 8, 8))
	LAYOUT(struct cpg_iteration_description_t, SIZE(140, 4) AT(group, 0, 132) AT(nodeid, 132, 4) AT(pid, 136, 4))
	LAYOUT(cpg_callbacks_t, SIZE(16, 8) AT(cpg_deliver_fn, 0, 8) AT(cpg_confchg_fn, 8, 8))
	LAYOUT(cpg_model_data_t, SIZE(4, 4) AT(model, 0, 4))
	LAYOUT(cpg_model_v1_data_t, SIZE(40, 8) AT(model, 0, 4) AT(cpg_deliver_fn, 8, 8) AT(cpg_confchg_fn, 16, 8)
	       AT(cpg_totem_confchg_fn, 24, 8) AT(flags, 32, 4))
	LAYOUT(struct quorum_ring_id, SIZE(16, 8) AT(nodeid, 0, 4) AT(seq, 8, 8))
	LAYOUT(quorum_callbacks_t, SIZE(8, 8) AT(quorum_notify_fn, 0, 8))
	LAYOUT(quorum_model_data_t, SIZE(4, 4) AT(model, 0, 4))
	LAYOUT(quorum_model_v0_data_t, SIZE(16, 8) AT(model, 0, 4) AT(quorum_notify_fn, 8, 8))
	LAYOUT(quorum_model_v1_data_t, SIZE(24, 8) AT(model, 0, 4) AT(quorum_notify_fn, 8, 8) AT(nodelist_notify_fn, 16, 8))
	LAYOUT(struct votequorum_info, SIZE(292, 4) AT(node_id, 0, 4) AT(node_state, 4, 4) AT(node_votes, 8, 4) AT(node_expected_votes, 12, 4)
	       AT(highest_expected, 16, 4) AT(total_votes, 20, 4) AT(quorum, 24, 4) AT(flags, 28, 4) AT(qdevice_votes, 32, 4)
	       AT(qdevice_name, 36, 255))
	LAYOUT(votequorum_node_t, SIZE(8, 4) AT(nodeid, 0, 4) AT(state, 4, 4))
	LAYOUT(votequorum_ring_id_t, SIZE(16, 8) AT(nodeid, 0, 4) AT(seq, 8, 8))
	LAYOUT(votequorum_callbacks_t, SIZE(24, 8) AT(votequorum_quorum_notify_fn, 0, 8) AT(votequorum_expectedvotes_notify_fn, 8, 8)
	       AT(votequorum_nodelist_notify_fn, 16, 8))
	LAYOUT(struct cmap_notify_value, SIZE(24, 8) AT(type, 0, 4) AT(len, 8, 8) AT(data, 16, 8))
	LAYOUT(corosync_cfg_callbacks_t, SIZE(8, 8) AT(corosync_cfg_shutdown_callback, 0, 8))
	LAYOUT(corosync_cfg_node_address_t, SIZE(32, 4) AT(address_length, 0, 4) AT(address, 4, 28))
	LAYOUT(struct corosync_knet_link_status_v1, SIZE(520, 4) AT(enabled, 0, 1) AT(connected, 1, 1) AT(dynconnected, 2, 1) AT(mtu, 4, 4)
	       AT(src_ipaddr, 8, 256) AT(dst_ipaddr, 264, 256))
	LAYOUT(struct corosync_cfg_node_status_v1, SIZE(4176, 4) AT(version, 0, 4) AT(nodeid, 4, 4) AT(reachable, 8, 1) AT(remote, 9, 1)
	       AT(external, 10, 1) AT(onwire_min, 11, 1) AT(onwire_max, 12, 1) AT(onwire_ver, 13, 1) AT(link_status, 16, 4160))
}
#endif

ROW(one, error_texts)
{
	TEXT(cs_strerror(CS_OK), "success");
	TEXT(cs_strerror(CS_ERR_TRY_AGAIN), "CS_ERR_TRY_AGAIN");
	TEXT(cs_strerror(CS_ERR_SECURITY), "CS_ERR_SECURITY");
	for (int e = 0; e <= 101; e++) {
		bool known = (e >= 2 && e <= 28) || e == 30 || e == 100;
		if (known)
			CHECK(strncmp(cs_strerror((cs_error_t)e), "CS_ERR_", 7) == 0);
		else if (e != CS_OK)
			TEXT(cs_strerror((cs_error_t)e), "unknown error");
	}
}

ROW(one, errors_of_errno)
{
	static const int qb[200] = {[0] = 1, [EBADF] = 9, [ENOMEM] = 8, [ENOMSG] = 6, [ENOBUFS] = 6, [ETIMEDOUT] = 6, [EAGAIN] = 6,
				    [EBADE] = 21, [ETIME] = 5, [EINVAL] = 7, [EBUSY] = 10, [EACCES] = 11, [EOVERFLOW] = 13, [EEXIST] = 14,
				    [ENOSPC] = 15, [EINTR] = 16, [ENOENT] = 12, [ENODEV] = 12, [ENOSYS] = 19, [ENOTSUP] = 19,
				    [EBADMSG] = 22, [EMSGSIZE] = 26, [E2BIG] = 26};
	static const int hdb[200] = {[0] = 1, [EBADF] = 9, [ENOMEM] = 8, [EMFILE] = 18, [EACCES] = 11};
	for (int e = 0; e < 200; e++) {
		EQUAL(qb_to_cs_error(-e), qb[e] != 0 ? qb[e] : CS_ERR_LIBRARY);
		EQUAL(hdb_error_to_cs(-e), hdb[e] != 0 ? hdb[e] : CS_ERR_LIBRARY);
	}
	EQUAL(qb_to_cs_error(5), CS_OK);
}
