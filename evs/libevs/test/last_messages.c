/* After a line on its standard input, this program sends ten messages and closes its handle. See stop_test.go. */
#include "check.h"

int main(void)
{
	static char body[5000] = "last";
	struct iovec iov = {body, sizeof body};
	struct evs_group g = {"g"};
	evs_handle_t h;
	OK(evs_initialize(&h, NULL));
	puts("connected");
	fflush(stdout);
	IS(getchar(), '\n');
	cs_error_t e = CS_OK;
	for (int i = 0; i < 10 && e == CS_OK; i++)
		e = evs_mcast_groups(h, EVS_TYPE_AGREED, &g, 1, &iov, 1);
	puts(evs_finalize(h) == CS_OK && e == CS_OK ? "sent" : "lost");
	return 0;
}
