/* libcmap. The daemon keeps no iterations: the library asks for the key that follows the previous one. */
#include <corosync/cmap.h>

#include <sys/param.h>

#include "items.h"
#include "service.h"

struct track {
	cmap_notify_fn_t callback;
	void *user;
};

struct iteration {
	char prefix[CMAP_KEYNAME_MAXLEN + 1], previous[CMAP_KEYNAME_MAXLEN + 1];
};

static cs_error_t deliver(struct client *c, struct event *e)
{
	struct record r;
	if (!record_of_event(&r, e))
		return CS_ERR_LIBRARY;
	if (r.code != ABI_EVENT_CMAP_CHANGE)
		return CS_OK;
	size_t new_len = word(&r, 3), old_len = word(&r, 5), key_at = padded(new_len) + padded(old_len);
	if (MAX(new_len, old_len) > r.data_len || key_at >= r.data_len || r.data[r.data_len - 1] != 0)
		return CS_ERR_LIBRARY;
	const struct track *found = item_lock(c->handle, TRACK, word(&r, 0));
	struct track t = found != NULL ? *found : (struct track){0}; /* the track may have been deleted since */
	item_unlock();
	struct cmap_notify_value new_value = {word(&r, 2), new_len, r.data}, old_value = {word(&r, 4), old_len, r.data + padded(new_len)};
	if (t.callback != NULL)
		t.callback(c->handle, word(&r, 0), (int32_t)word(&r, 1), (const char *)r.data + key_at, new_value, old_value, t.user);
	return CS_OK;
}

static const struct library libcmap = {
	.client_bytes = sizeof(struct client), .kinds = 1 << IPC_KIND_LIBRARY, .deliver = deliver, .free = items_free, .inherited = true};

EXPORT cs_error_t cmap_initialize_map(cmap_handle_t *handle, cmap_map_t map)
{
	if (map != CMAP_MAP_DEFAULT && map != CMAP_MAP_STATS)
		return CS_ERR_NOT_EXIST;
	return service_open(handle, &libcmap, map == CMAP_MAP_STATS ? ABI_LIBRARY_CMAP_STATS : ABI_LIBRARY_CMAP, NULL, 0, NULL);
}

EXPORT cs_error_t cmap_initialize(cmap_handle_t *handle) { return cmap_initialize_map(handle, CMAP_MAP_DEFAULT); }
EXPORT cs_error_t cmap_finalize(cmap_handle_t handle) { return handle_close(handle); }
EXPORT cs_error_t cmap_fd_get(cmap_handle_t handle, int *fd) { return handle_fd(handle, fd); }
EXPORT cs_error_t cmap_dispatch(cmap_handle_t handle, cs_dispatch_flags_t mode) { return service_dispatch(handle, mode); }
EXPORT cs_error_t cmap_context_get(cmap_handle_t handle, const void **context) { return handle_context(handle, context); }
EXPORT cs_error_t cmap_context_set(cmap_handle_t handle, const void *context) { return handle_set_context(handle, context); }

static cs_error_t check_key(const char *key)
{
	return key == NULL ? CS_ERR_INVALID_PARAM : strlen(key) > CMAP_KEYNAME_MAXLEN ? CS_ERR_NAME_TOO_LONG : CS_OK;
}

/* call_with_key makes a call whose data is a key. */
static cs_error_t call_with_key(cmap_handle_t handle, const char *key, struct arguments a, struct record *answer)
{
	cs_error_t err = check_key(key);
	if (err != CS_OK)
		return err;
	a.data[0] = piece(key, strlen(key));
	return service_call(handle, &a, answer);
}

/* get_value asks for the value of a key, which must have this type unless that is 0. */
static cs_error_t get_value(cmap_handle_t handle, const char *key, cmap_value_types_t type, struct record *a)
{
	cs_error_t err = call_with_key(handle, key, (struct arguments){.code = ABI_CALL_CMAP_GET}, a);
	return err == CS_OK && type != 0 && word(a, 0) != type ? CS_ERR_INVALID_PARAM : err;
}

EXPORT cs_error_t cmap_get(cmap_handle_t handle, const char *key, void *value, size_t *length, cmap_value_types_t *type)
{
	ANSWER(a);
	cs_error_t err = value != NULL && length == NULL ? CS_ERR_INVALID_PARAM : get_value(handle, key, 0, &a);
	if (err != CS_OK)
		return err;
	if (value != NULL && a.data_len > *length)
		return CS_ERR_INVALID_PARAM;
	if (value != NULL)
		memcpy(value, a.data, a.data_len);
	if (length != NULL)
		*length = a.data_len;
	if (type != NULL)
		*type = word(&a, 0);
	return CS_OK;
}

static cs_error_t get_number(cmap_handle_t handle, const char *key, void *value, size_t size, cmap_value_types_t type)
{
	ANSWER(a);
	cs_error_t err = value != NULL ? get_value(handle, key, type, &a) : CS_ERR_INVALID_PARAM;
	if (err == CS_OK)
		memcpy(value, a.data, MIN(size, a.data_len));
	return err;
}

EXPORT cs_error_t cmap_get_string(cmap_handle_t handle, const char *key, char **value)
{
	ANSWER(a);
	cs_error_t err = value != NULL ? get_value(handle, key, CMAP_VALUETYPE_STRING, &a) : CS_ERR_INVALID_PARAM;
	return err == CS_OK && (*value = strdup((const char *)a.data)) == NULL ? CS_ERR_NO_MEMORY : err;
}

EXPORT cs_error_t cmap_set(cmap_handle_t handle, const char *key, const void *value, size_t length, cmap_value_types_t type)
{
	if (key == NULL || value == NULL)
		return CS_ERR_INVALID_PARAM;
	struct arguments a = {.code = ABI_CALL_CMAP_SET, WORDS(type, (uint32_t)strlen(key)), .data[1] = piece(value, length)};
	return call_with_key(handle, key, a, NULL);
}

EXPORT cs_error_t cmap_set_string(cmap_handle_t handle, const char *key, const char *value)
{
	return cmap_set(handle, key, value, value != NULL ? strlen(value) + 1 : 0, CMAP_VALUETYPE_STRING);
}

#define NUMBER(name, T, type) \
	EXPORT cs_error_t cmap_get_##name(cmap_handle_t handle, const char *key, T *value) { return get_number(handle, key, value, sizeof *value, type); } \
	EXPORT cs_error_t cmap_set_##name(cmap_handle_t handle, const char *key, T value) { return cmap_set(handle, key, &value, sizeof value, type); }

NUMBER(int8, int8_t, CMAP_VALUETYPE_INT8)
NUMBER(uint8, uint8_t, CMAP_VALUETYPE_UINT8)
NUMBER(int16, int16_t, CMAP_VALUETYPE_INT16)
NUMBER(uint16, uint16_t, CMAP_VALUETYPE_UINT16)
NUMBER(int32, int32_t, CMAP_VALUETYPE_INT32)
NUMBER(uint32, uint32_t, CMAP_VALUETYPE_UINT32)
NUMBER(int64, int64_t, CMAP_VALUETYPE_INT64)
NUMBER(uint64, uint64_t, CMAP_VALUETYPE_UINT64)
NUMBER(float, float, CMAP_VALUETYPE_FLOAT)
NUMBER(double, double, CMAP_VALUETYPE_DOUBLE)

EXPORT cs_error_t cmap_delete(cmap_handle_t handle, const char *key)
{
	return call_with_key(handle, key, (struct arguments){.code = ABI_CALL_CMAP_DELETE}, NULL);
}

EXPORT cs_error_t cmap_inc(cmap_handle_t handle, const char *key)
{
	return call_with_key(handle, key, (struct arguments){.code = ABI_CALL_CMAP_ADD, WORDS(1)}, NULL);
}

EXPORT cs_error_t cmap_dec(cmap_handle_t handle, const char *key)
{
	return call_with_key(handle, key, (struct arguments){.code = ABI_CALL_CMAP_ADD, WORDS((uint32_t)-1)}, NULL);
}

EXPORT cs_error_t cmap_iter_init(cmap_handle_t handle, const char *prefix, cmap_iter_handle_t *iteration)
{
	struct iteration it = {"", ""};
	cs_error_t err = iteration == NULL ? CS_ERR_INVALID_PARAM : prefix != NULL ? check_key(prefix) : CS_OK;
	if (err == CS_OK && prefix != NULL)
		strcpy(it.prefix, prefix);
	if (err == CS_OK)
		err = CALL(handle, NULL, ABI_CALL_NODE_ID); /* programs take any error of cmap_iter_next for the end of the keys */
	return err == CS_OK ? item_add(handle, ITERATION, &it, sizeof it, iteration) : err;
}

/* copy_iteration reads or writes an iteration. It returns false if there is none. */
static bool copy_iteration(cmap_handle_t handle, cmap_iter_handle_t id, struct iteration *copy, bool write)
{
	struct iteration *it = item_lock(handle, ITERATION, id);
	if (it != NULL)
		*(write ? it : copy) = *(write ? copy : it);
	item_unlock();
	return it != NULL;
}

EXPORT cs_error_t cmap_iter_next(cmap_handle_t handle, cmap_iter_handle_t iteration, char key[], size_t *length, cmap_value_types_t *type)
{
	struct iteration it;
	if (key == NULL)
		return CS_ERR_INVALID_PARAM;
	if (!copy_iteration(handle, iteration, &it, false))
		return CS_ERR_BAD_HANDLE;
	ANSWER(a);
	cs_error_t err = CALL(handle, &a, ABI_CALL_CMAP_NEXT, WORDS((uint32_t)strlen(it.prefix)),
			      .data = {piece(it.prefix, strlen(it.prefix)), piece(it.previous, strlen(it.previous))});
	if (err != CS_OK || a.data_len > CMAP_KEYNAME_MAXLEN)
		return err != CS_OK ? err : CS_ERR_MESSAGE_ERROR;
	strcpy(key, strcpy(it.previous, (const char *)a.data));
	copy_iteration(handle, iteration, &it, true);
	if (type != NULL)
		*type = word(&a, 0);
	if (length != NULL)
		*length = word(&a, 1);
	return CS_OK;
}

EXPORT cs_error_t cmap_iter_finalize(cmap_handle_t handle, cmap_iter_handle_t iteration)
{
	return service_check(handle, CS_OK) == CS_OK ? item_remove(handle, ITERATION, iteration) : CS_ERR_BAD_HANDLE;
}

EXPORT cs_error_t cmap_track_add(cmap_handle_t handle, const char *key, int32_t events, cmap_notify_fn_t callback, void *user, cmap_track_handle_t *track)
{
	uint64_t id;
	struct track t = {callback, user};
	cs_error_t err = callback != NULL && track != NULL ? item_add(handle, TRACK, &t, sizeof t, &id) : CS_ERR_INVALID_PARAM;
	if (err != CS_OK)
		return err;
	struct arguments a = {.code = ABI_CALL_CMAP_TRACK, WORDS((uint32_t)id, (uint32_t)events)};
	err = call_with_key(handle, key != NULL ? key : "", a, NULL);
	if (err == CS_OK)
		*track = id;
	else
		item_remove(handle, TRACK, id);
	return err;
}

EXPORT cs_error_t cmap_track_delete(cmap_handle_t handle, cmap_track_handle_t track)
{
	cs_error_t err = service_check(handle, CS_OK) == CS_OK ? item_remove(handle, TRACK, track) : CS_ERR_BAD_HANDLE;
	return err == CS_OK ? CALL(handle, NULL, ABI_CALL_CMAP_UNTRACK, WORDS((uint32_t)track)) : err;
}
