/*
 * Reading and writing the records of docs/ipc.md. All numbers are little endian, and each
 * record starts at a multiple of eight bytes.
 */
#ifndef CORE_RECORD_H
#define CORE_RECORD_H

#include <endian.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "protocol.h"

static inline uint16_t get16(const void *p) { uint16_t v; memcpy(&v, p, 2); return le16toh(v); }
static inline uint32_t get32(const void *p) { uint32_t v; memcpy(&v, p, 4); return le32toh(v); }
static inline uint64_t get64(const void *p) { uint64_t v; memcpy(&v, p, 8); return le64toh(v); }
static inline void put16(void *p, uint16_t v) { v = htole16(v); memcpy(p, &v, 2); }
static inline void put32(void *p, uint32_t v) { v = htole32(v); memcpy(p, &v, 4); }
static inline void put64(void *p, uint64_t v) { v = htole64(v); memcpy(p, &v, 8); }

/* padded returns the length of a record with its padding. */
static inline size_t padded(size_t length) { return (length + IPC_ALIGN - 1) & ~(size_t)(IPC_ALIGN - 1); }

struct request {
	unsigned op, flags, guarantee;
	uint32_t id;
	const void *groups; /* IPC_GROUP_BYTES each */
	size_t group_cnt;
};

static inline void put_request(uint8_t b[IPC_REQUEST_BYTES], const struct request *r, size_t length)
{
	memset(b, 0, IPC_REQUEST_BYTES);
	put32(b, (uint32_t)length);
	b[IPC_REQUEST_OP_AT] = (uint8_t)r->op;
	b[IPC_REQUEST_FLAGS_AT] = (uint8_t)r->flags;
	b[IPC_REQUEST_GUARANTEE_AT] = (uint8_t)r->guarantee;
	put32(b + IPC_REQUEST_ID_AT, r->id);
	put16(b + IPC_REQUEST_GROUPS_AT, (uint16_t)r->group_cnt);
}

struct answer {
	unsigned op, flags, status;
	uint32_t id;
	uint64_t number;
	const uint8_t *body; /* valid until answers are read again */
	size_t body_len;
};

static inline struct answer get_answer(const uint8_t *b, size_t length)
{
	return (struct answer){b[IPC_ANSWER_OP_AT], b[IPC_ANSWER_FLAGS_AT], get16(b + IPC_ANSWER_STATUS_AT), get32(b + IPC_ANSWER_ID_AT),
			       get64(b + IPC_ANSWER_NUMBER_AT), b + IPC_ANSWER_BYTES, length - IPC_ANSWER_BYTES};
}

#endif
