/*
 * The request and response of a range read in the replicated key-value service.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_RANGE_H
#define GB_PROTO_KV_RANGE_H

#include "proto/kv/kv.h"

/* A response of this many bytes, or with one value of this length, fits in the 4 MiB that gRPC
 * clients accept. */
#define GB_KV_RANGE_BYTES_MAX   (GB_KV_BYTES_MAX - (16u << 10))
/* Charged for each key, in addition to the key and value bytes. */
#define GB_KV_RANGE_ENTRY_BYTES 48u

/* The keys to read. The fields mean the same as in struct goblin_range. */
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
    uint32_t max_bytes; /* size limit of the response; the first key is returned regardless */
    bool keys_only;
};

/* Returns the key of a result. A range's response has one result for each key, and carries the key
 * in `meta`. `skipped` is set if the value was omitted. If the range has more keys, the last result
 * is GOBLIN_EXISTS instead of GOBLIN_OK. */
static inline struct goblin_slice gb_kv_range_key(const struct gb_kv_result *result)
{
    return result->meta;
}

/* Returns the key to pass as `after` for the next page, or an empty slice at the end of the
 * range. */
static inline struct goblin_slice gb_kv_range_continuation(const struct gb_kv_response *response)
{
    size_t count = response->result_count;
    bool more = count > 0 && response->results[count - 1].result == GOBLIN_EXISTS;
    return more ? gb_kv_range_key(&response->results[count - 1]) : (struct goblin_slice){NULL, 0};
}

#endif
