/* The votes from which quorum follows, and the device that may add some (-lvotequorum). */
#ifndef STAMPEDE_COROSYNC_VOTEQUORUM_H
#define STAMPEDE_COROSYNC_VOTEQUORUM_H

#include <corosync/corotypes.h>

#ifdef __cplusplus
extern "C" {
#endif

#define VOTEQUORUM_INFO_TWONODE 1
#define VOTEQUORUM_INFO_QUORATE 2
#define VOTEQUORUM_INFO_WAIT_FOR_ALL 4
#define VOTEQUORUM_INFO_LAST_MAN_STANDING 8
#define VOTEQUORUM_INFO_AUTO_TIE_BREAKER 16
#define VOTEQUORUM_INFO_ALLOW_DOWNSCALE 32
#define VOTEQUORUM_INFO_QDEVICE_REGISTERED 64
#define VOTEQUORUM_INFO_QDEVICE_ALIVE 128
#define VOTEQUORUM_INFO_QDEVICE_CAST_VOTE 256
#define VOTEQUORUM_INFO_QDEVICE_MASTER_WINS 512

#define VOTEQUORUM_NODESTATE_MEMBER 1
#define VOTEQUORUM_NODESTATE_DEAD 2
#define VOTEQUORUM_NODESTATE_LEAVING 3

#define VOTEQUORUM_QDEVICE_NODEID 0
#define VOTEQUORUM_QDEVICE_MAX_NAME_LEN 255
#define VOTEQUORUM_QDEVICE_DEFAULT_TIMEOUT 10000      /* ms */
#define VOTEQUORUM_QDEVICE_DEFAULT_SYNC_TIMEOUT 30000 /* ms */

typedef uint64_t votequorum_handle_t;
typedef struct { uint32_t nodeid, state; } votequorum_node_t;
typedef struct { uint32_t nodeid; uint64_t seq; } votequorum_ring_id_t;

struct votequorum_info {
	unsigned node_id, node_state, node_votes, node_expected_votes;
	unsigned highest_expected, total_votes, quorum, flags;
	unsigned qdevice_votes;
	char qdevice_name[VOTEQUORUM_QDEVICE_MAX_NAME_LEN];
};

/* context is the argument of votequorum_trackstart. The list of the first callback includes lost hosts. */
typedef void (*votequorum_quorum_notification_fn_t)(votequorum_handle_t handle, uint64_t context, uint32_t quorate, uint32_t cnt, votequorum_node_t *nodes);
typedef void (*votequorum_expectedvotes_notification_fn_t)(votequorum_handle_t handle, uint64_t context, uint32_t votes);
typedef void (*votequorum_nodelist_notification_fn_t)(votequorum_handle_t handle, uint64_t context, votequorum_ring_id_t ring, uint32_t cnt, uint32_t *nodeids);

typedef struct {
	votequorum_quorum_notification_fn_t votequorum_quorum_notify_fn;
	votequorum_expectedvotes_notification_fn_t votequorum_expectedvotes_notify_fn;
	votequorum_nodelist_notification_fn_t votequorum_nodelist_notify_fn;
} votequorum_callbacks_t;

cs_error_t votequorum_initialize(votequorum_handle_t *handle, votequorum_callbacks_t *callbacks); /* callbacks may be NULL */
cs_error_t votequorum_finalize(votequorum_handle_t handle);
cs_error_t votequorum_fd_get(votequorum_handle_t handle, int *fd);
cs_error_t votequorum_dispatch(votequorum_handle_t handle, cs_dispatch_flags_t mode);
cs_error_t votequorum_context_get(votequorum_handle_t handle, void **context);
cs_error_t votequorum_context_set(votequorum_handle_t handle, void *context);

cs_error_t votequorum_getinfo(votequorum_handle_t handle, unsigned nodeid, struct votequorum_info *info); /* nodeid 0 is this host */
cs_error_t votequorum_setexpected(votequorum_handle_t handle, unsigned votes);
cs_error_t votequorum_setvotes(votequorum_handle_t handle, unsigned nodeid, unsigned votes);
cs_error_t votequorum_trackstart(votequorum_handle_t handle, uint64_t context, unsigned flags);
cs_error_t votequorum_trackstop(votequorum_handle_t handle);

cs_error_t votequorum_qdevice_register(votequorum_handle_t handle, const char *name);
cs_error_t votequorum_qdevice_unregister(votequorum_handle_t handle, const char *name);
cs_error_t votequorum_qdevice_update(votequorum_handle_t handle, const char *old_name, const char *new_name);
/* The vote counts only if ring is the present one. */
cs_error_t votequorum_qdevice_poll(votequorum_handle_t handle, const char *name, unsigned cast_vote, votequorum_ring_id_t ring);
cs_error_t votequorum_qdevice_master_wins(votequorum_handle_t handle, const char *name, unsigned allow);

#ifdef __cplusplus
}
#endif

#endif
