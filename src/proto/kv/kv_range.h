/*
 * Range reads of the replicated key-value service.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_RANGE_H
#define GB_PROTO_KV_RANGE_H

#include "proto/kv/kv.h"

/* A response of so many bytes, or with one such value, fits the 4 MiB that gRPC clients accept. */
#define GB_KV_RANGE_BYTES_MAX   (GB_KV_BYTES_MAX - (16u << 10))
#define GB_KV_RANGE_ENTRY_BYTES 48u /* that a key counts for, besides its length and value */

/* As struct goblin_range. */
struct gb_kv_keys {
    struct goblin_slice from;
    struct goblin_slice to;
    struct goblin_slice prefix;
    struct goblin_slice after;
    size_t limit; /* 1 to GB_KV_ITEMS_MAX */
    bool reverse;
};

struct gb_kv_range {
    struct gb_kv_keys keys;
    uint32_t most_bytes; /* of the answer, which has at least one key */
    bool keys_only;
};

/* The answer has a result for each key, which is in `meta`. A value that is left out is `skipped`.
 * The last result is GOBLIN_EXISTS instead of GOBLIN_OK if the range has more keys. */
static inline struct goblin_slice gb_kv_range_key(const struct gb_kv_result *result)
{
    return result->meta;
}

/* The key to go on after; empty at the end of the range. */
static inline struct goblin_slice gb_kv_range_continuation(const struct gb_kv_response *answer)
{
    size_t count = answer->result_count;
    bool more = count > 0 && answer->results[count - 1].result == GOBLIN_EXISTS;
    return more ? gb_kv_range_key(&answer->results[count - 1]) : (struct goblin_slice){NULL, 0};
}

#endif
