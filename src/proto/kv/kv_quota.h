/*
 * The rule by which a cluster's quota refuses writes. The leader applies it to each request, and
 * Redis applies it beforehand to each transaction that will share one.
 *
 * Threads: pure functions, any thread.
 */
#ifndef GB_PROTO_KV_QUOTA_H
#define GB_PROTO_KV_QUOTA_H

#include <stdbool.h>
#include <stdint.h>

/* All objects, with the responses that are stored for retries, may exceed the quota by this. */
#define GB_KV_QUOTA_EXTRA_PERCENT 10u

/* An amount in each measure of the quota. */
struct gb_quota_use {
    int64_t keys;
    int64_t key_bytes;
    int64_t bytes;
};

static inline struct gb_quota_use gb_kv_quota_subtract(struct gb_quota_use a, struct gb_quota_use b)
{
    return (struct gb_quota_use){.keys = a.keys - b.keys,
                                 .key_bytes = a.key_bytes - b.key_bytes,
                                 .bytes = a.bytes - b.bytes};
}

/* Returns whether a write grows in a measure in which the total with it exceeds the limit. */
static inline bool gb_kv_quota_refuses(struct gb_quota_use growth, struct gb_quota_use total,
                                       struct gb_quota_use limit)
{
    return (growth.keys > 0 && total.keys > limit.keys) ||
           (growth.key_bytes > 0 && total.key_bytes > limit.key_bytes) ||
           (growth.bytes > 0 && total.bytes > limit.bytes);
}

/* Returns how far a write with GB_KV_USE_RESERVE may exceed the quota. The longest value fits, so
 * any collection's table can be stored before the one that it replaces is deleted. */
static inline struct gb_quota_use gb_kv_quota_reserve(struct gb_quota_use quota,
                                                      uint64_t value_max_bytes)
{
    return (struct gb_quota_use){.keys = quota.keys * GB_KV_QUOTA_EXTRA_PERCENT / 100,
                                 .key_bytes = quota.key_bytes * GB_KV_QUOTA_EXTRA_PERCENT / 100,
                                 .bytes = quota.bytes * GB_KV_QUOTA_EXTRA_PERCENT / 100 +
                                          (int64_t)value_max_bytes};
}

#endif
