/*
 * Load client of a bench for a library in C. cpg.c or evs.c binds it to the
 * library that is measured.
 *
 *	client HOST HOSTS SENDERS CLIENTS SIZE GUARANTEE EXTENDED PERIOD GROUPS HANDLES HANDLE [BYTES WEIGHT]...
 *
 * HOST is the number of the client's host, from 1. The first SENDERS of the HOSTS
 * send, by CLIENTS programs each. GUARANTEE is a number as in wire.Guarantee.
 * EXTENDED is 1 if libevs sends with evs_x_mcast.
 *
 * A host divides the GROUPS among HANDLES programs, of which this is number HANDLE,
 * from 0. Each sends those messages of the host that go to its own groups. The
 * pairs at the end are the sizes of a mix (worker/mix.go).
 *
 * Standard input begins with the bytes that messages are filled with: PERIOD more
 * than the largest size.
 * If PERIOD is 0, all messages have the same filler (worker/contents.go). After
 * them the client speaks the lines of JSON that all workers of a run speak
 * (worker.go). It reads the schedule exactly as Go writes it.
 *
 * Messages and marker have the layout in worker/check.go.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "client.h"

int host, guarantee, extended;
size_t size;
uint64_t groups, handles, handle;

static int hosts, senders, clients;
static uint8_t *payload, *contents;
static size_t period;
static uint64_t used; /* bytes of all messages so far, after which the filler of the next one begins */

static int64_t start_at, warm_at, end_at, first_at, grace, clock_offset;
static double gap;
static uint64_t enough; /* number of messages that a flood must send, even if that takes beyond end_at */
static struct mark {
	int64_t at; /* 0: not taken yet */
	uint64_t delivered;
	int64_t cpu;
} warm, end;
static int64_t tell_at; /* when to tell the next progress */
static int going, told_ready, marked;
static uint64_t sent;     /* number of messages so far */
static uint64_t timed;    /* one message of a flood in so many */
static uint64_t delivered, own_delivered, changes;
static int64_t standstill; /* the longest time between two deliveries that began in the measured time */

void fail(const char *format, ...)
{
	char why[512];
	va_list args;
	va_start(args, format);
	vsnprintf(why, sizeof why, format, args);
	va_end(args);
	for (char *c = why; *c; c++) /* a string of JSON needs no more than this */
		if (*c == '"' || *c == '\\' || (unsigned char)*c < ' ')
			*c = '\'';
	printf("{\"Failed\":{\"Reason\":\"%s\"}}\n", why);
	fflush(stdout);
	_exit(1);
}

static void tell(const char *line)
{
	puts(line);
	fflush(stdout);
}

static int64_t read_clock(clockid_t clock)
{
	struct timespec t;
	clock_gettime(clock, &t);
	return t.tv_sec * INT64_C(1000000000) + t.tv_nsec;
}

static int64_t now(void) { return read_clock(CLOCK_MONOTONIC) - clock_offset; }

/* A thread that only sleeps, and notes how late it wakes, as in worker/pauses.go. */
static _Atomic int64_t longest_pause, all_pauses;

static void *watch_pauses(void *unused)
{
	enum { PERIOD_NS = 10 * 1000 * 1000, MIN_PAUSE_NS = 2 * 1000 * 1000 };
	struct timespec period = {.tv_nsec = PERIOD_NS * (hosts < 8 ? 1 : hosts / 8)};
	for (int64_t t = now(); t < end_at;) {
		int64_t due = t + period.tv_nsec;
		nanosleep(&period, NULL);
		t = now();
		int64_t late = t - (due > warm_at ? due : warm_at);
		if (late < MIN_PAUSE_NS)
			continue;
		all_pauses += late;
		if (late > longest_pause)
			longest_pause = late;
	}
	return unused;
}

void deliver(uint64_t sender, int mine, uint64_t number, const void *msg, size_t length)
{
	if (!check_message(sender, number, msg, length))
		return;
	delivered++;
	own_delivered += (uint64_t)mine;
	int64_t slot = size >= 16 ? (int64_t)get((const uint8_t *)msg + 8, 8) : 0;
	if (slot == 0 || slot < warm_at || slot >= end_at)
		return;
	int64_t ns = now() - slot;
	histogram_add(&all, ns);
	if (mixed_sizes)
		histogram_add(histogram_of(mix_index(sender, get(msg, length))), ns);
	if (sender == (uint64_t)host)
		histogram_add(&own, ns);
}

/* Called after each dispatch. */
static void measure_standstill(void)
{
	static uint64_t before;
	static int64_t last;
	if (delivered == before)
		return;
	before = delivered;
	int64_t t = now();
	int64_t since = last > warm_at ? last : warm_at;
	if (last < end_at && t - since > standstill)
		standstill = t - since;
	last = t;
}

void configured(size_t members)
{
	if (told_ready) {
		changes++;
	} else if (members == (size_t)hosts) {
		told_ready = 1;
		tell("{\"Ready\":true}");
	}
}

static int sends(void) { return host <= senders; }

/* The shortest time between two slots, as in worker/load.go. */
enum { BURST_NS = 50 * 1000 };

/* slot_of is when message n of a paced run is to be sent. */
static int64_t slot_of(uint64_t n)
{
	int64_t after = (int64_t)((double)n * gap);
	if (gap < BURST_NS)
		after -= after % BURST_NS;
	/* This delay keeps the slots out of phase with the kernel's tick; see Schedule.swept in package worker. */
	enum { LONGEST_TICK_NS = 10 * 1000 * 1000, SWEEP_SLOTS = 97 };
	int64_t most = gap < BURST_NS ? BURST_NS : gap > LONGEST_TICK_NS ? LONGEST_TICK_NS : (int64_t)gap;
	int64_t delay = after / SWEEP_SLOTS % (2 * most);
	return first_at + after + (delay < most ? delay : 2 * most - delay);
}

/* The number of this client's next message among all messages of its host. */
static uint64_t next_sequence(void) { return sent * handles + handle; }

/* Sends the next message. Returns false if it is not taken now. */
static int send_next(int64_t slot)
{
	uint64_t sequence = next_sequence();
	size_t length = size_of((uint64_t)host, sequence);
	if (period > 0)
		memcpy(payload, contents + used % period, length);
	put(payload, length, sequence);
	if (length >= 16)
		put(payload + 8, 8, (uint64_t)slot);
	if (length >= 24)
		put(payload + length - 8, 8, sequence);
	if (!bus_cast(payload, length, 0))
		return 0;
	sent++;
	used += length;
	return 1;
}

/* Sends the marker behind the last message. */
static int64_t finish(void)
{
	uint8_t b[17] = {0};
	put(b + 8, 8, sent);
	marked = bus_cast(b, marker_bytes(), CAST_MARKER);
	return marked ? -1 : 0;
}

/* Until when to wait, beside times in ns: what is not taken is tried again soon. */
enum { NEVER = -1, SOON = 0, AT_ONCE = 1 };

static int64_t flood(void)
{
	uint64_t window = bus_window(), burst = bus_burst();
	for (uint64_t i = 0; i < burst; i++) {
		int64_t t = 0;
		if (i == 0 || sent % timed == 0)
			t = now();
		if (i == 0 && t < start_at)
			return start_at - t;
		if (t >= end_at && next_sequence() >= enough)
			return finish();
		uint64_t under_way = sent - own_delivered;
		if (under_way >= window)
			return NEVER; /* deliveries go on with it */
		if (!send_next(sent % timed == 0 ? t : 0))
			return SOON;
	}
	return AT_ONCE;
}

/* Sends what is due, late or not: the time that it waited is part of its latency. */
static int64_t pace(void)
{
	int64_t t = now();
	for (uint64_t i = 0, burst = bus_burst(); i < burst; i++) {
		int64_t at = slot_of(next_sequence());
		if (at >= end_at || t >= end_at + grace)
			return finish();
		if (t < at)
			return at - t;
		if (!send_next(at))
			return SOON;
	}
	return AT_ONCE;
}

static int64_t send_due(void)
{
	if (!going || !sends() || marked)
		return NEVER;
	if (bus_congested())
		return SOON;
	return gap > 0 ? pace() : flood();
}

/* Takes the marks and tells the progress when they are due. Returns the ns until the next one is. */
static int64_t keep_books(void)
{
	enum { TELL_NS = 100 * 1000 * 1000 };
	int64_t t = now();
	struct mark *due = !warm.at && t >= warm_at ? &warm : !end.at && t >= end_at ? &end : NULL;
	if (due)
		*due = (struct mark){t, delivered, read_clock(CLOCK_PROCESS_CPUTIME_ID) + bus_daemon_cpu_ns()};
	if (t >= tell_at) {
		tell_at = t + TELL_NS;
		printf("{\"Progress\":{\"At\":%" PRId64 ",\"Delivered\":%" PRIu64 ",\"Complete\":%s}}\n", t, delivered,
		       end.at && check_complete() ? "true" : "false");
		fflush(stdout);
	}
	int64_t next = !warm.at && warm_at < tell_at ? warm_at : !end.at && end_at < tell_at ? end_at : tell_at;
	return next > t ? next - t : 1;
}

static void print_mark(const char *name, const struct mark *m)
{
	printf("\"%s\":{\"At\":%" PRId64 ",\"Delivered\":%" PRIu64 ",\"CPU\":%" PRId64 "},", name, m->at, m->delivered, m->cpu);
}

static void tell_outcome(void)
{
	printf("{\"Outcome\":{");
	print_mark("Warm", &warm);
	print_mark("End", &end);
	printf("\"Pauses\":{\"Longest\":%" PRId64 ",\"Total\":%" PRId64 "},", longest_pause, all_pauses);
	printf("\"Clients\":[{\"Group\":%" PRIu64 ",", handle);
	printf("\"Sent\":%" PRIu64 ",\"Delivered\":%" PRIu64 ",\"Changes\":%" PRIu64 ",\"Gap\":%" PRId64 ",\"Order\":",
	       sends() ? sent + 1 : 0, delivered, changes, standstill);
	check_print();
	printf(",\"Own\":");
	histogram_print(&own);
	printf(",\"All\":");
	histogram_print(&all);
	printf(",\"BySize\":[");
	for (int i = 0; i < mixed_sizes; i++) {
		printf("%s", i > 0 ? "," : "");
		histogram_print(histogram_of(i));
	}
	tell("]}]}}");
}

/* In a paced run the client may not wake up 50 us late, as the kernel allows itself by default. */
static void begin(void)
{
	pthread_t watcher;
	if ((errno = pthread_create(&watcher, NULL, watch_pauses, NULL)))
		fail("pthread_create: %s", strerror(errno));
	going = 1;
	if (gap > 0)
		prctl(PR_SET_TIMERSLACK, 1UL);
}

/* Reads lines. The end of the input ends the program. */
static void obey(void)
{
	static char line[256];
	static size_t length;
	ssize_t n = read(0, line + length, sizeof line - 1 - length);
	if (n <= 0)
		_exit(0);
	length += (size_t)n;
	line[length] = 0;
	for (char *end; (end = strchr(line, '\n'));) {
		*end = 0;
		if (sscanf(line, "{\"Schedule\":{\"Start\":%" SCNd64 ",\"Warm\":%" SCNd64 ",\"End\":%" SCNd64 ",\"First\":%" SCNd64 ",\"Interval\":%lf"
			   ",\"Grace\":%" SCNd64 ",\"Offset\":%" SCNd64 ",\"Enough\":%" SCNu64,
			   &start_at, &warm_at, &end_at, &first_at, &gap, &grace, &clock_offset, &enough) >= 5)
			begin();
		else if (!strcmp(line, "{\"Collect\":true}"))
			tell_outcome();
		else
			fail("unexpected line: %s", line);
		length -= (size_t)(end + 1 - line);
		memmove(line, end + 1, length + 1);
	}
	if (length == sizeof line - 1)
		fail("an order without end");
}

/* How long to wait for what comes, after send_due has returned ns. */
static struct timespec *poll_timeout(int64_t ns, struct timespec *t)
{
	enum { LOOK_NS = 10 * 1000 * 1000 }; /* a flood that waits for its window has to see its end too */
	if (!going)
		return NULL;
	int64_t books = keep_books();
	ns = ns == NEVER ? (sends() && !marked ? LOOK_NS : books) : ns == SOON ? bus_retry_ns() : ns == AT_ONCE ? bus_rest_ns() : ns;
	if (ns > books)
		ns = books;
	*t = (struct timespec){.tv_sec = ns / 1000000000, .tv_nsec = ns % 1000000000};
	return t;
}

static void work(void)
{
	struct pollfd fds[] = {{.fd = bus_fd(), .events = POLLIN}, {.fd = 0, .events = POLLIN}};
	for (;;) {
		struct timespec t;
		if (ppoll(fds, 2, poll_timeout(send_due(), &t), NULL) < 0 && errno != EINTR)
			fail("ppoll: %s", strerror(errno));
		bus_dispatch();
		measure_standstill();
		if (fds[1].revents)
			obey();
	}
}

static void read_filler(void)
{
	size_t largest = size;
	for (int i = 0; i < mixed_sizes; i++)
		largest = mix[i].bytes > largest ? mix[i].bytes : largest;
	payload = malloc(largest + 1);
	contents = malloc(largest + period + 1);
	if (payload == NULL || contents == NULL)
		fail("no memory");
	for (size_t have = 0; have < largest + period;) {
		ssize_t n = read(0, contents + have, largest + period - have);
		if (n <= 0)
			_exit(0);
		have += (size_t)n;
	}
	memcpy(payload, contents, largest);
}

int main(int argc, char **argv)
{
	enum { FIRST_PAIR = 12 };
	if (argc < FIRST_PAIR || argc > FIRST_PAIR + 2 * MAX_MIXED_SIZES || (argc - FIRST_PAIR) % 2)
		fail("eleven arguments and a pair for each size, not %d", argc - 1);
	host = atoi(argv[1]), hosts = atoi(argv[2]), senders = atoi(argv[3]), clients = atoi(argv[4]);
	size = strtoul(argv[5], NULL, 10), guarantee = atoi(argv[6]), extended = atoi(argv[7]);
	period = strtoul(argv[8], NULL, 10);
	groups = strtoul(argv[9], NULL, 10);
	handles = strtoul(argv[10], NULL, 10);
	handle = strtoul(argv[11], NULL, 10);
	for (char **pair = argv + FIRST_PAIR; *pair; pair += 2)
		mix[mixed_sizes++] = (struct mixed_size){strtoul(pair[0], NULL, 10), strtoul(pair[1], NULL, 10)};
	if (hosts < 1 || senders < 1 || senders > hosts || clients < 1)
		fail("%d senders of %d hosts, %d clients each", senders, hosts, clients);
	read_filler();
	timed = size ? (16 << 10) / size : 256;
	timed = timed < 1 ? 1 : timed > 256 ? 256 : timed;
	check_begin(senders, clients);
	bus_open();
	work();
}
