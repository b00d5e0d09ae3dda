/* Prints the fields counted and quorate of the first event. */
#include <stampede/evs_x.h>
#include <stdio.h>

static void print(evs_handle_t handle, const evs_x_event_t *e, void *context)
{
	(void)handle, (void)context;
	printf("counted %d, quorate %d", e->counted, e->quorate);
}

int main(void)
{
	evs_handle_t h;
	evs_x_options_t o = {.size = sizeof o, .event = print};
	return evs_x_initialize(&h, NULL, &o) != CS_OK || evs_dispatch(h, CS_DISPATCH_ONE) != CS_OK || evs_finalize(h) != CS_OK;
}
