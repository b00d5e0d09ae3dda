/* This host's typed values by name, such as the settings of corosync.conf (-lcmap). */
#ifndef STAMPEDE_COROSYNC_CMAP_H
#define STAMPEDE_COROSYNC_CMAP_H

#include <stdlib.h>

#include <corosync/corotypes.h>

#ifdef __cplusplus
extern "C" {
#endif

/* A key consists of letters, digits and the characters ._-/: */
#define CMAP_KEYNAME_MINLEN 3
#define CMAP_KEYNAME_MAXLEN 255

#define CMAP_TRACK_DELETE 1
#define CMAP_TRACK_MODIFY 2
#define CMAP_TRACK_ADD 4
#define CMAP_TRACK_PREFIX 8 /* track all keys that begin with the given one */

typedef uint64_t cmap_handle_t;
typedef uint64_t cmap_iter_handle_t;
typedef uint64_t cmap_track_handle_t;

typedef enum { CMAP_MAP_DEFAULT = 0, CMAP_MAP_ICMAP = 0, CMAP_MAP_STATS = 1 } cmap_map_t;
typedef enum {
	CMAP_VALUETYPE_INT8 = 1, CMAP_VALUETYPE_UINT8, CMAP_VALUETYPE_INT16, CMAP_VALUETYPE_UINT16,
	CMAP_VALUETYPE_INT32, CMAP_VALUETYPE_UINT32, CMAP_VALUETYPE_INT64, CMAP_VALUETYPE_UINT64,
	CMAP_VALUETYPE_FLOAT, CMAP_VALUETYPE_DOUBLE, CMAP_VALUETYPE_STRING, CMAP_VALUETYPE_BINARY
} cmap_value_types_t;

/* A value that does not exist has type 0. The length of a string includes its final 0. */
struct cmap_notify_value { cmap_value_types_t type; size_t len; const void *data; };

typedef void (*cmap_notify_fn_t)(cmap_handle_t handle, cmap_track_handle_t track, int32_t event, const char *key,
				 struct cmap_notify_value new_value, struct cmap_notify_value old_value, void *user);

cs_error_t cmap_initialize(cmap_handle_t *handle);
cs_error_t cmap_initialize_map(cmap_handle_t *handle, cmap_map_t map);
cs_error_t cmap_finalize(cmap_handle_t handle);
cs_error_t cmap_fd_get(cmap_handle_t handle, int *fd);
cs_error_t cmap_dispatch(cmap_handle_t handle, cs_dispatch_flags_t mode);
cs_error_t cmap_context_get(cmap_handle_t handle, const void **context);
cs_error_t cmap_context_set(cmap_handle_t handle, const void *context);

/*
 * *length is the room in value, and becomes the value's length. If value is NULL, only length and
 * type are set. Too little room, or another type in the typed functions, is CS_ERR_INVALID_PARAM.
 */
cs_error_t cmap_get(cmap_handle_t handle, const char *key, void *value, size_t *length, cmap_value_types_t *type);
cs_error_t cmap_get_int8(cmap_handle_t handle, const char *key, int8_t *value);
cs_error_t cmap_get_uint8(cmap_handle_t handle, const char *key, uint8_t *value);
cs_error_t cmap_get_int16(cmap_handle_t handle, const char *key, int16_t *value);
cs_error_t cmap_get_uint16(cmap_handle_t handle, const char *key, uint16_t *value);
cs_error_t cmap_get_int32(cmap_handle_t handle, const char *key, int32_t *value);
cs_error_t cmap_get_uint32(cmap_handle_t handle, const char *key, uint32_t *value);
cs_error_t cmap_get_int64(cmap_handle_t handle, const char *key, int64_t *value);
cs_error_t cmap_get_uint64(cmap_handle_t handle, const char *key, uint64_t *value);
cs_error_t cmap_get_float(cmap_handle_t handle, const char *key, float *value);
cs_error_t cmap_get_double(cmap_handle_t handle, const char *key, double *value);
cs_error_t cmap_get_string(cmap_handle_t handle, const char *key, char **value); /* the caller frees *value */

cs_error_t cmap_set(cmap_handle_t handle, const char *key, const void *value, size_t length, cmap_value_types_t type);
cs_error_t cmap_set_int8(cmap_handle_t handle, const char *key, int8_t value);
cs_error_t cmap_set_uint8(cmap_handle_t handle, const char *key, uint8_t value);
cs_error_t cmap_set_int16(cmap_handle_t handle, const char *key, int16_t value);
cs_error_t cmap_set_uint16(cmap_handle_t handle, const char *key, uint16_t value);
cs_error_t cmap_set_int32(cmap_handle_t handle, const char *key, int32_t value);
cs_error_t cmap_set_uint32(cmap_handle_t handle, const char *key, uint32_t value);
cs_error_t cmap_set_int64(cmap_handle_t handle, const char *key, int64_t value);
cs_error_t cmap_set_uint64(cmap_handle_t handle, const char *key, uint64_t value);
cs_error_t cmap_set_float(cmap_handle_t handle, const char *key, float value);
cs_error_t cmap_set_double(cmap_handle_t handle, const char *key, double value);
cs_error_t cmap_set_string(cmap_handle_t handle, const char *key, const char *value);
cs_error_t cmap_delete(cmap_handle_t handle, const char *key);
cs_error_t cmap_inc(cmap_handle_t handle, const char *key);
cs_error_t cmap_dec(cmap_handle_t handle, const char *key);

/* Keys come sorted, and then CS_ERR_NO_SECTIONS. key has room for CMAP_KEYNAME_MAXLEN + 1 bytes. prefix, length and type may be NULL. */
cs_error_t cmap_iter_init(cmap_handle_t handle, const char *prefix, cmap_iter_handle_t *iteration);
cs_error_t cmap_iter_next(cmap_handle_t handle, cmap_iter_handle_t iteration, char key[], size_t *length, cmap_value_types_t *type);
cs_error_t cmap_iter_finalize(cmap_handle_t handle, cmap_iter_handle_t iteration);

/* events is a set of CMAP_TRACK flags. If key is NULL, all keys are tracked. */
cs_error_t cmap_track_add(cmap_handle_t handle, const char *key, int32_t events, cmap_notify_fn_t callback, void *user, cmap_track_handle_t *track);
cs_error_t cmap_track_delete(cmap_handle_t handle, cmap_track_handle_t track);

#ifdef __cplusplus
}
#endif

#endif
