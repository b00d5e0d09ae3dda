/* Tries twice to open a handle, while the library finds /proc and /sys in the working directory. */
#include <fcntl.h>
#include <stdio.h>

#include <corosync/evs.h>

FILE *fopen(const char *path, const char *mode) { return fdopen(open(path + 1, O_RDONLY), mode); }

int main(void)
{
	evs_handle_t h;
	evs_initialize(&h, NULL);
	evs_initialize(&h, NULL);
	return 0;
}
