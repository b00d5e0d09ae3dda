/*
 * Follows the deliveries of one client. This is worker/check.go in C, step by step:
 * clients in both languages that saw the same have the same digest.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client.h"

/* How far beyond the first missing number a ledger remembers single numbers. */
#define WINDOW (UINT64_C(1) << 24)
#define ORDERED_WINDOW 1024 /* see orderedWindow in worker/check.go */

/* What was seen of one sender. */
struct ledger {
	uint64_t chain;      /* its own, or the sum if there is no order */
	uint64_t next;       /* every number below it was delivered, or given up */
	uint64_t ahead;      /* delivered numbers from next on */
	uint64_t highest;    /* number that came out of turn */
	uint64_t missing;    /* numbers given up */
	uint64_t duplicates; /* deliveries of a number that had come before */
	uint64_t count;      /* of messages, as the markers tell */
	int unmarked;        /* markers that are missing: each of the sender's clients sends one */
	int whole;           /* everything is here */
	uint64_t *seen;      /* a bit for each number ahead, at number modulo WINDOW; NULL until needed */
};

/* What has the same order at all hosts. */
static enum { NOTHING, EACH_SENDER, EVERYTHING } scope;

static struct ledger *ledgers; /* of senders 1, 2, … */
static uint64_t senders;
static uint64_t awaited; /* number of ledgers that still lack something */
static uint64_t chain, damaged, disordered, foreign;

struct mixed_size mix[MAX_MIXED_SIZES];
int mixed_sizes;

int mix_index(uint64_t sender, uint64_t sequence)
{
	uint64_t total = 0;
	for (int i = 0; i < mixed_sizes; i++)
		total += mix[i].weight;
	uint64_t fraction = (sequence * UINT64_C(0x9e3779b97f4a7c15) + sender * UINT64_C(0x6a09e667f3bcc909)) >> 32;
	int i = 0;
	for (uint64_t rest = fraction * total >> 32; rest >= mix[i].weight; i++)
		rest -= mix[i].weight;
	return i;
}

size_t size_of(uint64_t sender, uint64_t sequence) { return mixed_sizes ? mix[mix_index(sender, sequence)].bytes : size; }

void check_begin(int n, int clients)
{
	senders = awaited = (uint64_t)n;
	ledgers = calloc(senders, sizeof *ledgers);
	if (ledgers == NULL)
		fail("no memory");
	for (uint64_t i = 0; i < senders; i++) {
		ledgers[i].next = 1;
		ledgers[i].unmarked = clients;
	}
	scope = guarantee == 0 ? NOTHING : guarantee == 1 ? EACH_SENDER : EVERYTHING;
}

int check_knows(uint64_t sender)
{
	if (sender >= 1 && sender <= senders)
		return 1;
	foreign++;
	return 0;
}

void check_stray(void) { foreign++; }

static uint64_t last(const struct ledger *l) { return l->highest > l->next - 1 ? l->highest : l->next - 1; }
static uint64_t distinct(const struct ledger *l) { return l->next - 1 - l->missing + l->ahead; }

uint64_t check_next(uint64_t sender) { return last(&ledgers[sender - 1]) + 1; }

static int bit(const struct ledger *l, uint64_t n) { return l->seen[n % WINDOW / 64] >> (n % 64) & 1; }
static void flip(struct ledger *l, uint64_t n) { l->seen[n % WINDOW / 64] ^= UINT64_C(1) << (n % 64); }

/* slide stops waiting for the numbers below next. */
static void slide(struct ledger *l, uint64_t next)
{
	uint64_t gone = next - l->next;
	for (uint64_t n = l->next; n < next && l->ahead > 0; n++) {
		if (bit(l, n)) {
			flip(l, n);
			l->ahead--;
			gone--;
		}
	}
	l->missing += gone;
	l->next = next;
}

/* see notes a number and returns whether it is new. */
static int see(struct ledger *l, uint64_t number)
{
	if (number == l->next && l->ahead == 0) {
		l->next++;
		return 1;
	}
	if (l->seen == NULL && (l->seen = calloc(WINDOW / 64, sizeof *l->seen)) == NULL)
		fail("no memory");
	if (number >= l->next + WINDOW)
		slide(l, number - WINDOW + 1);
	if (number < l->next || bit(l, number)) {
		l->duplicates++;
		return 0;
	}
	if (number > l->highest)
		l->highest = number;
	flip(l, number);
	for (l->ahead++; l->ahead > 0 && bit(l, l->next); l->next++) {
		flip(l, l->next);
		l->ahead--;
	}
	return 1;
}

/* note adds a message to a chain, or to a sum if there is no order. */
static void note(struct ledger *l, uint64_t sender, uint64_t number, uint64_t length, uint64_t first)
{
	uint64_t x = number * UINT64_C(0x6a09e667f3bcc909) ^ first * UINT64_C(0x3c6ef372fe94f82b);
	x ^= x >> 32;
	x ^= (sender << 32 | length) * UINT64_C(0xbb67ae8584caa73b);
	if (scope == NOTHING) {
		l->chain += x;
		return;
	}
	uint64_t *into = scope == EVERYTHING ? &chain : &l->chain;
	*into = ((*into << 23 | *into >> 41) ^ x) * UINT64_C(0xa54ff53a5f1d36f1);
}

/* take_marker notes that one client has sent everything. */
static void take_marker(struct ledger *l, const uint8_t *b)
{
	l->unmarked--;
	l->count += get(b + 8, 8) + 1;
}

int check_message(uint64_t sender, uint64_t number, const uint8_t *b, size_t length)
{
	struct ledger *l = &ledgers[sender - 1];
	if (number < last(l) && scope != NOTHING)
		disordered++;
	if (l->ahead >= ORDERED_WINDOW && scope != NOTHING)
		slide(l, l->highest + 1);
	int fresh = see(l, number);
	uint64_t first = get(b, length);
	note(l, sender, number, length, first);
	int marker = length != size_of(sender, first);
	if (!marker)
		damaged += length >= 24 && get(b + length - 8, 8) != first;
	else if (length != marker_bytes() || first != 0)
		damaged++;
	else if (fresh)
		take_marker(l, b);
	if (l->unmarked == 0 && !l->whole && distinct(l) == l->count) {
		l->whole = 1;
		awaited--;
	}
	return !marker;
}

int check_complete(void) { return awaited == 0; }

void check_left(uint64_t sender)
{
	if (sender < 1 || sender > senders || ledgers[sender - 1].whole)
		return;
	ledgers[sender - 1].whole = 1;
	awaited--;
}

void check_print(void)
{
	printf("{\"Chain\":%" PRIu64 ",\"Damaged\":%" PRIu64 ",\"Disordered\":%" PRIu64 ",\"Foreign\":%" PRIu64 ",\"Senders\":[",
	       chain, damaged, disordered, foreign);
	for (const struct ledger *l = ledgers; l < ledgers + senders; l++)
		printf("%s{\"Distinct\":%" PRIu64 ",\"Duplicates\":%" PRIu64 ",\"Chain\":%" PRIu64 ",\"Last\":%" PRIu64 "}",
		       l > ledgers ? "," : "", distinct(l), l->duplicates, l->chain, last(l));
	printf("]}");
}
