/*
 * The event socket is also the descriptor that programs poll (evs_fd_get), so it must be
 * readable as long as there are events to take, even if they are in this process's
 * memory already. Therefore whoever reads more events than it takes leaves one byte of
 * them in the socket (READ_BUT_ONE). That needs no second descriptor, and a poller sees
 * when the daemon ends (POLLHUP).
 */
#include "receiver.h"

#include <stdlib.h>
#include <sys/ioctl.h>

enum {
	BLOCK_BYTES = 256 << 10, /* read at once: as much as the socket usually holds */
	MAX_REUSED = 2 << 20,    /* a larger block is freed when it is empty */
	MIN_SPACE = 16 << 10     /* less is not worth a system call */
};

/* Every record lies in one block. */
struct block {
	struct block *next;
	unsigned refs;   /* atomic: one for the receiver's list, one for each event in use */
	size_t start;    /* start of the first record that was not taken */
	size_t complete; /* end of the last complete record */
	size_t end, cap;
	uint8_t data[] __attribute__((aligned(16)));
};

static struct block *block_new(size_t bytes)
{
	struct block *b = malloc(sizeof *b + bytes);
	if (b == NULL)
		return NULL;
	b->next = NULL;
	b->refs = 1;
	b->start = b->complete = b->end = 0;
	b->cap = bytes;
	return b;
}

static void block_release(struct block *b)
{
	if (b != NULL && __atomic_sub_fetch(&b->refs, 1, __ATOMIC_ACQ_REL) == 0)
		free(b);
}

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

void receiver_free(struct receiver *r)
{
	while (r->first != NULL) {
		struct block *b = r->first;
		r->first = b->next;
		block_release(b);
	}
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

/* read_events reads up to max bytes. It returns false if there was nothing, or the end. */
static bool read_events(struct receiver *r, size_t max)
{
	struct block *b = r->bad_length ? NULL : block_with_space(r);
	r->no_memory = b == NULL && !r->bad_length;
	if (b == NULL)
		return false; /* the events remain in the socket */
	size_t space = b->cap - b->end;
	ssize_t n = sys_recv(r->conn->event_fd, b->data + b->end, space < max ? space : max, 0);
	if (n < 0 && (errno == EAGAIN || errno == ENOMEM || errno == ENOBUFS))
		return false;
	if (n <= 0) {
		r->at_end = true;
		return false;
	}
	b->end += (size_t)n;
	find_complete(r, b);
	count(&r->reads, 1);
	count(&r->read_bytes, (uint64_t)n);
	count(&r->waiting, (uint64_t)n);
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

/* end_invalid ends the connection: after an invalid event nothing can be trusted. */
static void end_invalid(struct receiver *r)
{
	connection_fail(r->conn, "the daemon has sent an invalid event");
	r->at_end = true;
	for (struct block *b = r->first; b != NULL; b = b->next)
		b->start = b->complete = b->end;
	store(&r->waiting, 0);
}

void receiver_invalid(struct receiver *r)
{
	pthread_mutex_lock(&r->lock);
	end_invalid(r);
	pthread_mutex_unlock(&r->lock);
}

/* next_block returns the block whose next record is complete, or NULL. */
static struct block *next_block(struct receiver *r)
{
	struct block *b;
	while ((b = r->first) != NULL && b->start == b->end && b->next != NULL) {
		r->first = b->next;
		block_release(b);
	}
	return b != NULL && b->start < b->complete ? b : NULL;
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

/* parse_message sets the message and the groups of e from its record. */
static cs_error_t parse_message(struct receiver *r, struct event *e)
{
	const uint8_t *b = e->record;
	size_t cnt = e->length >= IPC_MESSAGE_BYTES ? get16(b + IPC_MESSAGE_GROUPS_AT) : 0;
	size_t header = IPC_MESSAGE_BYTES + cnt * IPC_GROUP_BYTES;
	if (header > e->length) {
		end_invalid(r);
		return CS_ERR_LIBRARY;
	}
	if (!(b[IPC_MESSAGE_SAME_GROUPS_AT] & IPC_SAME_GROUPS) && !set_groups(r, e, b + IPC_MESSAGE_BYTES, cnt))
		return CS_ERR_NO_MEMORY;
	if (e->memory.groups != r->groups) {
		group_list_release(e->memory.groups);
		e->memory.groups = r->groups;
		__atomic_add_fetch(&r->groups->refs, 1, __ATOMIC_RELAXED);
	}
	e->message = (struct message){get64(b + IPC_MESSAGE_NUMBER_AT), get64(b + IPC_MESSAGE_INCARNATION_AT),
				      get32(b + IPC_MESSAGE_SENDER_AT), get16(b + IPC_MESSAGE_ORIGIN_AT),
				      b[IPC_MESSAGE_GUARANTEE_AT], b + header, e->length - header};
	return CS_OK;
}

/* take_record takes the next record of b. After an error the record is still there. */
static cs_error_t take_record(struct receiver *r, struct block *b, struct event *e)
{
	if (e->memory.block != b) {
		block_release(e->memory.block);
		e->memory.block = b;
		__atomic_add_fetch(&b->refs, 1, __ATOMIC_RELAXED);
	}
	e->record = b->data + b->start;
	e->length = get32(e->record);
	e->kind = e->record[IPC_CONFIG_CHANGE_KIND_AT];
	cs_error_t err = e->kind == IPC_KIND_DELIVER ? parse_message(r, e) : CS_OK;
	if (err == CS_OK) {
		b->start += padded(e->length);
		store(&r->waiting, r->waiting - padded(e->length));
	}
	return err;
}

/* read_more reads when no complete record is left. It returns CS_OK if it has read something. */
static cs_error_t read_more(struct receiver *r, enum read_mode mode, struct event *e)
{
	block_release(e->memory.block); /* a block that no event refers to can be reused for reading */
	e->memory.block = NULL;
	if (r->bad_length)
		end_invalid(r);
	if (!r->at_end && read_events(r, mode == READ_ALL ? SIZE_MAX : all_but_one(r)))
		return CS_OK;
	return r->at_end ? CS_ERR_LIBRARY : r->no_memory ? CS_ERR_NO_MEMORY : CS_ERR_NOT_EXIST;
}

cs_error_t receiver_take(struct receiver *r, enum read_mode mode, struct event *e)
{
	pthread_mutex_lock(&r->lock);
	cs_error_t err = load(&r->conn->finalized) ? CS_ERR_LIBRARY : CS_OK;
	while (err == CS_OK) {
		struct block *b = next_block(r);
		err = b != NULL ? take_record(r, b, e) : read_more(r, mode, e);
		if (b != NULL && err == CS_OK && e->kind < 32 && r->kinds >> e->kind & 1) { /* later daemons may send other kinds */
			count(&r->taken, 1);
			break;
		}
	}
	pthread_mutex_unlock(&r->lock);
	return err;
}

/*
 * receiver_read_ahead moves events, but for the last byte, from the socket to this process's
 * memory, up to the limit of the handle. Otherwise they would wait in the daemon while the
 * program only sends.
 */
void receiver_read_ahead(struct receiver *r)
{
	if (r->max_event == 0 || pthread_mutex_trylock(&r->lock) != 0)
		return; /* the handle is not open yet, or another thread reads */
	while (!r->at_end && load(&r->waiting) < r->memory_bytes) {
		int available = 0;
		if (ioctl(r->conn->event_fd, FIONREAD, &available) < 0 || available <= 1 || !read_events(r, (size_t)available - 1))
			break;
	}
	pthread_mutex_unlock(&r->lock);
}
