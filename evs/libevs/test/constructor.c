/*
 * The constructor of a shared library opens a handle, and the program exits without finalizing it.
 * The handle must work until the process has ended. -DOPENER builds that library, and -DMIDDLE one
 * that only depends on it, so that libevs comes after the dynamic linker in the list of modules.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <corosync/evs.h>
#include <stdio.h>
#include <unistd.h>

int handle_works(void);
int ask_opener(void);

#if defined(OPENER)
static evs_handle_t handle;

__attribute__((constructor)) static void open_early(void)
{
	if (evs_initialize(&handle, NULL) != CS_OK)
		_exit(2);
}

int handle_works(void) { return evs_dispatch(handle, CS_DISPATCH_ALL) == CS_OK; }
#elif defined(MIDDLE)
int ask_opener(void) { return handle_works(); }
#else
/* exit flushes the streams after all destructors. */
static ssize_t at_the_end(void *cookie, const char *data, size_t n)
{
	(void)cookie, (void)data, (void)n;
	_exit(!ask_opener());
}

int main(void)
{
	fputc('x', fopencookie(NULL, "w", (cookie_io_functions_t){.write = at_the_end}));
	return 3;
}
#endif
