/*
 * While a program sends a long message, the library reads several incoming ones ahead, each into a block of its own.
 * If these were freed, malloc would return their pages to the kernel, and a new page costs more than copying an event
 * into it. So the process keeps some empty blocks for all its connections.
 */
#include "block.h"

#include <stdlib.h>

enum { MAX_SPARE_BYTES = 8 << 20 };

static struct {
	pthread_mutex_t lock; /* Nobody waits for it, because a fork can leave it locked for good. */
	struct block *first;  /* the block that was used last */
	size_t bytes;
} spares = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* take_spare returns an empty block, or NULL. */
static struct block *take_spare(void)
{
	if (pthread_mutex_trylock(&spares.lock) != 0)
		return NULL;
	struct block *b = spares.first;
	if (b != NULL) {
		spares.first = b->next;
		spares.bytes -= b->cap;
	}
	pthread_mutex_unlock(&spares.lock);
	return b;
}

/* keep_spare reports whether it has kept the block. */
static bool keep_spare(struct block *b)
{
	if (b->cap > MAX_REUSED || pthread_mutex_trylock(&spares.lock) != 0)
		return false;
	bool fits = spares.bytes + b->cap <= MAX_SPARE_BYTES;
	if (fits) {
		b->next = spares.first;
		spares.first = b;
		spares.bytes += b->cap;
	}
	pthread_mutex_unlock(&spares.lock);
	return fits;
}

struct block *block_new(size_t bytes)
{
	struct block *b = take_spare();
	if (b == NULL || b->cap < bytes) {
		free(b); /* A spare that is too small is freed, so that larger ones replace it. */
		b = malloc(sizeof *b + bytes);
		if (b == NULL)
			return NULL;
		b->cap = bytes;
	}
	b->next = NULL;
	b->refs = 1;
	b->start = b->complete = b->end = 0;
	return b;
}

/* drop_reference reports whether that was the last one. */
static bool drop_reference(struct block *b) { return b != NULL && __atomic_sub_fetch(&b->refs, 1, __ATOMIC_ACQ_REL) == 0; }

void block_release(struct block *b)
{
	if (drop_reference(b))
		free(b);
}

void block_recycle(struct block *b)
{
	if (drop_reference(b) && !keep_spare(b))
		free(b);
}

void block_free_spares(void)
{
	for (struct block *b = take_spare(); b != NULL; b = take_spare())
		free(b);
}
