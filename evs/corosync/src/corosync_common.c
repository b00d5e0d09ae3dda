/* libcorosync_common: errors as text, and from errno. It does not use the daemon. */
#include <corosync/corotypes.h>

#include "system.h"

#define NAME(error) [error] = #error

EXPORT const char *cs_strerror(cs_error_t error)
{
	static const char *const names[] = {
		[CS_OK] = "success", NAME(CS_ERR_LIBRARY), NAME(CS_ERR_VERSION), NAME(CS_ERR_INIT), NAME(CS_ERR_TIMEOUT),
		NAME(CS_ERR_TRY_AGAIN), NAME(CS_ERR_INVALID_PARAM), NAME(CS_ERR_NO_MEMORY), NAME(CS_ERR_BAD_HANDLE), NAME(CS_ERR_BUSY),
		NAME(CS_ERR_ACCESS), NAME(CS_ERR_NOT_EXIST), NAME(CS_ERR_NAME_TOO_LONG), NAME(CS_ERR_EXIST), NAME(CS_ERR_NO_SPACE),
		NAME(CS_ERR_INTERRUPT), NAME(CS_ERR_NAME_NOT_FOUND), NAME(CS_ERR_NO_RESOURCES), NAME(CS_ERR_NOT_SUPPORTED),
		NAME(CS_ERR_BAD_OPERATION), NAME(CS_ERR_FAILED_OPERATION), NAME(CS_ERR_MESSAGE_ERROR), NAME(CS_ERR_QUEUE_FULL),
		NAME(CS_ERR_QUEUE_NOT_AVAILABLE), NAME(CS_ERR_BAD_FLAGS), NAME(CS_ERR_TOO_BIG), NAME(CS_ERR_NO_SECTIONS),
		NAME(CS_ERR_CONTEXT_NOT_FOUND), NAME(CS_ERR_TOO_MANY_GROUPS), NAME(CS_ERR_SECURITY)};
	return (unsigned)error < sizeof names / sizeof *names && names[error] != NULL ? names[error] : "unknown error";
}

EXPORT cs_error_t qb_to_cs_error(int result)
{
	static const struct { int number; cs_error_t error; } errors[] = {
		{EBADF, CS_ERR_BAD_HANDLE}, {ENOMEM, CS_ERR_NO_MEMORY}, {ENOMSG, CS_ERR_TRY_AGAIN}, {ENOBUFS, CS_ERR_TRY_AGAIN},
		{ETIMEDOUT, CS_ERR_TRY_AGAIN}, {EAGAIN, CS_ERR_TRY_AGAIN}, {EBADE, CS_ERR_FAILED_OPERATION}, {ETIME, CS_ERR_TIMEOUT},
		{EINVAL, CS_ERR_INVALID_PARAM}, {EBUSY, CS_ERR_BUSY}, {EACCES, CS_ERR_ACCESS}, {EOVERFLOW, CS_ERR_NAME_TOO_LONG},
		{EEXIST, CS_ERR_EXIST}, {ENOSPC, CS_ERR_NO_SPACE}, {EINTR, CS_ERR_INTERRUPT}, {ENOENT, CS_ERR_NOT_EXIST},
		{ENODEV, CS_ERR_NOT_EXIST}, {ENOSYS, CS_ERR_NOT_SUPPORTED}, {ENOTSUP, CS_ERR_NOT_SUPPORTED},
		{EBADMSG, CS_ERR_MESSAGE_ERROR}, {EMSGSIZE, CS_ERR_TOO_BIG}, {E2BIG, CS_ERR_TOO_BIG}};
	for (size_t i = 0; i < sizeof errors / sizeof *errors; i++)
		if (result == -errors[i].number)
			return errors[i].error;
	return result >= 0 ? CS_OK : CS_ERR_LIBRARY;
}

EXPORT cs_error_t hdb_error_to_cs(int result)
{
	if (result == 0 || result == -EBADF || result == -ENOMEM || result == -EACCES)
		return qb_to_cs_error(result);
	return result == -EMFILE ? CS_ERR_NO_RESOURCES : CS_ERR_LIBRARY;
}
