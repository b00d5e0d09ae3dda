/* The writer treats libcpg as a cluster file system does: it takes the return of its own message for a commit, if it is
 * quorate. It obeys one command in each input line:
 *
 *	join, leave   enters or leaves the group
 *	write WORD    sends one message with that word
 *	flood         from now on, also sends a message with the word "flood" every few milliseconds
 *	rest          ends the flood
 *
 * It prints one line for each event. A process is named by its id, and lists are separated by commas:
 *
 *	quorum yes|no HOSTS
 *	group MEMBERS LEFT JOINED
 *	message SENDER NUMBER WORD
 *	commit SENDER NUMBER WORD    in place of "message"
 */
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PAUSE_MS = 4 }; /* so short that the daemon never sees an idle program */

struct message {
	unsigned number;
	bool quorate; /* whether the sender was quorate when it sent the message */
	char word[16];
};

static const struct cpg_name name = {5, "files"};
static cpg_handle_t group;
static quorum_handle_t quorum;
static bool quorate, floods;
static unsigned sent;

static void check(cs_error_t err, const char *call)
{
	if (err != CS_OK) {
		printf("error %d from %s\n", err, call);
		exit(1);
	}
}

/* MUST repeats a call while the daemon is busy, and ends the program if it fails. */
#define MUST(call) \
	do { \
		cs_error_t result; \
		while ((result = (call)) == CS_ERR_TRY_AGAIN) \
			usleep(1000 * PAUSE_MS); \
		check(result, #call); \
	} while (0)

static void on_quorum(quorum_handle_t handle, uint32_t is_quorate, uint64_t ring, uint32_t count, uint32_t *hosts)
{
	(void)handle;
	(void)ring;
	quorate = is_quorate;
	printf("quorum %s ", quorate ? "yes" : "no");
	for (uint32_t i = 0; i < count; i++)
		printf("%u,", hosts[i]);
	puts(",");
}

static void print_processes(const struct cpg_address *list, size_t count)
{
	printf(" ,");
	for (size_t i = 0; i < count; i++)
		printf("%u,", list[i].pid);
}

/* Both callbacks of libcpg first take the notifications of the quorum, which come on another connection. So the writer
 * knows all that the daemon has told it before the event, however late it runs. */
static void on_change(cpg_handle_t handle, const struct cpg_name *group_name, const struct cpg_address *members, size_t member_count,
	const struct cpg_address *left, size_t left_count, const struct cpg_address *joined, size_t joined_count)
{
	(void)handle;
	(void)group_name;
	MUST(quorum_dispatch(quorum, CS_DISPATCH_ALL));
	printf("group");
	print_processes(members, member_count);
	print_processes(left, left_count);
	print_processes(joined, joined_count);
	puts("");
}

/* A message that was sent without quorum is never committed. After a merge, a writer that runs late would otherwise
 * take the new quorum for that of its old messages, with any daemon. */
static void on_message(cpg_handle_t handle, const struct cpg_name *group_name, uint32_t host, uint32_t pid, void *data, size_t length)
{
	(void)handle;
	(void)group_name;
	(void)host;
	struct message m;
	check(length == sizeof m ? CS_OK : CS_ERR_MESSAGE_ERROR, "on_message");
	memcpy(&m, data, sizeof m);
	MUST(quorum_dispatch(quorum, CS_DISPATCH_ALL));
	bool commits = pid == (uint32_t)getpid() && m.quorate && quorate;
	printf("%s %u %u %s\n", commits ? "commit" : "message", pid, m.number, m.word);
}

static cs_error_t send_word(const char *word)
{
	struct message m = {.number = sent + 1, .quorate = quorate};
	snprintf(m.word, sizeof m.word, "%s", word);
	cs_error_t err = cpg_mcast_joined(group, CPG_TYPE_AGREED, &(struct iovec){&m, sizeof m}, 1);
	if (err == CS_OK)
		sent++;
	return err;
}

/* continue_flood sends a message if one is due, whether or not the earlier ones have returned. */
static void continue_flood(void)
{
	static int64_t due_ms;
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	int64_t now_ms = (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
	if (now_ms < due_ms)
		return;
	due_ms = now_ms + PAUSE_MS;
	cs_error_t err = send_word("flood");
	if (err != CS_ERR_TRY_AGAIN)
		check(err, "cpg_mcast_joined");
}

static void obey(void)
{
	char line[64], word[16];
	if (fgets(line, sizeof line, stdin) == NULL)
		exit(0);
	if (strcmp(line, "join\n") == 0)
		MUST(cpg_join(group, &name));
	else if (strcmp(line, "leave\n") == 0)
		MUST(cpg_leave(group, &name));
	else if (strcmp(line, "flood\n") == 0)
		floods = true;
	else if (strcmp(line, "rest\n") == 0)
		floods = false;
	else if (sscanf(line, "write %15s", word) == 1)
		MUST(send_word(word));
	else
		check(CS_ERR_INVALID_PARAM, line);
}

int main(void)
{
	setvbuf(stdin, NULL, _IONBF, 0); /* poll does not see what is in a buffer */
	setlinebuf(stdout);
	uint32_t type;
	while (quorum_initialize(&quorum, &(quorum_callbacks_t){on_quorum}, &type) != CS_OK)
		usleep(50000); /* the daemon is starting */
	MUST(quorum_trackstart(quorum, CS_TRACK_CURRENT | CS_TRACK_CHANGES));
	MUST(cpg_initialize(&group, &(cpg_callbacks_t){on_message, on_change}));

	struct pollfd fds[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.events = POLLIN}, {.events = POLLIN}};
	MUST(quorum_fd_get(quorum, &fds[1].fd));
	MUST(cpg_fd_get(group, &fds[2].fd));
	for (;;) {
		int ready = poll(fds, 3, floods ? PAUSE_MS : -1);
		check(ready >= 0 || errno == EINTR ? CS_OK : CS_ERR_LIBRARY, "poll");
		MUST(quorum_dispatch(quorum, CS_DISPATCH_ALL));
		MUST(cpg_dispatch(group, CS_DISPATCH_ALL));
		if (ready > 0 && fds[0].revents != 0)
			obey();
		if (floods)
			continue_flood();
	}
}
