/*
 * Stampede's C library. Messages have the numbers of their processors, which
 * the callbacks of <corosync/evs.h> have no room for: so events come as evs_x(3)
 * has them, whole.
 */
#include <corosync/evs.h>
#include <inttypes.h>
#include <stampede/evs_x.h>
#include <stdio.h>
#include <stdlib.h>

#include "client.h"

/* A flood is dispatched after so much, as often as one of Go's gets round to the network (worker/load.go). */
enum { BURST_BYTES = 256 << 10, BURST_MOST = 1024 };

static evs_handle_t evs;
static uint16_t origin; /* of this handle's messages, beside its processor's id */
static struct evs_group *names; /* of all groups, as in worker/groups.go */

static void must(const char *what, cs_error_t e)
{
	if (e == CS_OK)
		return;
	char why[256] = "";
	evs_x_last_error(evs, why, sizeof why);
	fail("%s: %s: %s", what, evs_x_strerror(e), why);
}

/*
 * Checks the group of a message, and delivers it. If each group has its own client, a message gets the number that it
 * has within its group, because the processor's numbers count the messages to all groups.
 */
static void take(const evs_x_event_t *e)
{
	uint64_t number = e->number;
	if (groups > 1) {
		uint64_t sequence = get(e->msg, e->msg_len);
		int marker = e->msg_len == marker_bytes();
		if (e->group_cnt != 1 || memcmp(e->groups, &names[marker ? handle : sequence % groups], sizeof *names) != 0) {
			check_stray();
			return;
		}
		if (handles > 1)
			number = (marker ? get((const uint8_t *)e->msg + 8, 8) : sequence / handles) + 1;
	}
	deliver(e->sender, e->sender == (uint32_t)host && e->origin == origin, number, e->msg, e->msg_len);
}

static void on_event(evs_handle_t h, const evs_x_event_t *e, void *context)
{
	(void)h, (void)context;
	if (e->kind == EVS_X_REGULAR)
		configured(e->member_cnt);
	else if (e->kind == EVS_X_DELIVER && check_knows(e->sender))
		take(e);
}

static void name_groups(void)
{
	names = calloc(groups, sizeof *names);
	if (names == NULL)
		fail("no memory");
	strcpy(names[0].key, "bench");
	for (uint64_t i = 1; i < groups; i++)
		snprintf(names[i].key, sizeof names[i].key, "bench-%" PRIu64, i + 1);
}

/* The group waits for this program: in a flood it is as likely as anybody to be the slowest. */
void bus_open(void)
{
	evs_x_options_t o = {.size = sizeof o, .flags = EVS_X_HOLD, .event = on_event};
	cs_error_t e = evs_x_initialize(&evs, NULL, &o);
	if (e != CS_OK)
		evs = 0; /* whose reason is this thread's */
	must("evs_x_initialize", e);
	name_groups();
	for (uint64_t g = handle; g < groups; g += handles)
		must("evs_join", evs_join(evs, &names[g], 1));
	evs_x_info_t i = {.size = sizeof i};
	must("evs_x_info_get", evs_x_info_get(evs, &i));
	origin = i.origin;
}

int bus_fd(void)
{
	int fd;
	must("evs_fd_get", evs_fd_get(evs, &fd));
	return fd;
}

void bus_dispatch(void) { must("evs_dispatch", evs_dispatch(evs, CS_DISPATCH_ALL)); }

int bus_cast(const void *msg, size_t length, int flags)
{
	struct iovec iov = {(void *)(uintptr_t)msg, length};
	evs_guarantee_t g = flags & CAST_MARKER ? EVS_TYPE_AGREED : (evs_guarantee_t)guarantee;
	const struct evs_group *to = groups == 1 || flags & CAST_MARKER ? &names[handle] : &names[get(msg, length) % groups];
	cs_error_t e;
	if (!extended)
		e = evs_mcast_groups(evs, g, to, 1, &iov, 1);
	else if (groups == handles)
		e = evs_x_mcast(evs, g, EVS_X_JOINED, NULL, 0, &iov, 1, NULL);
	else
		e = evs_x_mcast(evs, g, 0, to, 1, &iov, 1, NULL);
	if (e == CS_ERR_TRY_AGAIN)
		return 0;
	must("evs_mcast", e);
	return 1;
}

int bus_congested(void) { return 0; } /* CS_ERR_TRY_AGAIN tells */

/*
 * There is room when the daemon has sent something, and then there are deliveries. So this timer is only a fallback.
 * It grows with the number of programs, one for each group: at 1 ms, eight programs on each host lose a fifth of the rate.
 */
int64_t bus_retry_ns(void) { return (int64_t)handles * 1000 * 1000; }

uint64_t bus_window(void) { return UINT64_MAX; } /* the queue in the daemon is the limit */

uint64_t bus_burst(void)
{
	uint64_t n = BURST_BYTES / (size ? size : 1);
	return n < 1 ? 1 : n > BURST_MOST ? BURST_MOST : n;
}

int64_t bus_rest_ns(void) { return 0; }

int64_t bus_daemon_cpu_ns(void) { return 0; }
