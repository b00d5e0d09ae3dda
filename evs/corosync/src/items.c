#include "items.h"

#include <stdlib.h>

struct item {
	struct item *next;
	uint64_t handle;
	enum item_kind kind;
	uint32_t id;
	max_align_t value[];
};

static struct {
	pthread_mutex_t lock;
	struct item *first;
	uint32_t last_id;
} items = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* In the child of a fork, the thread that held the lock may not exist. The list is intact, since each change of it is one store. */
static void reset_lock(void) { pthread_mutex_init(&items.lock, NULL); }

__attribute__((constructor)) static void register_reset_lock(void) { pthread_atfork(NULL, NULL, reset_lock); }

/* find_item returns the link that points to an item, or the end of the list. */
static struct item **find_item(uint64_t handle, enum item_kind kind, uint64_t id)
{
	struct item **at = &items.first;
	while (*at != NULL && !((*at)->id == id && (*at)->kind == kind && (handle == 0 || (*at)->handle == handle)))
		at = &(*at)->next;
	return at;
}

static void unlink_item(struct item **at)
{
	struct item *it = *at;
	*at = it->next;
	free(it);
}

cs_error_t item_add(uint64_t handle, enum item_kind kind, const void *value, size_t bytes, uint64_t *id)
{
	struct call c; /* items_free cannot run before the item is in the list */
	if (!call_begin(&c, handle))
		return CS_ERR_BAD_HANDLE;
	struct item *it = malloc(sizeof *it + bytes);
	if (it != NULL) {
		pthread_mutex_lock(&items.lock);
		while (++items.last_id == 0 || *find_item(0, kind, items.last_id) != NULL)
			;
		*it = (struct item){items.first, handle, kind, items.last_id};
		memcpy(it->value, value, bytes);
		*id = it->id;
		store(&items.first, it);
		pthread_mutex_unlock(&items.lock);
	}
	call_end(&c);
	return it != NULL ? CS_OK : CS_ERR_NO_MEMORY;
}

void *item_lock(uint64_t handle, enum item_kind kind, uint64_t id)
{
	pthread_mutex_lock(&items.lock);
	struct item *it = *find_item(handle, kind, id);
	return it != NULL ? it->value : NULL;
}

void item_unlock(void) { pthread_mutex_unlock(&items.lock); }

cs_error_t item_remove(uint64_t handle, enum item_kind kind, uint64_t id)
{
	pthread_mutex_lock(&items.lock);
	struct item **at = find_item(handle, kind, id);
	bool found = *at != NULL;
	if (found)
		unlink_item(at);
	pthread_mutex_unlock(&items.lock);
	return found ? CS_OK : CS_ERR_BAD_HANDLE;
}

void items_free(struct client *c)
{
	pthread_mutex_lock(&items.lock);
	for (struct item **at = &items.first; *at != NULL;) {
		if ((*at)->handle == c->handle)
			unlink_item(at);
		else
			at = &(*at)->next;
	}
	pthread_mutex_unlock(&items.lock);
}
