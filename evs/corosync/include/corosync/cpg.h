/*
 * Closed process groups (-lcpg). A process joins a group, and then receives the group's messages
 * and changes of membership in the same order as all other members.
 */
#ifndef STAMPEDE_COROSYNC_CPG_H
#define STAMPEDE_COROSYNC_CPG_H

#include <netinet/in.h>
#include <sys/uio.h>

#include <corosync/corotypes.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CPG_MAX_NAME_LENGTH 128
#define CPG_MEMBERS_MAX 128
#define CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF 1 /* also report the present hosts after the join */

typedef uint64_t cpg_handle_t;
typedef uint64_t cpg_iteration_handle_t;

typedef enum { CPG_TYPE_UNORDERED, CPG_TYPE_FIFO, CPG_TYPE_AGREED, CPG_TYPE_SAFE } cpg_guarantee_t; /* all are safe */
typedef enum { CPG_FLOW_CONTROL_DISABLED, CPG_FLOW_CONTROL_ENABLED } cpg_flow_control_state_t;
typedef enum { CPG_ITERATION_NAME_ONLY = 1, CPG_ITERATION_ONE_GROUP, CPG_ITERATION_ALL } cpg_iteration_type_t;
typedef enum { CPG_MODEL_V1 = 1 } cpg_model_t;

typedef enum {
	CPG_REASON_UNDEFINED,
	CPG_REASON_JOIN,
	CPG_REASON_LEAVE,
	CPG_REASON_NODEDOWN, /* the host of the process was lost */
	CPG_REASON_NODEUP,   /* the host of the process was found */
	CPG_REASON_PROCDOWN  /* the process has ended or finalized its handle without leaving */
} cpg_reason_t;

/* Names are equal if their first length bytes are, which may include a final 0. */
struct cpg_name { uint32_t length; char value[CPG_MAX_NAME_LENGTH]; };
struct cpg_address { uint32_t nodeid, pid, reason; };
struct cpg_ring_id { uint32_t nodeid; uint64_t seq; }; /* the lowest host, and a number that grows with each change */
struct cpg_iteration_description_t { struct cpg_name group; uint32_t nodeid, pid; };

/* The message is aligned to 8 bytes, and the callback may change it. */
typedef void (*cpg_deliver_fn_t)(cpg_handle_t handle, const struct cpg_name *group, uint32_t nodeid, uint32_t pid, void *message, size_t length);
/* The members are sorted by nodeid and pid. */
typedef void (*cpg_confchg_fn_t)(cpg_handle_t handle, const struct cpg_name *group, const struct cpg_address *members, size_t member_cnt,
				 const struct cpg_address *left, size_t left_cnt, const struct cpg_address *joined, size_t joined_cnt);
/* This callback reports a change of hosts, after the changes of groups that it has caused. */
typedef void (*cpg_totem_confchg_fn_t)(cpg_handle_t handle, struct cpg_ring_id ring, uint32_t cnt, const uint32_t *nodeids);

typedef struct { cpg_deliver_fn_t cpg_deliver_fn; cpg_confchg_fn_t cpg_confchg_fn; } cpg_callbacks_t;
typedef struct { cpg_model_t model; } cpg_model_data_t;
typedef struct {
	cpg_model_t model;
	cpg_deliver_fn_t cpg_deliver_fn;
	cpg_confchg_fn_t cpg_confchg_fn;
	cpg_totem_confchg_fn_t cpg_totem_confchg_fn;
	unsigned flags;
} cpg_model_v1_data_t;

/* callbacks, data and each callback may be NULL. data points to a cpg_model_v1_data_t. */
cs_error_t cpg_initialize(cpg_handle_t *handle, cpg_callbacks_t *callbacks);
cs_error_t cpg_model_initialize(cpg_handle_t *handle, cpg_model_t model, cpg_model_data_t *data, void *context);
cs_error_t cpg_finalize(cpg_handle_t handle);
cs_error_t cpg_fd_get(cpg_handle_t handle, int *fd);
cs_error_t cpg_dispatch(cpg_handle_t handle, cs_dispatch_flags_t mode);
cs_error_t cpg_context_get(cpg_handle_t handle, void **context);
cs_error_t cpg_context_set(cpg_handle_t handle, void *context);
cs_error_t cpg_local_get(cpg_handle_t handle, unsigned *nodeid);

/* A handle is in one group at most, and a process is in a group once at most: CS_ERR_EXIST. */
cs_error_t cpg_join(cpg_handle_t handle, const struct cpg_name *group);
cs_error_t cpg_leave(cpg_handle_t handle, const struct cpg_name *group);
/* members must have room for CPG_MEMBERS_MAX entries. */
cs_error_t cpg_membership_get(cpg_handle_t handle, struct cpg_name *group, struct cpg_address *members, int *cnt);

/* After CS_ERR_TRY_AGAIN nothing was sent. Without a group, the message is dropped. */
cs_error_t cpg_mcast_joined(cpg_handle_t handle, cpg_guarantee_t guarantee, const struct iovec *pieces, unsigned cnt);
cs_error_t cpg_max_atomic_msgsize_get(cpg_handle_t handle, uint32_t *bytes); /* longer messages are sent in parts */
cs_error_t cpg_flow_control_state_get(cpg_handle_t handle, cpg_flow_control_state_t *state);
cs_error_t cpg_zcb_alloc(cpg_handle_t handle, size_t bytes, void **buffer);
cs_error_t cpg_zcb_mcast_joined(cpg_handle_t handle, cpg_guarantee_t guarantee, void *buffer, size_t length);
cs_error_t cpg_zcb_free(cpg_handle_t handle, void *buffer);

/* An iteration lists the groups as they were at its start, and ends with CS_ERR_NO_SECTIONS. group is NULL unless type is ONE_GROUP. */
cs_error_t cpg_iteration_initialize(cpg_handle_t handle, cpg_iteration_type_t type, const struct cpg_name *group, cpg_iteration_handle_t *iteration);
cs_error_t cpg_iteration_next(cpg_iteration_handle_t iteration, struct cpg_iteration_description_t *description);
cs_error_t cpg_iteration_finalize(cpg_iteration_handle_t iteration);

#ifdef __cplusplus
}
#endif

#endif
