/*
 * Extended virtual synchrony: programs on the hosts of a cluster receive messages, and
 * changes of the membership, in the same order. The interface is that of Corosync 1.x, in
 * source and binary. evs_overview(8) is the introduction, and each function has a manual
 * page with its errors.
 *
 * All functions may be called from any thread and from callbacks, but not from a signal
 * handler. Arguments belong to the caller and can be reused when the call returns.
 */
#ifndef STAMPEDE_COROSYNC_EVS_H
#define STAMPEDE_COROSYNC_EVS_H

#include <inttypes.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include <stampede/corotypes.h>
#include <stampede/hdb.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef uint64_t evs_handle_t;

/* The order in which a message is delivered. Any other value means AGREED. */
typedef enum {
	EVS_TYPE_UNORDERED, /* as soon as it arrives */
	EVS_TYPE_FIFO,      /* after what the same processor sent before */
	EVS_TYPE_AGREED,    /* in the same order at all processors */
	EVS_TYPE_SAFE       /* in that order, when all members have it */
} evs_guarantee_t;

#ifndef TOTEMIP_ADDRLEN
#define TOTEMIP_ADDRLEN (sizeof(struct in6_addr))
#endif

/* The name of a group. All 32 bytes count, also those after a zero byte. */
struct evs_group {
	char key[32];
};
typedef struct evs_group evs_group_t;

/* Identifies a configuration. No two configurations have the same one. */
struct evs_ring_id {
	unsigned int nodeid;
	__extension__ unsigned long long seq; /* C89 does not have this type */
};

/* A message. msg is aligned to 8 bytes and valid until the function returns. */
typedef void (*evs_deliver_fn_t)(hdb_handle_t handle, unsigned int nodeid,
				 const void *msg, size_t msg_len);

/* A configuration. The lists and ring_id are valid until the function returns. */
typedef void (*evs_confchg_fn_t)(
	hdb_handle_t handle,
	const unsigned int *member_list, size_t member_list_entries,
	const unsigned int *left_list, size_t left_list_entries,
	const unsigned int *joined_list, size_t joined_list_entries,
	const struct evs_ring_id *ring_id);

/* Either function may be NULL: such events are dropped. */
typedef struct {
	evs_deliver_fn_t evs_deliver_fn;
	evs_confchg_fn_t evs_confchg_fn;
} evs_callbacks_t;

/* Connects to the daemon. Blocks for one round trip, 5 seconds at most. */
cs_error_t evs_initialize(evs_handle_t *handle, evs_callbacks_t *callbacks);

/* Closes the handle. Blocks until accepted messages are sent, one second at most. */
cs_error_t evs_finalize(evs_handle_t handle);

/* Gets a descriptor that is readable while there are events. It belongs to the library. */
cs_error_t evs_fd_get(evs_handle_t handle, int *fd);

/* A pointer of the program that is stored with the handle. */
cs_error_t evs_context_get(evs_handle_t handle, void **context);
cs_error_t evs_context_set(evs_handle_t handle, void *context);

/* Calls the callbacks for events in this thread. Whether it blocks depends on dispatch_types. */
cs_error_t evs_dispatch(evs_handle_t handle, cs_dispatch_flags_t dispatch_types);

/* Join and leave groups, up to 50 in one join. Block for one round trip to the daemon. */
cs_error_t evs_join(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt);
cs_error_t evs_leave(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt);

/*
 * Send a message to the groups that are joined, or to any groups. If the send queue is full,
 * they return CS_ERR_TRY_AGAIN and do not block.
 */
cs_error_t evs_mcast_joined(evs_handle_t handle, evs_guarantee_t guarantee,
			    const struct iovec *iovec, unsigned int iov_len);
cs_error_t evs_mcast_groups(evs_handle_t handle, evs_guarantee_t guarantee,
			    const struct evs_group *groups, size_t group_cnt,
			    const struct iovec *iovec, unsigned int iov_len);

/* Gets the ids of the current members. Blocks for one round trip to the daemon. */
cs_error_t evs_membership_get(evs_handle_t handle, unsigned int *local_nodeid,
			      unsigned int *member_list, size_t *member_list_entries);

#ifdef __cplusplus
}
#endif

#endif
