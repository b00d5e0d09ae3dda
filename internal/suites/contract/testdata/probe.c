/* The probe for libevs or, with -DCPG, for libcpg. The type probe in probes_linux_test.go describes its lines. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

enum { TOO_LONG = 5 << 20 };

static char buffer[TOO_LONG], shown[64];
static unsigned sent;

static void show(const char *data, size_t length)
{
	size_t text = length;
	while (text > 0 && data[text - 1] == ' ')
		text--;
	snprintf(shown, sizeof shown, " %.*s %zu", text < 20 ? (int)text : 20, data, length);
}

#ifdef CPG
#include <corosync/cpg.h>

static cpg_handle_t handle;
static struct cpg_name group = {7, "endings"};

static void delivered(cpg_handle_t h, const struct cpg_name *name, uint32_t node, uint32_t pid, void *data, size_t length)
{
	(void)h, (void)name, (void)node, (void)pid;
	show(data, length);
}

static cs_error_t open_handle(void) { return cpg_initialize(&handle, &(cpg_callbacks_t){delivered, NULL}); }
static cs_error_t close_handle(void) { return cpg_finalize(handle); }
static cs_error_t join(void) { return cpg_join(handle, &group); }
static cs_error_t leave(void) { return cpg_leave(handle, &group); }
static cs_error_t mcast(const struct iovec *parts, int count) { return cpg_mcast_joined(handle, CPG_TYPE_AGREED, parts, count); }
static cs_error_t dispatch(int micros) { return cpg_dispatch(handle, micros < 0 ? CS_DISPATCH_ONE : CS_DISPATCH_ONE_NONBLOCKING); }
static void explain(char *reason, size_t size) { (void)reason, (void)size; }
#else
#include <stampede/evs_x.h>

static evs_handle_t handle;
static struct evs_group group = {"endings"};

static void delivered(evs_handle_t h, unsigned node, const void *data, size_t length)
{
	(void)h, (void)node;
	show(data, length);
}

static cs_error_t open_handle(void) { return evs_initialize(&handle, &(evs_callbacks_t){delivered, NULL}); }
static cs_error_t close_handle(void) { return evs_finalize(handle); }
static cs_error_t join(void) { return evs_join(handle, &group, 1); }
static cs_error_t leave(void) { return evs_leave(handle, &group, 1); }
static cs_error_t mcast(const struct iovec *parts, int count) { return evs_mcast_groups(handle, EVS_TYPE_SAFE, &group, 1, parts, count); }
static cs_error_t dispatch(int micros) { return evs_dispatch(handle, micros < 0 ? CS_DISPATCH_ONE : CS_DISPATCH_ONE_NONBLOCKING); }
static void explain(char *reason, size_t size) { evs_x_last_error(handle, reason, size); }
#endif

static struct iovec message;

static void label(size_t size)
{
	char digits[16];
	message = (struct iovec){memset(buffer, ' ', size), size};
	memcpy(buffer, digits, (size_t)sprintf(digits, "%u", ++sent));
}

static cs_error_t send_message(void) { return mcast(&message, 1); }

static cs_error_t retry(cs_error_t (*call)(void))
{
	cs_error_t error;
	while ((error = call()) == CS_ERR_TRY_AGAIN)
		usleep(1000);
	return error;
}

static cs_error_t send_wrong(void)
{
	struct iovec overflowing[] = {{buffer, (size_t)-1}, {buffer, 2}}, unreadable = {NULL, 1};
	int accepted = mcast(overflowing, 2) == CS_OK || mcast(&unreadable, 1) == CS_OK || mcast(overflowing + 1, -1) == CS_OK;
#ifndef CPG /* libcpg takes longer messages, as Corosync's does. */
	accepted = accepted || mcast(&(struct iovec){buffer, TOO_LONG}, 1) == CS_OK;
#endif
	return accepted ? CS_ERR_FAILED_OPERATION : CS_OK;
}

/* No call can be cancelled. But a send or a dispatch that does not block gives up by itself. */
static cs_error_t obey(const char *verb, int a, int b)
{
	cs_error_t error = CS_OK;
	if (strcmp(verb, "send") == 0) {
		for (int i = 0; i < a && error == CS_OK; i++) {
			label((size_t)b);
			error = retry(send_message);
		}
	} else if (strcmp(verb, "cancel") == 0) {
		label((size_t)a);
		error = send_message();
	} else if (strcmp(verb, "receive") == 0 || strcmp(verb, "poll") == 0) {
		while (error == CS_OK && shown[0] == 0)
			error = dispatch(verb[0] == 'p' ? a : -1);
	} else if (strcmp(verb, "wrong") == 0) {
		error = send_wrong();
	} else {
		error = retry(strcmp(verb, "join") == 0 ? join : strcmp(verb, "leave") == 0 ? leave : close_handle);
	}
	memset(buffer, 0, message.iov_len);
	return error;
}

int main(void)
{
	if (retry(open_handle) != CS_OK)
		return 2;
	setlinebuf(stdout);
	for (char line[80]; fgets(line, sizeof line, stdin) != NULL; shown[0] = 0) {
		char verb[16] = "", reason[256] = "";
		int a = 0, b = 0;
		sscanf(line, "%15s %d %d", verb, &a, &b);
		cs_error_t error = obey(verb, a, b);
		explain(reason, sizeof reason);
		if (error == CS_OK)
			printf("= ok%s\n", shown);
		else
			printf("= error %d %s\n", error, reason);
	}
	return 0;
}
