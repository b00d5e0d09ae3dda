/* Threads that share a handle of libcpg. */
#include "conform.h"

enum { MAX_SENDERS = 3, EACH = 2000 };

static struct trace shared;
static uintptr_t sender_cnt;

static void *send_numbers(void *index)
{
	for (unsigned i = 0; i < EACH; i++) {
		char text[32];
		sprintf(text, "%u %u", (unsigned)(uintptr_t)index, i);
		send_text(shared.handle, text);
	}
	return NULL;
}

static void *join_send_leave(void *unused)
{
	pthread_t senders[MAX_SENDERS];
	OK(cpg_join(shared.handle, group("threads")));
	for (uintptr_t i = 0; i < sender_cnt; i++)
		EQUAL(pthread_create(&senders[i], NULL, send_numbers, (void *)i), 0);
	for (uintptr_t i = 0; i < sender_cnt; i++)
		pthread_join(senders[i], NULL);
	OK(cpg_leave(shared.handle, group("threads")));
	return unused;
}

static void dispatch_beside(uintptr_t senders)
{
	pthread_t other;
	unsigned next[MAX_SENDERS] = {0}, sender, number;
	sender_cnt = senders;
	open_cpg(&shared, 0);
	EQUAL(pthread_create(&other, NULL, join_send_leave, NULL), 0);
	EXPECT(&shared, "threads(7) [1] -[] +[1/join]");
	for (size_t i = 0; i < senders * EACH; i++) {
		CHECK(sscanf(trace_next(&shared), "1 says %u %u", &sender, &number) == 2 && sender < senders);
		EQUAL(number, next[sender]++);
	}
	EXPECT(&shared, "threads(7) [] -[1/leave] +[]");
	pthread_join(other, NULL);
	OK(cpg_finalize(shared.handle));
}

ROW(one, dispatch_beside_a_sender) { dispatch_beside(1); }
ROW(threads, dispatch_beside_senders) { dispatch_beside(MAX_SENDERS); } /* Corosync loses messages here */

static unsigned delivered;

static void count_message(cpg_handle_t h, const struct cpg_name *name, uint32_t nodeid, uint32_t pid, void *message, size_t length)
{
	CHECK(name->length == 7 && nodeid == host && pid == (uint32_t)getpid() && length > 0 && message != NULL);
	if (__atomic_add_fetch(&delivered, 1, __ATOMIC_RELAXED) == 3 * EACH)
		OK(cpg_finalize(h));
}

static void *dispatch_all(void *unused)
{
	EQUAL(cpg_dispatch(shared.handle, CS_DISPATCH_BLOCKING), CS_ERR_BAD_HANDLE);
	return unused;
}

/* No message is lost because one thread takes it while another still handles the join before it. */
ROW(threads, several_dispatchers)
{
	pthread_t threads[3];
	OK(cpg_initialize(&shared.handle, &(cpg_callbacks_t){.cpg_deliver_fn = count_message}));
	for (size_t i = 0; i < COUNT(threads); i++)
		EQUAL(pthread_create(&threads[i], NULL, dispatch_all, NULL), 0);
	for (int round = 0; round < 3; round++) {
		cs_error_t err;
		/* A join is refused until a thread has dispatched the last leave. */
		UNTIL((err = cpg_join(shared.handle, group("threads"))) != CS_ERR_EXIST || round == 0);
		OK(err);
		send_numbers(NULL);
		if (round < 2)
			OK(cpg_leave(shared.handle, group("threads")));
	}
	for (size_t i = 0; i < COUNT(threads); i++)
		pthread_join(threads[i], NULL);
}
