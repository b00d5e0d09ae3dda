/*
 * The sender and reader for libevs or, with -DCPG, for libcpg. The type program in clients_linux_test.go describes its arguments.
 * With libcpg and the ending "receive" it is the receiver, which counts messages until the sender has left.
 */
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

static volatile uint64_t *record;
static struct iovec message;
static int reading;

/* label makes message the one after those that are recorded. */
static void label(void)
{
	char digits[24];
	memcpy(message.iov_base, digits, (size_t)sprintf(digits, "%llu", (unsigned long long)*record + 1));
}

static void check(int holds, const char *what)
{
	if (!holds) {
		printf("%s after %llu messages\n", what, (unsigned long long)*record);
		exit(2);
	}
}

/* count_message checks and records a message that has arrived. */
static void count_message(const void *data, size_t length)
{
	label();
	check(length == message.iov_len && memcmp(data, message.iov_base, length) == 0, "a wrong message");
	*record += 1;
	if (reading)
		usleep(1000);
}

#ifdef CPG
#include <corosync/cpg.h>

static cpg_handle_t handle;
static int receiving;
static size_t members;

static void delivered(cpg_handle_t h, const struct cpg_name *group, uint32_t node, uint32_t pid, void *data, size_t length)
{
	(void)h, (void)group, (void)node, (void)pid;
	if (receiving || reading)
		count_message(data, length);
}

static void changed(cpg_handle_t h, const struct cpg_name *group, const struct cpg_address *present, size_t present_cnt,
	const struct cpg_address *left, size_t left_cnt, const struct cpg_address *joined, size_t joined_cnt)
{
	(void)h, (void)group, (void)present, (void)left, (void)joined, (void)joined_cnt;
	members = present_cnt;
	if (receiving && left_cnt > 0)
		exit(0);
}

static void open_handle(const char *ending)
{
	cs_error_t error;
	receiving = strcmp(ending, "receive") == 0;
	while ((error = cpg_initialize(&handle, &(cpg_callbacks_t){delivered, changed})) == CS_ERR_TRY_AGAIN)
		usleep(1000);
	check(error == CS_OK, "cpg_initialize has failed");
	while ((error = cpg_join(handle, &(struct cpg_name){7, "endings"})) == CS_ERR_TRY_AGAIN)
		usleep(1000);
	check(error == CS_OK, "cpg_join has failed");
	while (receiving || (!reading && members < 2))
		check(cpg_dispatch(handle, CS_DISPATCH_ONE) == CS_OK, "cpg_dispatch has failed");
}

static cs_error_t send_message(void)
{
	if (*record % 64 == 0 || message.iov_len > 2000)
		cpg_dispatch(handle, CS_DISPATCH_ALL); /* A member receives its own messages. */
	return cpg_mcast_joined(handle, CPG_TYPE_AGREED, &message, 1);
}

static cs_error_t close_handle(void) { return cpg_finalize(handle); }
static void read_to_end(void) { printf("error %d\n", cpg_dispatch(handle, CS_DISPATCH_BLOCKING)); }
#else
#include <stampede/evs_x.h>

static evs_handle_t handle;

static void delivered(evs_handle_t h, unsigned node, const void *data, size_t length)
{
	(void)h, (void)node;
	count_message(data, length);
}

static void open_handle(const char *ending)
{
	(void)ending;
	check(evs_initialize(&handle, &(evs_callbacks_t){delivered, NULL}) == CS_OK, "evs_initialize has failed");
	check(!reading || evs_join(handle, &(struct evs_group){"endings"}, 1) == CS_OK, "evs_join has failed");
}

static void read_to_end(void)
{
	char reason[256] = "";
	evs_dispatch(handle, CS_DISPATCH_BLOCKING);
	evs_x_last_error(handle, reason, sizeof reason);
	puts(reason);
}

static cs_error_t send_message(void) { return evs_mcast_groups(handle, EVS_TYPE_AGREED, &(struct evs_group){"endings"}, 1, &message, 1); }
static cs_error_t close_handle(void) { return evs_finalize(handle); }
#endif

int main(int argc, char **argv)
{
	if (argc != 6)
		return 2;
	const char *ending = argv[1];
	uint64_t count = strtoull(argv[3], NULL, 10);
	int pauses = atoi(argv[4]) > 0;
	message.iov_len = strtoul(argv[2], NULL, 10);
	message.iov_base = memset(malloc(message.iov_len), ' ', message.iov_len);
	record = mmap(NULL, sizeof *record, PROT_READ | PROT_WRITE, MAP_SHARED, open(argv[5], O_RDWR), 0);
	reading = strcmp(ending, "read") == 0;
	open_handle(ending);
	if (reading) {
		char gate[4096];
		snprintf(gate, sizeof gate, "%s.go", argv[5]);
		while (access(gate, F_OK) != 0)
			usleep(5000);
		read_to_end();
		return 0;
	}

	int ends_itself = strcmp(ending, "stop") != 0 && strcmp(ending, "sigterm") != 0 && strcmp(ending, "disconnect") != 0;
	while (!ends_itself || *record < count) {
		label();
		cs_error_t error = send_message();
		if (error == CS_OK) {
			*record += 1;
		} else if (error != CS_ERR_TRY_AGAIN) {
			printf("the send has failed with error %d\n", error);
			return 0;
		}
		if (pauses || error != CS_OK)
			usleep(1000);
	}
	if (strcmp(ending, "exec") == 0)
		check(execl("/bin/true", "true", NULL) == 0, "exec has failed");
	if (strcmp(ending, "close") == 0 && close_handle() != CS_OK)
		puts("messages may be lost");
	return 0;
}
