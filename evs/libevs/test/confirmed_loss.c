/* This program sends a message with confirmation. After a line on its standard input, it closes its handles. See stop_test.go. */
#include "check.h"

int main(void)
{
	struct evs_group g = {"g"};
	evs_handle_t sender, idle;
	OK(evs_initialize(&sender, NULL));
	OK(evs_initialize(&idle, NULL));
	OK(evs_x_mcast(sender, EVS_TYPE_AGREED, EVS_X_CONFIRM, &g, 1, NULL, 0, NULL));
	puts("accepted");
	fflush(stdout);
	IS(getchar(), '\n');
	OK(evs_finalize(idle));
	puts(evs_finalize(sender) == CS_OK ? "sent" : "lost");
	return 0;
}
