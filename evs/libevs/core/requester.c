#include "requester.h"

enum { READ_BYTES = 4096 };

/* answer_space makes space for the first answer at least. */
void *answer_space(struct requester *r, size_t *size)
{
	size_t have = r->answers.end - r->answers.start, need = READ_BYTES;
	if (have >= IPC_HEADER_BYTES)
		need += padded(get32(r->answers.data + r->answers.start));
	if (have > 0 && r->answers.start > 0)
		memmove(r->answers.data, r->answers.data + r->answers.start, have);
	r->answers.start = 0;
	r->answers.end = have;
	if (!reserve(&r->answers, need))
		return NULL;
	*size = r->answers.cap - have;
	return r->answers.data + have;
}

cs_error_t next_answer(struct requester *r, struct answer *a, bool *found)
{
	size_t have = r->answers.end - r->answers.start;
	*found = false;
	if (have < IPC_HEADER_BYTES)
		return CS_OK;
	const uint8_t *b = r->answers.data + r->answers.start;
	size_t length = get32(b);
	if (length < IPC_ANSWER_BYTES || length > IPC_MAX_ANSWER_BYTES) {
		connection_fail(r->conn, "the daemon has sent an invalid answer");
		return CS_ERR_VERSION;
	}
	if (have < padded(length))
		return CS_OK;
	r->answers.start += padded(length);
	*a = get_answer(b, length);
	*found = true;
	return CS_OK;
}

/* end_connection ends the connection for the reason in the daemon's bye. */
static void end_connection(struct requester *r, const struct answer *bye)
{
	error_set_answer(r->conn, bye);
	store(&r->daemon_taken, bye->number);
	if (bye->status == IPC_STATUS_CLOSED)
		store(&r->conn->end_error, CS_ERR_IN_SHUTDOWN);
	else if (load(&r->conn->end_error) == 0)
		store(&r->conn->end_error, CS_ERR_LIBRARY);
}

/* read_answers reads without waiting. *more is false if there was nothing to read. */
static cs_error_t read_answers(struct requester *r, bool *more)
{
	size_t size;
	void *space = answer_space(r, &size);
	*more = false;
	if (space == NULL)
		return CS_ERR_NO_MEMORY;
	ssize_t n = sys_recv(r->conn->request_fd, space, size, 0);
	if (n < 0 && errno == EAGAIN)
		return CS_OK;
	if (n <= 0)
		return connection_lost(r->conn);
	r->answers.end += (size_t)n;
	*more = true;
	return CS_OK;
}

/* wait_answer waits for the answer with this id. It drops answers to earlier requests, which have timed out. */
static cs_error_t wait_answer(struct requester *r, uint32_t id, int64_t deadline, struct answer *a)
{
	for (;;) {
		bool found, more;
		cs_error_t err = next_answer(r, a, &found);
		if (err != CS_OK)
			return CS_ERR_LIBRARY;
		if (found && a->op == IPC_BYE) {
			end_connection(r, a);
			return CS_ERR_LIBRARY;
		}
		if (found && a->id == id)
			return CS_OK;
		if (found)
			continue;
		err = read_answers(r, &more);
		if (err == CS_OK && !more)
			err = sender_wait(r->sender, POLLIN, deadline);
		if (err != CS_OK)
			return err;
	}
}

/* find_bye looks for the daemon's last answer, which tells why it ends the connection. It waits for it until the deadline. */
static void find_bye(struct requester *r, int64_t deadline)
{
	for (bool more = true; more;) {
		bool found;
		struct answer a;
		cs_error_t err = next_answer(r, &a, &found);
		if (err == CS_OK && found && a.op == IPC_BYE) {
			end_connection(r, &a);
			return;
		}
		if (err == CS_OK && !found)
			err = read_answers(r, &more);
		if (err != CS_OK)
			return;
		for (int64_t left; !more && (left = deadline - now_ms()) > 0;) {
			struct pollfd p = {r->conn->request_fd, POLLIN, 0};
			more = sys_poll(&p, 1, (int)left) > 0;
		}
	}
	connection_lost(r->conn);
}

void requester_read_bye(struct requester *r, int64_t deadline)
{
	pthread_mutex_lock(&r->lock);
	find_bye(r, deadline);
	pthread_mutex_unlock(&r->lock);
}

cs_error_t requester_call(struct requester *r, struct sending *s, unsigned timeout_ms, struct answer *a)
{
	int64_t deadline = now_ms() + timeout_ms;
	s->request.id = ++r->last_id ? r->last_id : ++r->last_id;
	cs_error_t err = sender_send(r->sender, s);
	while (err == CS_ERR_TRY_AGAIN && s->request.op != IPC_OP_MCAST) {
		if (sender_wait(r->sender, POLLOUT, deadline) != CS_OK)
			return CS_ERR_TRY_AGAIN;
		err = sender_send(r->sender, s);
	}
	if (err == CS_OK)
		err = wait_answer(r, s->request.id, deadline, a);
	else if (err == CS_ERR_LIBRARY)
		find_bye(r, 0);
	if (err != CS_OK)
		return err;
	err = error_of_status(a->status);
	if (err != CS_OK)
		error_set_answer(r->conn, a);
	return err == CS_ERR_IN_SHUTDOWN ? CS_ERR_LIBRARY : err;
}
