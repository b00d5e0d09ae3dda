/*
 * Items are iterations and tracks: memory of a handle that the program refers to by a number other
 * than 0. One lock guards all items of the process.
 */
#ifndef COROSYNC_ITEMS_H
#define COROSYNC_ITEMS_H

#include "handles.h"

enum item_kind { ITERATION, TRACK };
cs_error_t item_add(uint64_t handle, enum item_kind kind, const void *value, size_t bytes, uint64_t *id);
void *item_lock(uint64_t handle, enum item_kind kind, uint64_t id); /* NULL if it does not exist; handle 0 matches all */
void item_unlock(void);                                             /* also after NULL */
cs_error_t item_remove(uint64_t handle, enum item_kind kind, uint64_t id);
void items_free(struct client *c);

#endif
