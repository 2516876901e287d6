/*
 * The requests of goblin-bench hit-ratio, read from text or generated. A line of text is
 *
 *     KEY [SIZE [put]]
 *
 * Spaces, tabs or commas separate the fields, and a field that begins with '#' starts a comment.
 * A field may be in quotes, and a first line such as "sep=;" replaces all three. Unlike in
 * util/csv.h, other quotes, bars and semicolons are part of a key, because URLs contain them.
 * Unlike in workload/trace.h, writes keep their place among the reads.
 *
 * Owns: zero a trace before use, and free it with gb_hit_trace_fini, also after an error.
 */
#ifndef GB_BENCH_HIT_TRACE_H
#define GB_BENCH_HIT_TRACE_H

#include <stdint.h>
#include <stdio.h>

#include "bench/workload/corpus_build.h"

enum {
    GB_HIT_LINE_MAX_BYTES = 8192,
    GB_HIT_KEY_MAX_BYTES = 84, /* of the keys that the caches get */
    GB_HIT_VALUE_DEFAULT_BYTES = 4096,
    GB_HIT_VALUE_MAX_BYTES = 1 << 30,
    GB_HIT_REQUESTS_MAX = 1000000000,
};

struct gb_hit_request {
    uint32_t object;
    bool is_upload; /* an uncounted put; otherwise a get, and a put after a miss */
};

struct gb_hit_trace {
    struct gb_corpus_build objects; /* numbered by first appearance; the totals are up to date */
    struct gb_hit_request *requests;
    uint64_t count;
    uint64_t capacity;
    uint64_t gets;
    /* The rest is set only for GB_HIT_SMALL. */
    uint64_t warm_up_count; /* the first requests, which are not counted */
    uint64_t sample_count;  /* the last requests: gets that are sent before and after a kill */
    uint32_t ttl_s;
    enum { GB_HIT_KEYS_HEX, GB_HIT_KEYS_SHOP } keys;
};

struct gb_hit_object {
    uint32_t number;
    uint32_t ttl_s; /* 0: none */
    uint64_t size_bytes;
    size_t key_len;
    char key[GB_HIT_KEY_MAX_BYTES + 1];
};

void gb_hit_trace_fini(struct gb_hit_trace *trace);

/* Appends a request. A key keeps its first size, which is at least 1. Errors: -ENOMEM; -EINVAL for
 * the length of the key. */
int gb_hit_trace_add(struct gb_hit_trace *trace, const char *key, uint64_t size_bytes,
                     bool is_upload);

/* Reads a trace, which must contain a get. Errors, explained as "name:line: cause": -EINVAL, -EIO,
 * -ENOMEM. */
int gb_hit_trace_read(struct gb_hit_trace *trace, FILE *file, const char *name,
                      struct goblin_error *error);

/* Like gb_hit_trace_read, for a file that may be compressed. The path "-" is standard input. */
int gb_hit_trace_load(struct gb_hit_trace *trace, const char *path, struct goblin_error *error);

/* Multiplies all sizes so that `store_bytes`, at least 1 MiB, is `percent` of their total. Each is
 * then limited to between 16 bytes and just under a sixteenth of the store. */
void gb_hit_trace_scale(struct gb_hit_trace *trace, uint64_t store_bytes, double percent);

enum gb_hit_workload { GB_HIT_SKEWED, GB_HIT_STABLE, GB_HIT_SCANS, GB_HIT_SMALL, GB_HIT_WORKLOADS };

/* Generates a workload. The caller must then scale its sizes, except for GB_HIT_SMALL. `scale`,
 * at least 0.02, multiplies the numbers of keys and requests. Errors: -ENOMEM. */
int gb_hit_workload_generate(struct gb_hit_trace *trace, enum gb_hit_workload workload,
                             double scale, uint64_t seed);

/* Fills in an object of any trace as the caches get it. Its key depends only on its number. */
void gb_hit_workload_describe(const struct gb_hit_trace *trace, uint32_t number,
                              struct gb_hit_object *object);

#endif
