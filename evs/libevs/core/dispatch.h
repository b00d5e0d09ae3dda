/* Waiting for events, and passing them to the library's deliver function. */
#ifndef CORE_DISPATCH_H
#define CORE_DISPATCH_H

#include "handles.h"

cs_error_t dispatch(uint64_t handle, cs_dispatch_flags_t mode);
cs_error_t dispatch_timed(uint64_t handle, unsigned timeout_ms); /* one event, or CS_ERR_TIMEOUT */

#endif
