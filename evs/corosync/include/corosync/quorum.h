/* Whether this part of the cluster has enough votes to act (-lquorum). */
#ifndef STAMPEDE_COROSYNC_QUORUM_H
#define STAMPEDE_COROSYNC_QUORUM_H

#include <corosync/corotypes.h>

#ifdef __cplusplus
extern "C" {
#endif

#define QUORUM_FREE 0 /* no quorum is configured: every part may act */
#define QUORUM_SET 1

typedef uint64_t quorum_handle_t;
typedef enum { QUORUM_MODEL_V0, QUORUM_MODEL_V1 } quorum_model_t;
struct quorum_ring_id { uint32_t nodeid; uint64_t seq; }; /* equal to the cpg_ring_id of the same hosts */

/* Lists of hosts are sorted. With model V1, a change of hosts is reported before its quorum. */
typedef void (*quorum_notification_fn_t)(quorum_handle_t handle, uint32_t quorate, uint64_t seq, uint32_t cnt, uint32_t *nodeids);
typedef void (*quorum_v1_quorum_notification_fn_t)(quorum_handle_t handle, uint32_t quorate, struct quorum_ring_id ring, uint32_t cnt,
						   const uint32_t *nodeids);
typedef void (*quorum_v1_nodelist_notification_fn_t)(quorum_handle_t handle, struct quorum_ring_id ring, uint32_t member_cnt, const uint32_t *members,
						     uint32_t joined_cnt, const uint32_t *joined, uint32_t left_cnt, const uint32_t *left);

typedef struct { quorum_notification_fn_t quorum_notify_fn; } quorum_callbacks_t;
typedef struct { quorum_model_t model; } quorum_model_data_t;
typedef struct { quorum_model_t model; quorum_notification_fn_t quorum_notify_fn; } quorum_model_v0_data_t;
typedef struct {
	quorum_model_t model;
	quorum_v1_quorum_notification_fn_t quorum_notify_fn;
	quorum_v1_nodelist_notification_fn_t nodelist_notify_fn;
} quorum_model_v1_data_t;

/* data points to the structure of the model. *type becomes QUORUM_FREE or QUORUM_SET. Both may be NULL. */
cs_error_t quorum_initialize(quorum_handle_t *handle, quorum_callbacks_t *callbacks, uint32_t *type);
cs_error_t quorum_model_initialize(quorum_handle_t *handle, quorum_model_t model, quorum_model_data_t *data, uint32_t *type, void *context);
cs_error_t quorum_finalize(quorum_handle_t handle);
cs_error_t quorum_fd_get(quorum_handle_t handle, int *fd);
cs_error_t quorum_dispatch(quorum_handle_t handle, cs_dispatch_flags_t mode);
cs_error_t quorum_context_get(quorum_handle_t handle, const void **context);
cs_error_t quorum_context_set(quorum_handle_t handle, const void *context);

cs_error_t quorum_getquorate(quorum_handle_t handle, int *quorate);
/* With CS_TRACK_CURRENT or CS_TRACK_CHANGES, the first events report the present state. */
cs_error_t quorum_trackstart(quorum_handle_t handle, unsigned flags);
cs_error_t quorum_trackstop(quorum_handle_t handle);

#ifdef __cplusplus
}
#endif

#endif
