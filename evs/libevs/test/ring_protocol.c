/* The library's side of the rings, against a fake daemon that is written from docs/ipc.md. */
#define _GNU_SOURCE
#include "fake.h"

#include <sched.h>
#include <sys/mman.h>

enum { SIZE = 4096, REQUESTS = 512, EVENTS = 1024, DATA = 4096 };
enum { HEAD = 0, LIMIT = 128, TAIL = 132, READER_WAITS = 256, WRITER_WAITS = 384 };

static unsigned char *memory;

static uint32_t *word(size_t at) { return (uint32_t *)(void *)(memory + at); }
static uint32_t get(size_t at) { return __atomic_load_n(word(at), __ATOMIC_SEQ_CST); }
static uint32_t swap(size_t at, uint32_t v) { return __atomic_exchange_n(word(at), v, __ATOMIC_SEQ_CST); }

static void create_rings(uint32_t event_size)
{
	memory_fd = memfd_create("rings", 0);
	IS(ftruncate(memory_fd, DATA + 2 * SIZE), 0);
	memory = mmap(NULL, DATA + 2 * SIZE, PROT_READ | PROT_WRITE, MAP_SHARED, memory_fd, 0);
	CHECK(memory != MAP_FAILED);
	swap(0, SIZE);
	swap(4, event_size);
	swap(REQUESTS + LIMIT, SIZE);
	swap(EVENTS + LIMIT, SIZE);
	swap(EVENTS + READER_WAITS, 1);
	welcome_flags = 6;
}

/* Opens a handle at a daemon that is awake: it wants no doorbell. */
static evs_handle_t open_rings(struct seen *s)
{
	open_fake();
	create_rings(SIZE);
	return open_at_fake(s, 100000);
}

static void close_rings(evs_handle_t h)
{
	hang_up();
	evs_finalize(h);
	close_fake();
}

static void write_events(const unsigned char *b, size_t n)
{
	uint32_t head = get(EVENTS + HEAD);
	CHECK(n <= get(EVENTS + LIMIT) - head);
	for (size_t i = 0; i < n; i++)
		memory[DATA + SIZE + head++ % SIZE] = b[i];
	swap(EVENTS + HEAD, head);
	if (swap(EVENTS + READER_WAITS, 0) != 0)
		IS(write(events, "", 1), 1);
}

static int doorbells(int fd)
{
	char b[64];
	ssize_t n = recv(fd, b, sizeof b, MSG_DONTWAIT);
	return n > 0 ? (int)n : 0;
}

static cs_error_t send_bytes(evs_handle_t h, void *p, size_t n)
{
	struct iovec iov = {p, n};
	return evs_mcast_groups(h, EVS_TYPE_AGREED, NULL, 0, &iov, 1);
}

/* A released daemon grants no rings. */
static void not_granted(void)
{
	struct seen s;
	unsigned char b[64] = {0};
	open_fake();
	evs_handle_t h = open_at_fake(&s, 100000);
	OK(send_bytes(h, b, 8));
	IS(recv(requests, b, sizeof b, 0), 16 + 8);
	size_t n = message(b, "x", 1);
	IS(write(events, b, n), (ssize_t)n);
	until(h, &s, 1);
	close_rings(h);
}

static void invalid_layout(void)
{
	static const uint32_t sizes[] = {SIZE - 8, 2 * SIZE, 1u << 31};
	open_fake();
	for (int i = 0; i < 3; i++) {
		pthread_t t;
		evs_handle_t h;
		evs_x_options_t o = {.size = sizeof o, .timeout_ms = 100000};
		create_rings(sizes[i]);
		IS(pthread_create(&t, NULL, greeter, NULL), 0);
		IS(evs_x_initialize(&h, NULL, &o), CS_ERR_LIBRARY);
		pthread_join(t, NULL);
		expect_error(0, "shared memory");
		hang_up();
	}
	close_fake();
}

/* Only a daemon that sleeps gets a doorbell. A full ring refuses a message as a whole. */
static void request_doorbells(void)
{
	struct seen s;
	static char b[SIZE];
	evs_handle_t h = open_rings(&s);
	for (int i = 0; i < 10; i++)
		OK(send_bytes(h, b, 5));
	IS(doorbells(requests), 0);
	swap(REQUESTS + READER_WAITS, 1);
	for (int i = 0; i < 10; i++)
		OK(send_bytes(h, b, 5));
	IS(doorbells(requests), 1);
	IS(send_bytes(h, b, SIZE - 100), CS_ERR_TRY_AGAIN);
	IS(get(REQUESTS + HEAD), 20 * 24);
	close_rings(h);
}

static int64_t coarse_ms(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC_COARSE, &t);
	return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

/* The daemon dies while it is awake, so that no doorbell fails. */
static void dead_when_sending(void)
{
	struct seen s;
	evs_handle_t h = open_rings(&s);
	OK(send_bytes(h, &s, 1));
	hang_up();
	for (int64_t died = coarse_ms(); coarse_ms() < died + 10;)
		usleep(1000);
	IS(send_bytes(h, &s, 1), CS_ERR_LIBRARY);
	IS(evs_finalize(h), CS_ERR_LIBRARY);
	close_fake();
}

/* Reads requests only when the writer waits for room, and dies when it has read as many bytes as it wants. */
static unsigned char received[16 + 10 * SIZE];

static void *slow_reader(void *p)
{
	unsigned char room[24];
	for (uint32_t tail = 0; tail < *(uint32_t *)p;) {
		while (swap(REQUESTS + WRITER_WAITS, 0) == 0)
			sched_yield();
		for (uint32_t head = get(REQUESTS + HEAD); tail < head; tail++)
			received[tail] = memory[DATA + tail % SIZE];
		swap(REQUESTS + TAIL, tail);
		swap(REQUESTS + LIMIT, tail + SIZE);
		IS(write(requests, room, answer(room, 254, 0, 0, NULL, 0)), 24);
	}
	if (*(uint32_t *)p < 10 * SIZE)
		shutdown(requests, SHUT_RDWR);
	return NULL;
}

static void send_long(uint32_t read_bytes, cs_error_t want)
{
	struct seen s;
	static unsigned char b[10 * SIZE];
	pthread_t t;
	for (size_t i = 0; i < sizeof b; i++)
		b[i] = (unsigned char)(i % 251);
	evs_handle_t h = open_rings(&s);
	IS(pthread_create(&t, NULL, slow_reader, &read_bytes), 0);
	IS(send_bytes(h, b, sizeof b), want);
	pthread_join(t, NULL);
	IS(memcmp(received + 16, b, read_bytes - 16), 0);
	close_rings(h);
}

static void longer_than_the_ring(void) { send_long(10 * SIZE, CS_OK); }
static void dead_when_waiting_for_room(void) { send_long(2 * SIZE, CS_ERR_LIBRARY); }

/* Creates a run of messages with 0 to cnt - 1 bytes. */
static size_t run_of(unsigned char *b, unsigned cnt, uint64_t *hash)
{
	static const char text[] = "abcdefghijklmnopqrstuvwxyz";
	size_t length = message(b, "", 0);
	b[4] = 7;
	for (size_t n = 0; n < cnt; n++) {
		put(b, length, 0, 8);
		put(b, length + 2, 4 + n, 2);
		memcpy(b + length + 8, text, n);
		length += 8 + n;
		*hash = hash_of(hash_of(*hash, &n, sizeof n), text, n);
	}
	put(b, 0, length, 4);
	return (length + 7) & ~(size_t)7;
}

/* The descriptor is readable exactly while there are events, also inside a run and where the ring wraps. */
static void runs(void)
{
	struct seen s;
	unsigned char b[1024] = {0};
	uint64_t hash = 0;
	evs_handle_t h = open_rings(&s);
	for (unsigned round = 0; round < 100; round++) {
		unsigned cnt = 1 + round % 20, all = s.messages + cnt;
		CHECK(!readable(descriptor(h)));
		write_events(b, run_of(b, cnt, &hash));
		while (s.messages < all) {
			CHECK(readable(descriptor(h)));
			OK(evs_dispatch(h, round % 2 ? CS_DISPATCH_ONE : CS_DISPATCH_ALL));
		}
		IS(get(EVENTS + READER_WAITS), get(EVENTS + HEAD) << 1 | 1);
	}
	CHECK(s.hash == hash);
	IS(doorbells(events), 0);
	close_rings(h);
}

/* Events in the ring are delivered after the daemon's death, whether the program sleeps or spins. */
static void dead_when_dispatching(void)
{
	for (int spin = 0; spin < 2; spin++) {
		struct seen s;
		unsigned char b[64];
		setenv("LIBEVS_SPIN", spin ? "1" : "0", 1);
		evs_handle_t h = open_rings(&s);
		write_events(b, message(b, "x", 1));
		until(h, &s, 1);
		swap(EVENTS + READER_WAITS, 0); /* it dies before the doorbell */
		write_events(b, message(b, "y", 1));
		hang_up();
		IS(evs_dispatch(h, CS_DISPATCH_BLOCKING), CS_ERR_LIBRARY);
		IS(s.messages, 2);
		OK(evs_finalize(h));
		close_fake();
	}
}

static void invalid_events(void)
{
	for (int fault = 0; fault < 5; fault++) {
		struct seen s;
		unsigned char b[128] = {0};
		uint64_t hash = 0;
		evs_handle_t h = open_rings(&s);
		size_t n = run_of(b, fault == 0 ? 0 : 2, &hash); /* a run needs a frame */
		if (fault == 1 || fault == 2)
			put(b, 32 + 2, fault == 1 ? 3 : 1000, 2); /* a frame is too short or too long */
		if (fault == 3)
			put(b, 0, 32 + 7, 4); /* the run ends inside a header */
		write_events(b, n);
		if (fault == 4)
			swap(EVENTS + HEAD, SIZE + 8);
		IS(evs_dispatch(h, CS_DISPATCH_BLOCKING), CS_ERR_LIBRARY);
		IS(s.messages, 0);
		expect_error(h, "invalid event");
		close_rings(h);
	}
}

int main(int argc, char **argv)
{
	static const struct test tests[] = {
		{"not_granted", not_granted}, {"invalid_layout", invalid_layout}, {"request_doorbells", request_doorbells},
		{"dead_when_sending", dead_when_sending}, {"longer_than_the_ring", longer_than_the_ring},
		{"dead_when_waiting_for_room", dead_when_waiting_for_room}, {"runs", runs},
		{"dead_when_dispatching", dead_when_dispatching}, {"invalid_events", invalid_events}, {NULL, NULL}};
	setenv("LIBEVS_RING", "1", 1);
	return run_tests(tests, argc, argv);
}
