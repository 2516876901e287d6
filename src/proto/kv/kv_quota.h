/*
 * The rule by which a cluster refuses writes that exceed its *quota*, the limit on its data. The
 * quota has three *measures*: the number of keys, the bytes of the keys, and the total bytes.
 *
 * The leader, the node that orders all writes, applies the rule to each request. The Redis server
 * commits several transactions as one request, so it applies the rule to each transaction
 * beforehand. One transaction that is too large then does not fail the others.
 *
 * Threads: pure functions, any thread.
 */
#ifndef GB_PROTO_KV_QUOTA_H
#define GB_PROTO_KV_QUOTA_H

#include <stdint.h>

/* The cluster also stores its responses, to recognize a repeated request. These and the users'
 * objects together may exceed the quota by this percentage. */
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

/* Returns whether the quota refuses a write: whether it grows in a measure in which `total`, which
 * includes the write, exceeds `limit`. So a write that only frees space always passes. For example,
 * a cluster with too many keys refuses a new key, but accepts a longer value for an existing key
 * while the bytes are within their limit. */
static inline bool gb_kv_quota_refuses(struct gb_quota_use growth, struct gb_quota_use total,
                                       struct gb_quota_use limit)
{
    return (growth.keys > 0 && total.keys > limit.keys) ||
           (growth.key_bytes > 0 && total.key_bytes > limit.key_bytes) ||
           (growth.bytes > 0 && total.bytes > limit.bytes);
}

/* Returns how far a write with the flag GB_KV_USE_RESERVE may exceed the quota. The flag promises
 * that a later request frees as much as this one adds. The reserve includes the longest possible
 * value, so a rewritten piece of a large Redis collection can always be stored before the piece
 * that it replaces is deleted. */
static inline struct gb_quota_use gb_kv_quota_reserve(struct gb_quota_use quota,
                                                      uint64_t value_max_bytes)
{
    return (struct gb_quota_use){.keys = quota.keys * GB_KV_QUOTA_EXTRA_PERCENT / 100,
                                 .key_bytes = quota.key_bytes * GB_KV_QUOTA_EXTRA_PERCENT / 100,
                                 .bytes = quota.bytes * GB_KV_QUOTA_EXTRA_PERCENT / 100 +
                                          (int64_t)value_max_bytes};
}

#endif
