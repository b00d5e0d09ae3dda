/* libcmap on one host. */
#include "conform.h"

static void expect_string(cmap_handle_t h, const char *key, const char *want)
{
	char *value;
	OK(cmap_get_string(h, key, &value));
	TEXT(value, "%s", want);
	free(value);
}

#define EXPECT_NUMBER(name, T, key, want) do { T got; OK(cmap_get_##name(h, key, &got)); CHECK(got == (T)(want)); } while (0)

ROW(one, cmap_settings)
{
	cmap_handle_t h;
	const void *context;
	OK(cmap_initialize_map(&h, CMAP_MAP_DEFAULT));
	OK(cmap_context_set(h, &h));
	OK(cmap_context_get(h, &context));
	CHECK(context == &h);
	EXPECT_NUMBER(uint32, uint32_t, "nodelist.node.0.nodeid", 1);
	EXPECT_NUMBER(uint32, uint32_t, "nodelist.node.0.quorum_votes", 1);
	EXPECT_NUMBER(uint32, uint32_t, "nodelist.local_node_pos", 0);
	EXPECT_NUMBER(uint64, uint64_t, "totem.config_version", 7);
	EXPECT_NUMBER(uint8, uint8_t, "quorum.two_node", 0);
	expect_string(h, "nodelist.node.0.name", "host1");
	expect_string(h, "nodelist.node.0.ring0_addr", "10.77.0.1");
	expect_string(h, "totem.cluster_name", "conform");
	expect_string(h, "logging.debug", "off");
	RETURNS(cmap_get_uint32(h, "nodelist.node.1.nodeid", &(uint32_t){0}), CS_ERR_NOT_EXIST);
	RETURNS(cmap_get_string(h, "quorum.device.model", &(char *){NULL}), CS_ERR_NOT_EXIST);
	RETURNS(cmap_set_string(h, "totem.cluster_name", "other"), CS_ERR_ACCESS);
	RETURNS(cmap_delete(h, "nodelist.local_node_pos"), CS_ERR_ACCESS);
	RETURNS(cmap_inc(h, "runtime.config.totem.token"), CS_ERR_ACCESS);
	OK(cmap_finalize(h));

	OK(cmap_initialize_map(&h, CMAP_MAP_STATS));
	RETURNS(cmap_get_string(h, "totem.cluster_name", &(char *){NULL}), CS_ERR_NOT_EXIST);
	OK(cmap_finalize(h));
}

static void expect_type(cmap_handle_t h, const char *key, cmap_value_types_t want, size_t want_length)
{
	cmap_value_types_t type;
	size_t length = 0;
	OK(cmap_get(h, key, NULL, &length, &type));
	EQUAL(type, want);
	EQUAL(length, want_length);
}

#define ROUND_TRIP(name, T, type, value) do { \
	OK(cmap_set_##name(h, "test.value", value)); \
	EXPECT_NUMBER(name, T, "test.value", value); \
	expect_type(h, "test.value", CMAP_VALUETYPE_##type, sizeof(T)); \
} while (0)

#define INTEGER(name, type, max, min) do { \
	ROUND_TRIP(name, name##_t, type, max); \
	OK(cmap_inc(h, "test.value")); \
	EXPECT_NUMBER(name, name##_t, "test.value", min); \
	OK(cmap_dec(h, "test.value")); \
	OK(cmap_dec(h, "test.value")); \
	EXPECT_NUMBER(name, name##_t, "test.value", max - 1); \
} while (0)

ROW(one, cmap_types)
{
	cmap_handle_t h;
	OK(cmap_initialize(&h));
	INTEGER(int8, INT8, INT8_MAX, INT8_MIN);
	INTEGER(uint8, UINT8, UINT8_MAX, 0);
	INTEGER(int16, INT16, INT16_MAX, INT16_MIN);
	INTEGER(uint16, UINT16, UINT16_MAX, 0);
	INTEGER(int32, INT32, INT32_MAX, INT32_MIN);
	INTEGER(uint32, UINT32, UINT32_MAX, 0);
	INTEGER(int64, INT64, INT64_MAX, INT64_MIN);
	INTEGER(uint64, UINT64, UINT64_MAX, 0);
	RETURNS(cmap_get_int64(h, "test.value", &(int64_t){0}), CS_ERR_INVALID_PARAM);
	RETURNS(cmap_get_string(h, "test.value", &(char *){NULL}), CS_ERR_INVALID_PARAM);
	ROUND_TRIP(float, float, FLOAT, 1.5f);
	ROUND_TRIP(double, double, DOUBLE, -0.25);
	RETURNS(cmap_inc(h, "test.value"), CS_ERR_INVALID_PARAM);
	OK(cmap_set_string(h, "test.value", "text"));
	expect_string(h, "test.value", "text");
	expect_type(h, "test.value", CMAP_VALUETYPE_STRING, 5);
	OK(cmap_set_string(h, "test.value", ""));
	expect_string(h, "test.value", "");

	char value[8];
	size_t length = 2;
	OK(cmap_set(h, "test.value", "a\0b", 3, CMAP_VALUETYPE_BINARY));
	RETURNS(cmap_get(h, "test.value", value, &length, NULL), CS_ERR_INVALID_PARAM);
	length = sizeof value;
	OK(cmap_get(h, "test.value", value, &length, NULL));
	CHECK(length == 3 && memcmp(value, "a\0b", 3) == 0);
	RETURNS(cmap_set(h, "test.value", "abc", 3, CMAP_VALUETYPE_UINT32), CS_ERR_INVALID_PARAM);
	RETURNS(cmap_set(h, "test.value", "abc", 3, (cmap_value_types_t)13), CS_ERR_INVALID_PARAM);

	OK(cmap_delete(h, "test.value"));
	RETURNS(cmap_delete(h, "test.value"), CS_ERR_NOT_EXIST);
	RETURNS(cmap_inc(h, "test.value"), CS_ERR_NOT_EXIST);
	RETURNS(cmap_get(h, "test.value", NULL, NULL, NULL), CS_ERR_NOT_EXIST);
	OK(cmap_finalize(h));
}

ROW(one, cmap_key_names)
{
	cmap_handle_t h;
	char key[257] = "";
	OK(cmap_initialize(&h));
	memset(key, 'k', 256);
	const char *invalid[] = {"ab", "with space", "a=b", key};
	for (size_t i = 0; i < COUNT(invalid); i++)
		RETURNS(cmap_set_uint8(h, invalid[i], 1), CS_ERR_NAME_TOO_LONG);
	const char *valid[] = {"abc", "Az09._-/:", key + 1};
	for (size_t i = 0; i < COUNT(valid); i++) {
		OK(cmap_set_uint8(h, valid[i], 1));
		OK(cmap_delete(h, valid[i]));
	}
	OK(cmap_finalize(h));
}

ROW(one, cmap_iteration)
{
	static const char *const sorted[] = {"iter.10.a", "iter.10.b", "iter.2.a", "iter.2.b", "iter.3.a"};
	cmap_handle_t h;
	cmap_iter_handle_t it;
	char key[CMAP_KEYNAME_MAXLEN + 1];
	size_t length, found = 0;
	cmap_value_types_t type;
	cs_error_t err;
	OK(cmap_initialize(&h));
	for (size_t i = 0; i < COUNT(sorted); i++)
		OK(cmap_set_uint16(h, sorted[i * 3 % COUNT(sorted)], 1));
	OK(cmap_iter_init(h, "iter.", &it));
	for (size_t i = 0; i < COUNT(sorted); i++) {
		OK(cmap_iter_next(h, it, key, &length, &type));
		TEXT(key, "%s", sorted[i]);
		CHECK(length == 2 && type == CMAP_VALUETYPE_UINT16);
	}
	RETURNS(cmap_iter_next(h, it, key, NULL, NULL), CS_ERR_NO_SECTIONS);
	OK(cmap_iter_finalize(h, it));
	RETURNS(cmap_iter_next(h, it, key, NULL, NULL), CS_ERR_BAD_HANDLE);
	RETURNS(cmap_iter_finalize(h, it), CS_ERR_BAD_HANDLE);

	OK(cmap_iter_init(h, NULL, &it));
	while ((err = cmap_iter_next(h, it, key, NULL, NULL)) == CS_OK)
		found += strncmp(key, "iter.", 5) == 0 || strcmp(key, "totem.cluster_name") == 0;
	CHECK(err == CS_ERR_NO_SECTIONS && found == COUNT(sorted) + 1);
	OK(cmap_iter_init(h, "nodelist", &it));
	OK(cmap_iter_next(h, it, key, NULL, NULL));
	TEXT(key, "nodelist.local_node_pos");
	OK(cmap_finalize(h)); /* frees both iterations */
}

ROW(one, cmap_tracking)
{
	enum { ALL = CMAP_TRACK_ADD | CMAP_TRACK_MODIFY | CMAP_TRACK_DELETE };
	struct trace t;
	cmap_handle_t h;
	cmap_track_handle_t exact, prefix, every;
	open_cmap(&t);
	OK(cmap_initialize(&h));
	OK(cmap_track_add(t.handle, "track.a", ALL, trace_key, &t, &exact));
	OK(cmap_track_add(t.handle, "prefix.", CMAP_TRACK_MODIFY | CMAP_TRACK_PREFIX, trace_key, &t, &prefix));
	OK(cmap_set_string(h, "track.ab", "not tracked"));
	OK(cmap_set_string(h, "track.a", "one"));
	OK(cmap_set_string(h, "track.a", "one"));
	OK(cmap_set_uint64(h, "track.a", 2));
	OK(cmap_delete(h, "track.a"));
	EXPECT(&t, "add track.a: none to one(4)");
	EXPECT(&t, "modify track.a: one(4) to 2");
	EXPECT(&t, "delete track.a: 2 to none");
	EQUAL(t.seq, exact);

	OK(cmap_track_delete(t.handle, exact));
	RETURNS(cmap_track_delete(t.handle, exact), CS_ERR_BAD_HANDLE);
	OK(cmap_set_uint64(h, "track.a", 3));
	OK(cmap_set_uint64(h, "prefix.x", 4));
	OK(cmap_set_string(h, "prefix.x", "five"));
	EXPECT(&t, "modify prefix.x: 4 to five(5)");
	EQUAL(t.seq, prefix);

	OK(cmap_track_add(t.handle, NULL, CMAP_TRACK_DELETE | CMAP_TRACK_PREFIX, trace_key, &t, &every));
	OK(cmap_delete(h, "track.a"));
	EXPECT(&t, "delete track.a: 3 to none");
	OK(cmap_finalize(h));
	OK(cmap_finalize(t.handle));
}
