/*
 * What the five libraries share on top of the client core (../../libevs/core/client.h). A function
 * that needs the daemon makes one call, and each event is one callback. Package
 * internal/corosync/abi describes their records.
 */
#ifndef COROSYNC_SERVICE_H
#define COROSYNC_SERVICE_H

#include <stdlib.h>

#include <corosync/corotypes.h>

#include "abi.h"
#include "dispatch.h"

enum { RING_WORDS = 3 }; /* a ring id in a record: nodeid and seq */

/* An answer or an event. */
struct record {
	uint32_t code, word_cnt;
	uint8_t *words, *data;
	size_t data_len;
	void *memory; /* holds an answer */
};

bool record_parse(struct record *r, uint8_t *b, size_t length);
static inline bool record_of_event(struct record *r, struct event *e) { return record_parse(r, e->record + IPC_HEADER_BYTES, e->length - IPC_HEADER_BYTES); }
static inline uint32_t word(const struct record *r, size_t i) { return i < r->word_cnt ? get32(r->words + 4 * i) : 0; }
static inline uint64_t word64(const struct record *r, size_t i) { return word(r, i) | (uint64_t)word(r, i + 1) << 32; }
uint32_t *record_list(struct record *r, size_t first); /* converts the words from first on to the host's byte order, in place */

/* ANSWER declares a record for an answer, which is freed at the end of the block. */
#define ANSWER(name) struct record name __attribute__((cleanup(record_free))) = {0}
static inline void record_free(struct record *r) { free(r->memory); }

/* The arguments of a call. Its data is both pieces in a row. */
struct arguments {
	uint32_t code, word_cnt, words[4];
	struct iovec data[2];
};

#define WORDS(...) .word_cnt = sizeof((uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t), .words = {__VA_ARGS__}
static inline struct iovec piece(const void *p, size_t length) { return (struct iovec){(void *)(uintptr_t)p, length}; }

/* CALL makes a call with these initializers of its arguments, and returns the daemon's result. answer may be NULL. */
#define CALL(handle, answer, ...) service_call(handle, &(struct arguments){.code = __VA_ARGS__}, answer)
cs_error_t service_call(uint64_t handle, const struct arguments *a, struct record *answer);
cs_error_t service_get_word(uint64_t handle, uint32_t code, uint32_t *value); /* for a call without arguments that returns one word */

/*
 * service_open connects to the daemon as the library ABI_LIBRARY_*. The library's handle is a struct client
 * that is followed by its callbacks, which are copied from *callbacks unless that is NULL.
 */
cs_error_t service_open(uint64_t *handle, const struct library *l, unsigned service, const void *callbacks, size_t bytes, const void *context);
cs_error_t service_dispatch(uint64_t handle, cs_dispatch_flags_t mode);
cs_error_t service_check(uint64_t handle, cs_error_t result); /* result, unless the handle is invalid */

#endif
