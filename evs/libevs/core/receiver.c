/*
 * The event socket is also the descriptor that programs poll (evs_fd_get), so it must be
 * readable as long as there are events to take, even if they are in this process's
 * memory already. Therefore whoever reads more events than it takes leaves one byte of
 * them in the socket (READ_BUT_ONE). That needs no second descriptor, and a poller sees
 * when the daemon ends (POLLHUP).
 *
 * With the event ring, the daemon's doorbell is that byte. It stays in the socket until all events
 * are taken, and for ever if the program spins. Events are copied from the ring to blocks, so
 * that a callback that is slow or keeps its event does not hold up the ring.
 */
#include "receiver.h"

#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/param.h>

enum {
	BLOCK_BYTES = 256 << 10, /* read at once: as much as the socket usually holds */
	MIN_SPACE = 16 << 10     /* less is not worth a system call */
};

static void group_list_release(struct group_list *l)
{
	if (l != NULL && __atomic_sub_fetch(&l->refs, 1, __ATOMIC_ACQ_REL) == 0)
		free(l);
}

void event_memory_keep(const struct event_memory *m)
{
	if (m->block != NULL)
		__atomic_add_fetch(&m->block->refs, 1, __ATOMIC_RELAXED);
	if (m->groups != NULL)
		__atomic_add_fetch(&m->groups->refs, 1, __ATOMIC_RELAXED);
}

void event_memory_release(const struct event_memory *m)
{
	block_release(m->block);
	group_list_release(m->groups);
}

void event_memory_recycle(const struct event_memory *m)
{
	block_recycle(m->block);
	group_list_release(m->groups);
}

void receiver_free(struct receiver *r)
{
	while (r->first != NULL) {
		struct block *b = r->first;
		r->first = b->next;
		block_release(b);
	}
	block_free_spares();
	group_list_release(r->groups);
}

/* find_complete moves b->complete to the end of the last complete record. */
static void find_complete(struct receiver *r, struct block *b)
{
	while (b->end - b->complete >= IPC_HEADER_BYTES) {
		size_t length = get32(b->data + b->complete);
		r->bad_length = length < IPC_HEADER_BYTES || length > r->max_event;
		if (r->bad_length || padded(length) > b->end - b->complete)
			return;
		b->complete += padded(length);
	}
}

/* missing_bytes returns how many bytes an incomplete record or its header lacks, or 0. */
static size_t missing_bytes(const struct block *b)
{
	size_t part = b->end - b->complete;
	if (part >= IPC_HEADER_BYTES)
		return padded(get32(b->data + b->complete)) - part;
	return part > 0 ? IPC_HEADER_BYTES - part : 0;
}

/* add_block appends a block. The incomplete record of the previous one moves there. */
static struct block *add_block(struct receiver *r, size_t need)
{
	struct block *b = r->last, *next = block_new(need > BLOCK_BYTES ? need : BLOCK_BYTES);
	if (next == NULL)
		return NULL;
	r->last = next;
	if (b == NULL)
		return r->first = next;
	next->end = b->end - b->complete;
	memcpy(next->data, b->data + b->complete, next->end);
	b->end = b->complete;
	return b->next = next;
}

/* block_with_space returns a block to read into, with space for the incomplete record. */
static struct block *block_with_space(struct receiver *r)
{
	struct block *b = r->last;
	if (b == NULL)
		return add_block(r, 0);
	size_t part = b->end - b->complete, need = MIN_SPACE;
	if (part >= IPC_HEADER_BYTES)
		need = padded(get32(b->data + b->complete));
	bool unused = b->start == b->complete && load(&b->refs) == 1;
	if (unused && part == 0 && b->cap > MAX_REUSED)
		return add_block(r, 0);
	if (unused && need <= b->cap && (part == 0 || b->cap - b->complete < need)) {
		memmove(b->data, b->data + b->complete, part);
		b->start = b->complete = 0;
		b->end = part;
	}
	return b->cap - b->complete < need ? add_block(r, need) : b;
}

/* end_invalid ends the connection: after an invalid event nothing can be trusted. */
static cs_error_t end_invalid(struct receiver *r)
{
	connection_fail(r->conn, "the daemon has sent an invalid event");
	r->at_end = true;
	for (struct block *b = r->first; b != NULL; b = b->next)
		b->start = b->complete = b->end;
	r->run.length = 0;
	store(&r->waiting, 0);
	return CS_ERR_LIBRARY;
}

/* read_socket reads from the event socket. It returns 0 if there was nothing, and sets *ended at the end. */
static size_t read_socket(struct receiver *r, void *to, size_t max, int flags, bool *ended)
{
	ssize_t n = sys_recv(r->conn->event_fd, to, max, flags);
	if (n == 0 || (n < 0 && errno != EAGAIN && errno != ENOMEM && errno != ENOBUFS))
		*ended = true;
	return n > 0 ? (size_t)n : 0;
}

/*
 * ring_available returns how many bytes may be read from the ring. After asking for a doorbell,
 * that is none until the doorbell has come: otherwise it could come when the events are gone.
 */
static size_t ring_available(struct receiver *r)
{
	uint8_t bell;
	if (!r->rung && !r->hung_up)
		r->rung = read_socket(r, &bell, 1, MSG_PEEK, &r->hung_up) > 0;
	size_t n = r->rung || r->hung_up ? ring_filled(&r->conn->shared.events) : 0;
	if (n > r->conn->shared.events.size) {
		end_invalid(r);
		return 0;
	}
	if (n == 0 && r->hung_up)
		r->at_end = true;
	return n;
}

/* await_doorbell is called when all events are taken. It makes the descriptor unreadable, unless the ring has more. */
static void await_doorbell(struct receiver *r)
{
	struct connection *c = r->conn;
	uint8_t bell;
	if (c->spin) {
		struct pollfd p = {c->event_fd, POLLRDHUP, 0};
		if (is_new_tick(&r->checked_at) && sys_poll(&p, 1, 0) > 0)
			r->hung_up = true;
	} else if (r->rung && ring_filled(&c->shared.events) == 0 && ring_await_data(&c->shared.events)) {
		read_socket(r, &bell, 1, 0, &r->hung_up);
		r->rung = false;
	}
}

/* read_events reads up to max bytes, which a ring must have. It returns false if there was nothing, or the end. */
static bool read_events(struct receiver *r, size_t max)
{
	struct block *b = r->bad_length ? NULL : block_with_space(r);
	r->no_memory = b == NULL && !r->bad_length;
	if (b == NULL)
		return false; /* the events remain where they are */
	size_t n = MIN(b->cap - b->end, max);
	if (r->conn->shared.events.data == NULL)
		n = read_socket(r, b->data + b->end, n, 0, &r->at_end);
	else if (ring_read(&r->conn->shared.events, b->data + b->end, n))
		sys_doorbell(r->conn->event_fd);
	if (n == 0)
		return false;
	b->end += n;
	find_complete(r, b);
	count(&r->reads, 1);
	count(&r->read_bytes, n);
	count(&r->waiting, n);
	if (r->waiting > r->most_waiting)
		store(&r->most_waiting, r->waiting);
	return true;
}

/*
 * all_but_one returns how many bytes may be read so that the descriptor stays readable
 * while there are events to take. If the socket has only the rest of one record, that is
 * all of them: the caller takes that record.
 */
static size_t all_but_one(struct receiver *r)
{
	int available = 0;
	if (ioctl(r->conn->event_fd, FIONREAD, &available) < 0 || available <= 1)
		return 1; /* finds out whether that is the last byte, nothing, or the end */
	size_t missing = r->last != NULL ? missing_bytes(r->last) : 0;
	return (size_t)available <= missing ? (size_t)available : (size_t)available - 1;
}

void receiver_invalid(struct receiver *r)
{
	pthread_mutex_lock(&r->lock);
	end_invalid(r);
	pthread_mutex_unlock(&r->lock);
}

/* has_record reports whether a complete record was read. It is then at the start of r->first. */
static inline bool has_record(struct receiver *r)
{
	struct block *b;
	while ((b = r->first) != NULL && b->start == b->end && b->next != NULL) {
		r->first = b->next;
		block_recycle(b);
	}
	return b != NULL && b->start < b->complete;
}

/* set_groups stores the groups that a message lists in r->groups. It returns false if there is no memory. */
static bool set_groups(struct receiver *r, struct event *e, const uint8_t *groups, size_t cnt)
{
	group_list_release(e->memory.groups);
	e->memory.groups = NULL;
	struct group_list *l = r->groups;
	if (l == NULL || load(&l->refs) > 1 || l->cap < cnt) {
		if ((l = malloc(sizeof *l + cnt * IPC_GROUP_BYTES)) == NULL)
			return false;
		l->refs = 1;
		l->cap = cnt;
		group_list_release(r->groups);
		r->groups = l;
	}
	memcpy(l->groups, groups, cnt * IPC_GROUP_BYTES);
	l->cnt = cnt;
	return true;
}

/* parse_message sets the message of e from a deliver or a run, and stores its groups in r->groups. */
static cs_error_t parse_message(struct receiver *r, struct event *e)
{
	uint8_t *b = e->record;
	size_t cnt = e->length >= IPC_MESSAGE_BYTES ? get16(b + IPC_MESSAGE_GROUPS_AT) : 0;
	size_t header = IPC_MESSAGE_BYTES + cnt * IPC_GROUP_BYTES;
	if (header > e->length)
		return end_invalid(r);
	if (!(b[IPC_MESSAGE_SAME_GROUPS_AT] & IPC_SAME_GROUPS) && !set_groups(r, e, b + IPC_MESSAGE_BYTES, cnt))
		return CS_ERR_NO_MEMORY;
	e->message = (struct message){get64(b + IPC_MESSAGE_NUMBER_AT), get64(b + IPC_MESSAGE_INCARNATION_AT),
				      get32(b + IPC_MESSAGE_SENDER_AT), get16(b + IPC_MESSAGE_ORIGIN_AT),
				      b[IPC_MESSAGE_GUARANTEE_AT], b + header, e->length - header, 0};
	return CS_OK;
}

/* finish_event makes e refer to the memory of the first record, and drops that record unless it has more messages. */
static inline void finish_event(struct receiver *r, struct event *e)
{
	struct block *b = r->first;
	if (e->memory.block != b || e->memory.groups != r->groups) {
		event_memory_recycle(&e->memory);
		e->memory = (struct event_memory){b, r->groups};
		event_memory_keep(&e->memory);
	}
	if (r->run.length == 0) {
		size_t bytes = padded(get32(b->data + b->start));
		b->start += bytes;
		store(&r->waiting, r->waiting - bytes);
	}
}

/* take_frame takes the next message of r->run. It aligns the payload by moving it over the frame's header. */
static inline cs_error_t take_frame(struct receiver *r, struct event *e)
{
	_Static_assert(IPC_FRAME_BYTES >= IPC_ALIGN, "a payload that is moved does not reach the previous one");
	struct message *run = &r->run;
	uint8_t *frame = run->payload, *payload = frame + IPC_FRAME_BYTES;
	size_t bytes = run->length >= IPC_FRAME_BYTES ? IPC_FRAME_SIZED_AT + get16(frame + IPC_FRAME_SIZE_AT) : 0;
	if (bytes < IPC_FRAME_BYTES || bytes > run->length)
		return end_invalid(r);
	e->kind = IPC_KIND_DELIVER;
	e->message = (struct message){run->number++, run->incarnation, run->sender, get16(frame + IPC_FRAME_ORIGIN_AT),
				      frame[IPC_FRAME_FLAGS_AT] & IPC_FRAME_GUARANTEE, payload, bytes - IPC_FRAME_BYTES, 0};
	run->payload += bytes;
	run->length -= bytes;
	if ((uintptr_t)payload % IPC_ALIGN != 0)
		e->message.payload = memmove(payload - (uintptr_t)payload % IPC_ALIGN, payload, e->message.length);
	finish_event(r, e);
	return CS_OK;
}

/* take_record takes the first event of the first record. After an error the record is still there. */
static cs_error_t take_record(struct receiver *r, struct event *e)
{
	e->record = r->first->data + r->first->start;
	e->length = get32(e->record);
	e->kind = e->record[IPC_CONFIG_CHANGE_KIND_AT];
	bool run = e->kind == IPC_KIND_RUN && r->conn->shared.events.data != NULL;
	cs_error_t err = run || e->kind == IPC_KIND_DELIVER ? parse_message(r, e) : CS_OK;
	if (err != CS_OK)
		return err;
	if (run) {
		r->run = e->message;
		return take_frame(r, e);
	}
	finish_event(r, e);
	return CS_OK;
}

/* readable_bytes returns how much read_more may read. */
static size_t readable_bytes(struct receiver *r, enum read_mode mode)
{
	if (r->conn->shared.events.data == NULL)
		return mode == READ_ALL ? SIZE_MAX : all_but_one(r);
	await_doorbell(r);
	return ring_available(r);
}

/* read_more reads when no complete record is left. It returns CS_OK if it has read something. */
__attribute__((noinline)) static cs_error_t read_more(struct receiver *r, enum read_mode mode, struct event *e)
{
	block_recycle(e->memory.block); /* a block that no event refers to can be reused for reading */
	e->memory.block = NULL;
	if (r->bad_length)
		end_invalid(r);
	r->no_memory = false;
	size_t max = r->at_end ? 0 : readable_bytes(r, mode);
	if (max > 0 && read_events(r, max))
		return CS_OK;
	return r->at_end ? CS_ERR_LIBRARY : r->no_memory ? CS_ERR_NO_MEMORY : CS_ERR_NOT_EXIST;
}

cs_error_t receiver_take(struct receiver *r, enum read_mode mode, struct event *e)
{
	pthread_mutex_lock(&r->lock);
	cs_error_t err = load(&r->conn->finalized) ? CS_ERR_LIBRARY : CS_OK;
	bool found = false;
	while (err == CS_OK && !found) {
		if (r->run.length > 0 || has_record(r)) {
			err = r->run.length > 0 ? take_frame(r, e) : take_record(r, e);
			found = e->kind < 32 && r->kinds >> e->kind & 1; /* later daemons may send other kinds */
		} else {
			err = read_more(r, mode, e);
		}
	}
	if (err == CS_OK && r->observe != NULL && !r->observe(r, e))
		err = end_invalid(r);
	if (err == CS_OK)
		count(&r->taken, 1);
	if (err == CS_OK && mode == READ_BUT_ONE && r->rung && !has_record(r))
		await_doorbell(r);
	pthread_mutex_unlock(&r->lock);
	return err;
}

/* bytes_ahead returns how much can be read so that the descriptor stays readable. */
static size_t bytes_ahead(struct receiver *r)
{
	struct ring *ring = &r->conn->shared.events;
	if (ring->data != NULL)
		return ring_filled(ring) > 0 ? ring_available(r) : 0;
	int available = 0;
	return ioctl(r->conn->event_fd, FIONREAD, &available) == 0 && available > 1 ? (size_t)available - 1 : 0;
}

/*
 * receiver_read_ahead moves events to this process's memory, up to the limit of the handle.
 * Otherwise they would wait in the daemon while the program only sends.
 */
void receiver_read_ahead(struct receiver *r)
{
	if (r->max_event == 0 || pthread_mutex_trylock(&r->lock) != 0)
		return; /* the handle is not open yet, or another thread reads */
	while (!r->at_end && load(&r->waiting) < r->memory_bytes) {
		size_t n = bytes_ahead(r);
		if (n == 0 || !read_events(r, n))
			break;
	}
	pthread_mutex_unlock(&r->lock);
}
