/* What errors mean. */
#include "internal.h"

/* end_error returns the error of a handle whose connection has ended: CS_ERR_SECURITY if the program is to stay away. */
cs_error_t end_error(evs_handle_t handle)
{
	struct call c;
	if (!call_begin(&c, handle))
		return CS_ERR_LIBRARY;
	answers_read_bye(&c.client->answers, 0);
	bool expelled = load(&c.client->conn.expelled);
	call_end(&c);
	return expelled ? CS_ERR_SECURITY : CS_ERR_LIBRARY;
}

EXPORT int evs_x_temporary(cs_error_t error)
{
	return error == CS_ERR_TRY_AGAIN || error == CS_ERR_TIMEOUT || error == CS_ERR_NO_RESOURCES || error == CS_ERR_IN_SHUTDOWN ||
	       error == CS_ERR_LIBRARY;
}

EXPORT const char *evs_x_strerror(cs_error_t error)
{
	switch (error) {
	case CS_OK:
		return "CS_OK: success";
	case CS_ERR_LIBRARY:
		return "CS_ERR_LIBRARY: the connection to the daemon has ended or could not be made";
	case CS_ERR_VERSION:
		return "CS_ERR_VERSION: this library and the daemon have no protocol version in common";
	case CS_ERR_TIMEOUT:
		return "CS_ERR_TIMEOUT: timed out";
	case CS_ERR_TRY_AGAIN:
		return "CS_ERR_TRY_AGAIN: not possible at the moment, try again";
	case CS_ERR_INVALID_PARAM:
		return "CS_ERR_INVALID_PARAM: invalid argument";
	case CS_ERR_NO_MEMORY:
		return "CS_ERR_NO_MEMORY: this program is out of memory";
	case CS_ERR_BAD_HANDLE:
		return "CS_ERR_BAD_HANDLE: not a handle, or it was finalized or opened before a fork";
	case CS_ERR_NOT_EXIST:
		return "CS_ERR_NOT_EXIST: the group was not joined";
	case CS_ERR_NO_RESOURCES:
		return "CS_ERR_NO_RESOURCES: no more file descriptors, or the daemon has too many clients";
	case CS_ERR_NOT_SUPPORTED:
		return "CS_ERR_NOT_SUPPORTED: this daemon does not support the operation";
	case CS_ERR_TOO_MANY_GROUPS:
		return "CS_ERR_TOO_MANY_GROUPS: more than 1024 groups for one call, message or handle, or the daemon has no room for more";
	case CS_ERR_IN_SHUTDOWN:
		return "CS_ERR_IN_SHUTDOWN: the daemon was stopped";
	case CS_ERR_SECURITY:
		return "CS_ERR_SECURITY: this user does not have the permission, or an operator has disconnected this program";
	default:
		return "an error that this library does not return";
	}
}
