/* Finding the daemon's socket, and connecting to it. */
#ifndef CORE_DIAL_H
#define CORE_DIAL_H

#include "connection.h"

#define SYSTEM_SOCKET "/run/stampede/stampede.sock"

/* dial sets c->request_fd. If path is NULL or empty, it looks for the socket as docs/ipc.md says. */
cs_error_t dial(struct connection *c, const char *path);

#endif
