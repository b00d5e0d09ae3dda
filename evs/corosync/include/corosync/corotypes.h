/*
 * What the five libraries have in common, and the functions of libcorosync_common.
 *
 * Every function with a handle returns CS_ERR_BAD_HANDLE for a value that is not an open handle
 * of this process, and CS_ERR_LIBRARY once the daemon has ended; the program then finalizes the
 * handle and initializes another. A handle is never 0. Several threads may use it at once, and
 * callbacks may call every function. Its descriptor is readable while there are events.
 */
#ifndef STAMPEDE_COROSYNC_COROTYPES_H
#define STAMPEDE_COROSYNC_COROTYPES_H

#include <stddef.h>

#include <stampede/corotypes.h>

#ifdef __cplusplus
extern "C" {
#endif

/* These functions convert the result of a call that returns a negative errno if it fails. */
cs_error_t qb_to_cs_error(int result);
cs_error_t hdb_error_to_cs(int result);

#ifdef __cplusplus
}
#endif

#endif
