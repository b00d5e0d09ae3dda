// A decoder with a planted bug, and a blind fuzzer for it. The seed comes from standard input. The program prints after
// how many inputs the bug was found, or 0.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *input, size_t size);

enum { HEADER = 72, FRAME_HEADER = 4, INPUTS = 20000 };

static int accepted, overran;

// checksum uses a table, so that it shares no mistake with the harness.
static uint32_t checksum(const uint8_t *d, size_t size) {
	static uint32_t table[256];
	if (table[255] == 0) {
		for (uint32_t n = 0; n < 256; n++) {
			table[n] = n;
			for (int k = 0; k < 8; k++)
				table[n] = table[n] % 2 ? (table[n] / 2) ^ 0x82f63b78 : table[n] / 2;
		}
	}
	uint32_t crc = 0xffffffff;
	for (size_t i = 0; i < size; i++)
		crc = table[(crc ^ (i >= 8 && i < 12 ? 0 : d[i])) & 0xff] ^ (crc >> 8);
	return ~crc;
}

static uint32_t u16(const uint8_t *d) { return d[0] | d[1] << 8; }

void decode(const uint8_t *d, size_t size) {
	if (size < HEADER + FRAME_HEADER || u16(d + 4) != size || (u16(d + 8) | u16(d + 10) << 16) != checksum(d, size))
		return;
	accepted++;
	// The bug: the length of the frame is compared with that of the whole datagram, and not with the rest.
	size_t length = u16(d + HEADER + 2);
	if (length <= size && HEADER + FRAME_HEADER + length > size)
		overran = 1;
}

int main(int argc, char **argv) {
	int repairs = argc > 1 && strcmp(argv[1], "repair") == 0;
	uint8_t seed[2000], input[sizeof seed];
	size_t seed_size = fread(seed, 1, sizeof seed, stdin);
	decode(seed, seed_size);
	if (!accepted || overran) {
		fputs("the decoder does not understand the seed\n", stderr);
		return 1;
	}
	accepted = 0;
	int found = 0;
	for (int n = 1; n <= INPUTS; n++) {
		size_t size = n % 2 ? seed_size : 1 + rand() % seed_size;
		memcpy(input, seed, size);
		input[rand() % size] = rand();
		int before = accepted;
		if (repairs)
			LLVMFuzzerTestOneInput(input, size);
		else
			decode(input, size);
		if (repairs && size >= HEADER + FRAME_HEADER && accepted == before) {
			fprintf(stderr, "an input of %zu bytes was not repaired\n", size);
			return 1;
		}
		if (overran && !found)
			found = n;
	}
	printf("%d\n", found);
	return 0;
}
