/* The probe runs beside each daemon. It reads what corosync-quorumtool -s shows, without that tool's cost of
 * connecting each time, and is the host's quorum device. It answers each input line with one line:
 *
 *	status       the number of rings so far, totem.cluster_uuid, and the quorum
 *	flush        returns when the daemon has delivered all that it has sent before
 *	arbiter H    from now on the device votes for the rings that have host H
 *	register, master, mute, unregister
 */
#include <corosync/cmap.h>
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <corosync/votequorum.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char device[] = "Qdevice";
static cmap_handle_t keys;
static cpg_handle_t group;
static quorum_handle_t quorum;
static votequorum_handle_t votes;
static votequorum_ring_id_t ring;
static uint32_t self, members[16], member_count, rings, quorate;
static uint64_t decided; /* ring of the last notification of libquorum */
static int flushed;
static _Atomic unsigned arbiter, polls;

#define MUST(call) \
	for (cs_error_t result; (result = (call)) != CS_OK; usleep(20000)) \
		if (result != CS_ERR_TRY_AGAIN) { \
			printf("%s: error %d\n", #call, result); \
			exit(1); \
		}

static void on_ring(votequorum_handle_t h, uint64_t context, votequorum_ring_id_t id, uint32_t count, uint32_t *list)
{
	(void)h, (void)context;
	rings += id.seq != ring.seq;
	ring = id;
	memcpy(members, list, (member_count = count) * sizeof *list);
}

static void on_quorum(quorum_handle_t h, uint32_t is_quorate, uint64_t seq, uint32_t count, uint32_t *list)
{
	(void)h, (void)count, (void)list;
	quorate = is_quorate, decided = seq;
}

static void on_message(cpg_handle_t h, const struct cpg_name *name, uint32_t from, uint32_t pid, void *data,
		       size_t length)
{
	(void)h, (void)name, (void)pid, (void)data, (void)length;
	if (from == self)
		flushed = 1;
}

/* The device has a thread of its own: while Corosync waits for a poll, it answers no call of another library. */
static votequorum_ring_id_t device_ring;
static uint32_t device_members; /* one bit for each */

static void on_device_ring(votequorum_handle_t h, uint64_t context, votequorum_ring_id_t id, uint32_t count,
			   uint32_t *list)
{
	(void)h, (void)context;
	device_ring = id, device_members = 0;
	while (count > 0)
		device_members |= 1u << list[--count];
}

static votequorum_handle_t device_handle;

static void poll_device(void)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	pthread_mutex_lock(&lock);
	MUST(votequorum_dispatch(device_handle, CS_DISPATCH_ALL));
	if (polls) /* the call fails if the next ring has begun */
		votequorum_qdevice_poll(device_handle, device, device_members >> arbiter & 1, device_ring);
	pthread_mutex_unlock(&lock);
}

static void *run_device(void *unused)
{
	struct pollfd events = {.events = POLLIN};
	for (votequorum_fd_get(device_handle, &events.fd); poll(&events, 1, 400) >= 0;)
		poll_device();
	return unused;
}

static void print_status(void)
{
	struct votequorum_info own, other;
	char *serial;
	MUST(votequorum_dispatch(votes, CS_DISPATCH_ALL));
	MUST(quorum_dispatch(quorum, CS_DISPATCH_ALL));
	if (decided != ring.seq || cmap_get_string(keys, "totem.cluster_uuid", &serial) != CS_OK)
		return;
	if (votequorum_getinfo(votes, self, &own) == CS_OK) {
		printf("%u %s %u %u %u %u %u %u %u", rings, serial, quorate, own.node_expected_votes, own.highest_expected,
		       own.total_votes, own.quorum, own.flags, own.qdevice_votes);
		for (uint32_t i = 0; i < member_count; i++)
			if (votequorum_getinfo(votes, members[i], &other) == CS_OK)
				printf(" %u %u %u", members[i], other.node_votes, other.flags);
	}
	free(serial);
}

int main(void)
{
	uint32_t type;
	setvbuf(stdout, NULL, _IOLBF, 0);
	while (cmap_initialize(&keys) != CS_OK)
		usleep(50000);
	MUST(votequorum_initialize(&votes, &(votequorum_callbacks_t){.votequorum_nodelist_notify_fn = on_ring}));
	MUST(quorum_initialize(&quorum, &(quorum_callbacks_t){.quorum_notify_fn = on_quorum}, &type));
	MUST(cpg_initialize(&group, &(cpg_callbacks_t){.cpg_deliver_fn = on_message}));
	MUST(cpg_local_get(group, &self));
	MUST(cpg_join(group, &(struct cpg_name){5, "probe"}));
	MUST(votequorum_trackstart(votes, 0, CS_TRACK_CHANGES));
	MUST(quorum_trackstart(quorum, CS_TRACK_CHANGES));
	MUST(votequorum_initialize(&device_handle, &(votequorum_callbacks_t){.votequorum_nodelist_notify_fn = on_device_ring}));
	MUST(votequorum_trackstart(device_handle, 0, CS_TRACK_CHANGES));
	pthread_create(&(pthread_t){0}, NULL, run_device, NULL);
	for (char line[40]; fgets(line, sizeof line, stdin); puts("")) {
		if (strcmp(line, "status\n") == 0) {
			print_status();
		} else if (strcmp(line, "flush\n") == 0) {
			poll_device();
			MUST(cpg_mcast_joined(group, CPG_TYPE_AGREED, &(struct iovec){line, 1}, 1));
			for (flushed = 0; !flushed;)
				MUST(cpg_dispatch(group, CS_DISPATCH_ONE));
		} else if (strcmp(line, "register\n") == 0) {
			MUST(votequorum_qdevice_register(votes, device));
			polls = 1;
		} else if (strcmp(line, "master\n") == 0) {
			MUST(votequorum_qdevice_master_wins(votes, device, 1));
		} else if (strcmp(line, "mute\n") == 0) {
			polls = 0;
		} else if (strcmp(line, "unregister\n") == 0) {
			MUST(votequorum_qdevice_unregister(votes, device));
			polls = 0;
		} else {
			arbiter = atoi(line + strlen("arbiter"));
		}
	}
	return 0;
}
