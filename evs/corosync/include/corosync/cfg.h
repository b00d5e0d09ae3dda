/* The addresses and links of hosts, and control of their daemons (-lcfg). */
#ifndef STAMPEDE_COROSYNC_CFG_H
#define STAMPEDE_COROSYNC_CFG_H

#include <netinet/in.h>

#include <corosync/corotypes.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CFG_MAX_HOST_LEN 256
#define CFG_MAX_LINKS 8

typedef uint64_t corosync_cfg_handle_t;

typedef enum {
	COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST,    /* ask the handles that track; one refusal is CS_ERR_BUSY */
	COROSYNC_CFG_SHUTDOWN_FLAG_REGARDLESS, /* ask, and stop whatever they reply */
	COROSYNC_CFG_SHUTDOWN_FLAG_IMMEDIATE   /* do not ask */
} corosync_cfg_shutdown_flags_t;
typedef enum { COROSYNC_CFG_SHUTDOWN_FLAG_NO, COROSYNC_CFG_SHUTDOWN_FLAG_YES } corosync_cfg_shutdown_reply_flags_t;
typedef enum { CFG_NODE_STATUS_V1 = 1 } corosync_cfg_node_status_version_t;

typedef void (*corosync_cfg_shutdown_callback_t)(corosync_cfg_handle_t handle, corosync_cfg_shutdown_flags_t flags);
typedef struct { corosync_cfg_shutdown_callback_t corosync_cfg_shutdown_callback; } corosync_cfg_callbacks_t;

/* address is a sockaddr_in or a sockaddr_in6 without a port. */
typedef struct { int address_length; char address[sizeof(struct sockaddr_in6)]; } corosync_cfg_node_address_t;

struct corosync_knet_link_status_v1 {
	uint8_t enabled, connected, dynconnected;
	unsigned mtu;
	char src_ipaddr[CFG_MAX_HOST_LEN], dst_ipaddr[CFG_MAX_HOST_LEN];
};

struct corosync_cfg_node_status_v1 {
	corosync_cfg_node_status_version_t version;
	unsigned nodeid;
	uint8_t reachable, remote, external, onwire_min, onwire_max, onwire_ver;
	struct corosync_knet_link_status_v1 link_status[CFG_MAX_LINKS];
};

cs_error_t corosync_cfg_initialize(corosync_cfg_handle_t *handle, const corosync_cfg_callbacks_t *callbacks); /* callbacks may be NULL */
cs_error_t corosync_cfg_finalize(corosync_cfg_handle_t handle);
cs_error_t corosync_cfg_fd_get(corosync_cfg_handle_t handle, int32_t *fd);
cs_error_t corosync_cfg_dispatch(corosync_cfg_handle_t handle, cs_dispatch_flags_t mode);

cs_error_t corosync_cfg_local_get(corosync_cfg_handle_t handle, unsigned *nodeid);
/* nodeid 0 is this host. addresses has room for max entries. */
cs_error_t corosync_cfg_get_node_addrs(corosync_cfg_handle_t handle, unsigned nodeid, size_t max, int *cnt, corosync_cfg_node_address_t *addresses);
/* status points to a struct corosync_cfg_node_status_v1. */
cs_error_t corosync_cfg_node_status_get(corosync_cfg_handle_t handle, unsigned nodeid, corosync_cfg_node_status_version_t version, void *status);
/* This function describes each link of this host. The caller frees both arrays and their strings. */
cs_error_t corosync_cfg_ring_status_get(corosync_cfg_handle_t handle, char ***names, char ***status, unsigned *cnt);

/* A handle that tracks is asked before the daemon stops, and must reply. */
cs_error_t corosync_cfg_trackstart(corosync_cfg_handle_t handle, uint8_t flags);
cs_error_t corosync_cfg_trackstop(corosync_cfg_handle_t handle);
cs_error_t corosync_cfg_try_shutdown(corosync_cfg_handle_t handle, corosync_cfg_shutdown_flags_t flags);
cs_error_t corosync_cfg_replyto_shutdown(corosync_cfg_handle_t handle, corosync_cfg_shutdown_reply_flags_t reply);
cs_error_t corosync_cfg_kill_node(corosync_cfg_handle_t handle, unsigned nodeid, const char *reason); /* stops that host's daemon */
cs_error_t corosync_cfg_reload_config(corosync_cfg_handle_t handle);                                  /* on all hosts */
cs_error_t corosync_cfg_reopen_log_files(corosync_cfg_handle_t handle);

#ifdef __cplusplus
}
#endif

#endif
