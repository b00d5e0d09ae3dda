/* The memory into which events are read. */
#ifndef CORE_BLOCK_H
#define CORE_BLOCK_H

#include "system.h"

enum { MAX_REUSED = 2 << 20 }; /* a larger block is freed when it is empty */

/* Every record lies in one block. */
struct block {
	struct block *next;
	unsigned refs;   /* atomic: one for the receiver's list, one for each event in use */
	size_t start;    /* start of the first record that was not taken */
	size_t complete; /* end of the last complete record */
	size_t end, cap;
	uint8_t data[] __attribute__((aligned(16)));
};

struct block *block_new(size_t bytes); /* returns an empty block for at least so many bytes, or NULL */
void block_release(struct block *b);   /* drops a reference; b may be NULL */

/* block_recycle is block_release, but may keep the block for block_new. The caller must later call block_free_spares. */
void block_recycle(struct block *b);
void block_free_spares(void);

#endif
