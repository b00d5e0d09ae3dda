#include "requester.h"

#include <time.h>

bool requester_lock_within(struct requester *r, unsigned timeout_ms)
{
	struct timespec end;
	clock_gettime(CLOCK_REALTIME, &end); /* musl has no wait by the monotonic clock */
	int64_t ns = end.tv_nsec + (int64_t)timeout_ms * 1000000;
	end.tv_sec += (time_t)(ns / 1000000000);
	end.tv_nsec = (long)(ns % 1000000000);
	return pthread_mutex_timedlock(&r->lock, &end) == 0;
}

cs_error_t requester_await(struct requester *r, int64_t deadline, struct answer *a)
{
	struct sender *s = r->sender;
	cs_error_t err;
	store(&s->answers->awaited, true);
	while ((err = answers_read(s->answers, a)) == CS_ERR_NOT_EXIST && (err = sender_wait(s, FOR_ANSWER, deadline)) == CS_OK)
		;
	store(&s->answers->awaited, false);
	return err;
}

cs_error_t requester_call(struct requester *r, struct sending *m, unsigned timeout_ms, struct answer *a)
{
	struct sender *s = r->sender;
	int64_t deadline = now_ms() + timeout_ms;
	m->request.id = answers_expect(s->answers);
	cs_error_t err;
	while ((err = sender_send(s, m)) == CS_ERR_TRY_AGAIN && m->request.op != IPC_OP_MCAST && sender_wait(s, FOR_ROOM, deadline) == CS_OK)
		;
	if (err == CS_OK)
		err = requester_await(r, deadline, a);
	else if (err == CS_ERR_LIBRARY)
		answers_read_bye(s->answers, 0);
	if (err != CS_OK)
		return err;
	err = error_of_status(a->status);
	if (err != CS_OK)
		error_set_answer(s->conn, a);
	return err == CS_ERR_IN_SHUTDOWN ? CS_ERR_LIBRARY : err;
}
