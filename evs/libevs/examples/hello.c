/*
 * Joins a group, sends a message to it and to another one, and prints the first message that arrives.
 *
 *	cc hello.c $(pkg-config --cflags --libs libevs) -o hello
 */
#include <corosync/evs.h>
#include <stampede/evs_x.h>
#include <stdio.h>
#include <string.h>

static int received;

static void deliver(hdb_handle_t handle, unsigned int sender, const void *msg, size_t len)
{
	(void)handle;
	printf("processor %u says: %.*s\n", sender, (int)len, (const char *)msg);
	received++;
}

int main(void)
{
	evs_callbacks_t callbacks = {deliver, NULL};
	struct evs_group groups[] = {{"hello"}, {"greetings"}}; /* 32 bytes; those after the name are zero */
	char head[] = "hello, ", body[] = "world", reason[256];
	struct iovec parts[] = {{head, strlen(head)}, {body, strlen(body)}};
	evs_handle_t evs;

	cs_error_t err = evs_initialize(&evs, &callbacks);
	if (err != CS_OK) {
		evs_x_last_error(0, reason, sizeof reason);
		fprintf(stderr, "hello: %s\n", reason);
		return 1;
	}
	err = evs_join(evs, &groups[0], 1);
	if (err == CS_OK)
		do
			err = evs_mcast_groups(evs, EVS_TYPE_AGREED, groups, 2, parts, 2);
		while (err == CS_ERR_TRY_AGAIN); /* the send queue is full */
	while (err == CS_OK && received == 0)
		err = evs_dispatch(evs, CS_DISPATCH_ONE); /* waits for an event */
	if (err != CS_OK)
		fprintf(stderr, "hello: %s\n", evs_x_strerror(err));
	evs_finalize(evs);
	return err != CS_OK;
}
