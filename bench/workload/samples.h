/*
 * Saves the first and last 64 bytes of every chunk of a value while an engine delivers it, so that
 * the benchmark can verify them after the timed section.
 *
 * Threads: one.
 */
#ifndef GB_BENCH_SAMPLES_H
#define GB_BENCH_SAMPLES_H

#include <stddef.h>
#include <stdint.h>

enum {
    GB_SAMPLE_BYTES = 64,
    GB_SAMPLES_MAX = 1024, /* chunks of a value beyond this number are not sampled */
};

struct gb_sample {
    uint64_t offset; /* of the chunk in the value */
    size_t len;      /* of the chunk, not 0 */
    unsigned char first[GB_SAMPLE_BYTES];
    unsigned char last[GB_SAMPLE_BYTES];
};

struct gb_samples {
    uint64_t bytes; /* total length of the chunks added so far */
    uint32_t count;
    struct gb_sample *items; /* [GB_SAMPLES_MAX] */
};

/* Allocates the samples. Owns: free them with gb_samples_fini. Errors: -ENOMEM. */
int gb_samples_init(struct gb_samples *samples);
void gb_samples_fini(struct gb_samples *samples);

void gb_samples_clear(struct gb_samples *samples);

/* Records the next chunk of the value. If `data` is NULL, only the length is counted. */
void gb_samples_add(struct gb_samples *samples, const void *data, size_t len);

/* Returns true if `data` equals the expected value's `len` bytes at `offset`. */
typedef bool (*gb_samples_compare_fn)(void *arg, uint64_t offset, const void *data, size_t len);

/* Returns true if `compare` accepts every saved range. Adds the bytes of the chunks' samples that
 * matched to *compared_bytes. */
bool gb_samples_match(const struct gb_samples *samples, gb_samples_compare_fn compare, void *arg,
                      uint64_t *compared_bytes);

#endif
