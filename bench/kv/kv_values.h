/*
 * Generates and verifies the keys and values of `goblin-bench kv`. A key is a function of its
 * number, and a value of the number and a version, so every byte that an engine returns can be
 * checked.
 *
 * A key is its number as eight big-endian bytes, padded with '0' characters, as in RocksDB's
 * db_bench. Keys therefore sort in the order of their numbers.
 *
 *     value    0        8         12
 *              | number | version | a slice of the pool, at an offset hashed from both
 *              (little-endian)
 *
 * The pool consists of 100-byte blocks. The first part of each block is random, and the rest
 * repeats that part, again as in db_bench. A compressor shrinks a value to about the random
 * fraction.
 */
#ifndef GB_BENCH_KV_VALUES_H
#define GB_BENCH_KV_VALUES_H

#include <stddef.h>
#include <stdint.h>

#include "bench/engines/kv_engine.h"

enum {
    GB_KV_KEY_MIN = 8,
    GB_KV_KEY_MAX = 512,
    GB_KV_VALUE_MIN = 12,
    GB_KV_VALUE_MAX = 1 << 20,
};

struct gb_kv_values {
    size_t key_len;
    size_t value_len;
    size_t pool_len;
    unsigned char *pool;
};

/*
 * Builds the pool. The lengths must be within the limits above. `ratio`, in (0, 1], is the fraction
 * of a value's size that remains after compression.
 *
 * Owns: free with gb_kv_values_fini. Errors: -ENOMEM.
 */
int gb_kv_values_init(struct gb_kv_values *values, size_t key_len, size_t value_len, double ratio,
                      uint64_t seed);
void gb_kv_values_fini(struct gb_kv_values *values);

/* Write the key (key_len bytes) and the value (value_len bytes) of key `number`, respectively. */
void gb_kv_values_key(const struct gb_kv_values *values, uint64_t number, unsigned char *key);
void gb_kv_values_make(const struct gb_kv_values *values, uint64_t number, uint32_t version,
                       unsigned char *value);

/* Returns whether `key` is well-formed, and if so stores its number in *number. */
bool gb_kv_values_number(const struct gb_kv_values *values, struct gb_kv_bytes key,
                         uint64_t *number);

/* Returns whether `value` is, byte for byte, a value of key `number`, and if so stores its version
 * in *version. */
bool gb_kv_values_version(const struct gb_kv_values *values, uint64_t number,
                          struct gb_kv_bytes value, uint32_t *version);

/* Returns element `i` of a pseudo-random permutation of [0, count), which `seed` selects. */
uint64_t gb_kv_values_scatter(uint64_t i, uint64_t count, uint64_t seed);

/* A Zipf distribution: draws ranks from 0 with weights (rank + 1)^-exponent. It uses the method
 * of Gray et al., "Quickly generating billion-record synthetic databases" (SIGMOD 1994), as YCSB
 * does. */
struct gb_kv_zipf {
    uint64_t count;
    double zeta;
    double alpha;
    double eta;
    double half; /* 0.5^exponent */
};

/* Prepares a distribution over `count` ranks. `count` must not be 0, and `exponent` must be in (0,
 * 1). This is slow: it calls pow() once per rank. */
void gb_kv_zipf_init(struct gb_kv_zipf *zipf, uint64_t count, double exponent);

/* Returns the rank for `unit`, a uniform random number in [0, 1). */
uint64_t gb_kv_zipf_rank(const struct gb_kv_zipf *zipf, double unit);

#endif
