/* A quorum device whose arbiter can be reached only together with the host whose nodeid is the argument. It votes for the rings
 * that have this host, and has no answer for the others. */
#include <corosync/votequorum.h>
#include <poll.h>
#include <stdbool.h>
#include <stdlib.h>

enum { POLL_MS = 100 };

static const char name[] = "device";
static uint32_t winner;
static votequorum_ring_id_t ring;
static bool votes;

static void on_members(votequorum_handle_t handle, uint64_t context, votequorum_ring_id_t id, uint32_t count, uint32_t *hosts)
{
	(void)handle;
	(void)context;
	ring = id;
	votes = false;
	for (uint32_t i = 0; i < count; i++)
		votes |= hosts[i] == winner;
}

int main(int argc, char **argv)
{
	if (argc != 2)
		return 2;
	winner = (uint32_t)atoi(argv[1]);
	votequorum_handle_t handle;
	struct pollfd events = {.events = POLLIN};
	if (votequorum_initialize(&handle, &(votequorum_callbacks_t){.votequorum_nodelist_notify_fn = on_members}) != CS_OK ||
	    votequorum_qdevice_register(handle, name) != CS_OK || votequorum_trackstart(handle, 0, CS_TRACK_CHANGES) != CS_OK ||
	    votequorum_fd_get(handle, &events.fd) != CS_OK)
		return 1;
	while (votequorum_dispatch(handle, CS_DISPATCH_ALL) == CS_OK) {
		if (votes)
			votequorum_qdevice_poll(handle, name, true, ring); /* This fails if the ring has just ended. */
		poll(&events, 1, POLL_MS);
	}
	return 1;
}
