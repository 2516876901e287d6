/*
 * What differs for an S3 origin: freshness, variants, and when a write invalidates.
 *
 * S3 may send a write's status long before the write takes effect. So the cache is purged when the
 * response ends, whether or not its client is still there, and the client gets the end only then.
 * If the response never ends, the write may still take effect. Its keys are then *unsettled* for a
 * time, in which reads of them pass through.
 *
 * Threads: the fill's home loop, which is also that of a write's only follower.
 */
#ifndef GB_SERVER_ORIGIN_S3_H
#define GB_SERVER_ORIGIN_S3_H

#include <stdatomic.h>

#include "server/loop/work.h"
#include "server/origin/origin.h"
#include "server/origin/origin_keys.h"

/* A request line with the verified access key id. It selects the grant, and is not sent. */
#define GB_ORIGIN_S3_IDENTITY "Goblin-Access-Key"

struct gb_origin_fill;

enum gb_origin_s3_scope {
    GB_ORIGIN_S3_NOTHING,
    GB_ORIGIN_S3_OBJECT,
    GB_ORIGIN_S3_BATCH, /* the keys in `body`, or the bucket if they cannot be found */
    GB_ORIGIN_S3_FORM,  /* the same */
    GB_ORIGIN_S3_BUCKET,
};

/* Until when, by the hash of a key or of "/bucket/". Shared by all loops, and orders nothing. */
struct gb_origin_s3_unsettled {
    _Atomic int64_t until_ms[4096];
};

struct gb_origin_s3_write {
    enum gb_origin_s3_scope scope;
    char *body; /* owned: a batch delete, the start of a form, or a path with a raw `+` */
    size_t body_len;
    size_t body_capacity; /* charged */
    struct gb_origin_cutoff cutoff;
    struct gb_job job;
};

/* Replaces a response's freshness by what --s3-ttl allows, and forbids storing errors. */
void gb_origin_s3_adjust(const struct gb_origin_options *options, struct gb_origin_head *head);

/* Applies --s3-ttl to a stored grant, which an earlier run may have given a longer one. */
void gb_origin_s3_limit(const struct gb_origin_options *options, struct gb_cache_response *cache);

/* Whether every write that changes the object at this canonical path also purges that path, so that
 * a read may use the cache. Threads: any. */
bool gb_origin_s3_may_cache(struct gb_origin *origin, struct gb_http_text path, int64_t now_ms);

void gb_origin_s3_begin_write(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *ask);
void gb_origin_s3_note_body(struct gb_origin_fill *fill, const void *data, size_t len);
/* Whether the fill is a write that has yet to invalidate. */
bool gb_origin_s3_is_pending(const struct gb_origin_fill *fill);
/* As gb_origin_invalidate. It acts only once the response has ended or failed. */
void gb_origin_s3_invalidate(struct gb_origin_fill *fill);

#endif
