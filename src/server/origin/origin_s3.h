/*
 * The rules that differ for an S3 origin: freshness, variants, and invalidation by writes.
 *
 * S3 may send a write's status long before the write takes effect. So the cache is purged when the
 * response ends, even if the client has left, and the client gets the end of the response only
 * after the purge. If the response never ends, the write may still take effect later. Its keys are
 * then *unsettled* for a time, during which reads of them bypass the cache.
 *
 * Threads: the fill's home loop, on which the only follower of a write also runs.
 */
#ifndef GB_SERVER_ORIGIN_S3_H
#define GB_SERVER_ORIGIN_S3_H

#include <stdatomic.h>

#include "server/loop/work.h"
#include "server/origin/origin.h"
#include "server/origin/origin_keys.h"

/* An internal request header with the verified access key id. It selects the grant, and is not sent
 * to the origin. */
#define GB_ORIGIN_S3_IDENTITY "Goblin-Access-Key"

struct gb_origin_fill;

/* The keys that a write invalidates. */
enum gb_origin_s3_scope {
    GB_ORIGIN_S3_NOTHING,
    GB_ORIGIN_S3_OBJECT,
    /* A batch delete: the keys in `body`; if they cannot be found, the bucket. */
    GB_ORIGIN_S3_BATCH,
    GB_ORIGIN_S3_FORM, /* a form upload: likewise */
    GB_ORIGIN_S3_BUCKET,
};

/* The time until which a key, or all of "/bucket/", is unsettled; indexed by its hash. All loops
 * share the table, which guards no other data. */
struct gb_origin_s3_unsettled {
    _Atomic int64_t until_ms[4096];
};

/* The state that a fill needs to invalidate the keys of an S3 write. */
struct gb_origin_s3_write {
    enum gb_origin_s3_scope scope;
    char *body; /* owned: a batch delete, the start of a form, or a path with a raw `+` */
    size_t body_len;
    size_t body_capacity; /* charged to the network budget */
    /* For the purge of a whole bucket. */
    struct gb_origin_cutoff cutoff;
    struct gb_job job;
};

/* Limits a response's freshness to --s3-ttl, and forbids storing error responses. */
void gb_origin_s3_adjust(const struct gb_origin_options *options, struct gb_origin_head *head);

/* Applies --s3-ttl to a stored grant, to which an earlier run of the server may have given a longer
 * lifetime. */
void gb_origin_s3_limit(const struct gb_origin_options *options, struct gb_cache_response *cache);

/* Returns whether a read of this canonical path may use the cache. That requires every write which
 * changes the object to purge this same path.
 * Threads: any. */
bool gb_origin_s3_may_cache(struct gb_origin *origin, struct gb_http_text path, int64_t now_ms);

/* Determines which keys an unsafe request may change, and allocates `body` if that is needed. */
void gb_origin_s3_begin_write(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args);
/* Copies request body bytes that may name the keys to invalidate. */
void gb_origin_s3_note_body(struct gb_origin_fill *fill, const void *data, size_t len);
/* Returns whether the fill is a write whose invalidation has not finished. */
bool gb_origin_s3_is_pending(const struct gb_origin_fill *fill);
/* Implements gb_origin_invalidate for S3. Does nothing until the response has ended, failed or
 * refused the write. */
void gb_origin_s3_invalidate(struct gb_origin_fill *fill);

#endif
