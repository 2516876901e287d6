/*
 * Applies --s3-ttl to responses, and purges the keys that an S3 write may have changed. See
 * origin_s3.h.
 */
#include "server/origin/origin_s3.h"

#include <stdlib.h>

#include <goblin/scan.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "proto/http/http_path.h"
#include "server/origin/origin_internal.h"
#include "server/s3/s3_form.h"
#include "server/s3/s3_sign.h"
#include "server/s3/s3_target.h"

void gb_origin_s3_adjust(const struct gb_origin_options *options, struct gb_origin_head *head)
{
    struct gb_cache_response *cache = &head->cache;
    const struct gb_cache_control given = cache->control;
    int64_t lifetime_s = given.no_cache ? 0 : options->s3_ttl_ms / 1000;
    if (!gb_cache_control_lacks_lifetime(cache) && gb_cache_control_lifetime(cache) < lifetime_s) {
        lifetime_s = gb_cache_control_lifetime(cache);
    }
    gb_cache_control_init(&cache->control);
    cache->control.max_age_s = lifetime_s;
    cache->control.no_cache = lifetime_s == 0;
    cache->control.must_revalidate = true;
    /* This only keeps the copy in the store: must_revalidate prevents serving it stale. */
    cache->control.stale_if_error_s = GB_ORIGIN_COPY_KEEP_S;
    cache->control.no_store = given.no_store || (cache->status != 200 && cache->status != 206);
    head->varies = head->gateway = true;
    /* Readers share only the body, so a cookie does not prevent storing. */
    head->sets_cookie = false;
}

void gb_origin_s3_limit(const struct gb_origin_options *options, struct gb_cache_response *cache)
{
    if (gb_cache_control_lifetime(cache) > options->s3_ttl_ms / 1000) {
        cache->control.max_age_s = options->s3_ttl_ms / 1000;
        if (cache->control.max_age_s == 0) {
            cache->control.no_cache = true;
        }
    }
}

/* ---- unsettled keys ------------------------------------------------------------------------ */

#define UNSETTLED_MS 900000

static _Atomic int64_t *unsettled_until(struct gb_origin *origin, const char *key, size_t len)
{
    const size_t count = GB_ARRAY_LEN(origin->unsettled.until_ms);
    return &origin->unsettled.until_ms[gb_origin_hash((struct goblin_slice){key, len}) % count];
}

bool gb_origin_s3_may_cache(struct gb_origin *origin, struct gb_http_text path, int64_t now_ms)
{
    const size_t prefix_len = gb_min(gb_s3_target_bucket_len(path) + 1, path.len);
    /* A raw `+` is ambiguous: Amazon reads it as a blank, and MinIO as a plus. */
    if (gb_s3_target_has_plus(path)) {
        return false;
    }
    /* Without a TTL every read is checked with the origin anyway. With one, bypass the cache for
     * unsettled keys and buckets, and for keys that begin with two slashes, which purge_object does
     * not always cover. */
    return origin->options.s3_ttl_ms == 0 ||
           ((path.len < prefix_len + 2 || memcmp(path.at + prefix_len, "//", 2) != 0) &&
            now_ms >= atomic_load(unsettled_until(origin, path.at, path.len)) &&
            now_ms >= atomic_load(unsettled_until(origin, path.at, prefix_len)));
}

/* Returns whether the request ended before its body was complete, and without a response. */
static bool is_cut_short(const struct gb_origin_fill *fill)
{
    return !gb_origin_has_head(fill) && fill->transfer.body.bytes != NULL &&
           !fill->transfer.body.ended;
}

static bool is_bodiless(const struct gb_origin_fill *fill)
{
    return fill->head.length == 0 || fill->head.cache.status == 204;
}

/* Marks the key as unsettled if the origin may still be executing the write: its response is
 * missing or cut off, or a gateway gave up on it (502 or 504). */
static void unsettle_if_unknown(const struct gb_origin_fill *fill, const char *key, size_t len)
{
    const int status = fill->head.cache.status;
    bool unknown = status == 502 || status == 504;
    if (!gb_origin_has_head(fill)) {
        unknown = !is_cut_short(fill);
    } else if (status < 300) {
        unknown = !is_bodiless(fill) && fill->window.flow != GB_ORIGIN_FLOW_COMPLETE;
    }
    if (unknown) {
        atomic_store(unsettled_until(fill->origin, key, len), fill->loop->now_ms + UNSETTLED_MS);
    }
}

/* ---- writes -------------------------------------------------------------------------------- */

static size_t bucket_len(const struct gb_origin_fill *fill)
{
    return gb_s3_target_bucket_len(
        (struct gb_http_text){fill->request.base.data, fill->request.base.len});
}

/* Returns which keys an unsafe request may change. Any write to a bucket, except creating it, may
 * change its objects or who may read them. */
static enum gb_origin_s3_scope find_scope(const struct gb_origin_fill *fill,
                                          const struct gb_origin_fetch_args *args)
{
    const char *query = strchrnul(args->path, '?');
    /* The path names an object, not just a bucket. */
    if (fill->request.base.len > bucket_len(fill) + 1) {
        /* With these headers, MinIO deletes a whole prefix or unpacks an archive. */
        bool affects_many =
            gb_origin_head_find(args->lines, GB_HTTP_TEXT("x-minio-force-delete")).at != NULL ||
            gb_origin_head_find(args->lines, GB_HTTP_TEXT("x-amz-meta-snowball-auto-extract")).at !=
                NULL;
        return affects_many && bucket_len(fill) < GOBLIN_KEY_MAX ? GB_ORIGIN_S3_BUCKET
                                                                 : GB_ORIGIN_S3_OBJECT;
    }
    if (fill->request.base.len >= GOBLIN_KEY_MAX ||
        (query[0] == '\0' && strcmp(args->method, "PUT") == 0)) {
        return GB_ORIGIN_S3_NOTHING;
    }
    if (query[0] == '\0' && strcmp(args->method, "POST") == 0) {
        return GB_ORIGIN_S3_FORM;
    }
    return gb_has_prefix(query, "?delete=") && args->body_bytes <= GB_S3_BATCH_BODY_MAX
               ? GB_ORIGIN_S3_BATCH
               : GB_ORIGIN_S3_BUCKET;
}

/* Appends bytes to write->body, as far as they fit. */
static void append_body(struct gb_origin_s3_write *write, const void *data, size_t len)
{
    GB_DEV_ASSERT(write->body_len <= write->body_capacity);
    len = gb_min(len, write->body_capacity - write->body_len);
    memcpy(write->body + write->body_len, data, len);
    write->body_len += len;
}

void gb_origin_s3_begin_write(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args)
{
    struct gb_origin_s3_write *write = &fill->s3;
    const struct gb_http_text path = {args->path, strcspn(args->path, "?")};
    write->scope = find_scope(fill, args);
    size_t bytes = 0;
    if (write->scope == GB_ORIGIN_S3_BATCH) {
        bytes = args->body_bytes;
    } else if (write->scope == GB_ORIGIN_S3_FORM) {
        bytes = gb_min(args->body_bytes, GB_S3_FORM_HEAD_MAX);
    } else if (write->scope == GB_ORIGIN_S3_OBJECT && gb_s3_target_has_plus(path)) {
        bytes = path.len;
    }
    if (bytes == 0) {
        return;
    }
    if (gb_loop_take_or_borrow(fill->loop, bytes)) {
        write->body_capacity = bytes;
        write->body = malloc(bytes);
    }
    /* Without a copy the keys will be unknown, so the whole bucket has to be purged. */
    if (write->body == NULL) {
        write->scope =
            bucket_len(fill) < GOBLIN_KEY_MAX ? GB_ORIGIN_S3_BUCKET : GB_ORIGIN_S3_NOTHING;
    } else if (write->scope == GB_ORIGIN_S3_OBJECT) {
        append_body(write, path.at, path.len);
    }
}

void gb_origin_s3_note_body(struct gb_origin_fill *fill, const void *data, size_t len)
{
    if (fill->s3.body != NULL) {
        append_body(&fill->s3, data, len);
    }
}

bool gb_origin_s3_is_pending(const struct gb_origin_fill *fill)
{
    return fill->s3.scope != GB_ORIGIN_S3_NOTHING &&
           (fill->invalidation == GB_ORIGIN_INVALIDATION_DUE || fill->updates > 0);
}

/* Writes "/bucket/" to `key`, and returns its length. */
static size_t write_prefix(const struct gb_origin_fill *fill, char key[GOBLIN_KEY_MAX])
{
    size_t len = bucket_len(fill);
    GB_DEV_ASSERT(len < GOBLIN_KEY_MAX);
    memcpy(key, fill->request.base.data, len);
    key[len] = '/';
    return len + 1;
}

/* Purges one key, and marks it as unsettled if the write's outcome is unknown. */
static void purge_exactly(struct gb_origin_fill *fill, const char *key, size_t len)
{
    unsettle_if_unknown(fill, key, len);
    if (fill->origin->options.s3_ttl_ms > 0 && fill->head.cache.status < 400) {
        gb_origin_downloads_forget(fill->origin, (struct goblin_slice){key, len});
    }
    gb_origin_update_purge(fill, (struct goblin_slice){key, len}, 0);
}

/* Purges an object under each spelling of its path. MinIO ignores slashes at the start of an
 * object's key. So the key is purged with no leading slash, with one, and also as it was
 * written. */
static void purge_object(struct gb_origin_fill *fill, struct gb_http_text path)
{
    char key[GOBLIN_KEY_MAX + 2];
    const size_t bucket = gb_s3_target_bucket_len(path);
    size_t start = bucket;
    while (start < path.len && path.at[start] == '/') {
        start++;
    }
    if (start > bucket + 2 && path.len <= GOBLIN_KEY_MAX) {
        purge_exactly(fill, path.at, path.len);
    }
    for (size_t slashes = 1; slashes <= 2; slashes++) {
        const size_t len = bucket + slashes + path.len - start;
        if (len <= GOBLIN_KEY_MAX) {
            memset(mempcpy(key, path.at, bucket), '/', slashes);
            memcpy(key + bucket + slashes, path.at + start, path.len - start);
            purge_exactly(fill, key, len);
        }
    }
}

/* Purges each object that a canonical path may name: a raw `+` can mean a plus or a blank. */
static void purge_path(struct gb_origin_fill *fill, struct gb_http_text path)
{
    char key[3 * GOBLIN_KEY_MAX];
    const enum gb_s3_plus last =
        gb_s3_target_has_plus(path) ? GB_S3_PLUS_BLANK : GB_S3_PLUS_ESCAPED;
    for (enum gb_s3_plus plus = GB_S3_PLUS_ESCAPED; plus <= last && path.len <= GOBLIN_KEY_MAX;
         plus++) {
        purge_object(fill, (struct gb_http_text){key, gb_s3_target_resolve(path, plus, key)});
    }
}

/* Purges the object that the request names. `body` holds its path if that has a raw `+`. */
static void purge_target(struct gb_origin_fill *fill)
{
    const struct gb_origin_s3_write *write = &fill->s3;
    purge_path(fill, write->body != NULL
                         ? (struct gb_http_text){write->body, write->body_len}
                         : (struct gb_http_text){fill->request.base.data, fill->request.base.len});
}

/* Purges the source of a copy request, given as "bucket/key" with an optional leading slash and
 * query. */
static void purge_copy_source(struct gb_origin_fill *fill, struct gb_http_text source)
{
    char text[GOBLIN_KEY_MAX] = "/";
    const struct gb_http_text path = gb_s3_sign_split(&source, '?');
    struct gb_s3_target target;
    if (path.len == 0 || path.len >= sizeof(text)) {
        return;
    }
    memcpy(text + 1, path.at, path.len);
    if (gb_s3_target_parse(&target, "", (struct gb_http_text){text, 1 + path.len},
                           GB_HTTP_TEXT("")) == 0) {
        const size_t extra = target.path.at[1] == '/';
        purge_path(fill, (struct gb_http_text){target.path.at + extra, target.path.len - extra});
        free(target.memory);
    }
}

/* Purges after a 4xx response to a write of one object. A failed condition or a conflict shows that
 * the cached copy may be outdated. Amazon responds 404 to If-Match on a deleted object. */
static void purge_after_refusal(struct gb_origin_fill *fill)
{
    const struct gb_http_text lines = fill->request.lines;
    const int status = fill->head.cache.status;
    if (fill->s3.scope != GB_ORIGIN_S3_OBJECT) {
        return;
    }
    if (status == 409 || status == 412) {
        purge_target(fill);
        purge_copy_source(fill, gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-copy-source")));
    } else if (status == 404 && gb_origin_head_find(lines, GB_HTTP_TEXT("If-Match")).at != NULL) {
        purge_target(fill);
    }
}

/* Purges the object `name`, which is not escaped, in the bucket of the fill `arg`. */
static void purge_key(void *arg, struct gb_http_text name)
{
    char key[GOBLIN_KEY_MAX];
    size_t prefix_len = write_prefix(arg, key);
    int64_t len = gb_http_path_encode(name, key + prefix_len, sizeof(key) - prefix_len);
    if (len >= 0) {
        purge_object(arg, (struct gb_http_text){key, prefix_len + (size_t)len});
    }
}

/* Purges the keys that the body of a batch delete or a form upload names. Returns false if the body
 * does not show which keys the write changes. */
static bool purge_keys_in_body(struct gb_origin_fill *fill)
{
    const struct gb_http_text body = {fill->s3.body, fill->s3.body_len};
    if (fill->s3.scope != GB_ORIGIN_S3_FORM) {
        return fill->s3.scope == GB_ORIGIN_S3_BATCH && gb_s3_batch_parse(body, purge_key, fill);
    }
    char type[256];
    char key[GB_S3_OBJECT_KEY_MAX];
    int64_t type_len =
        gb_origin_head_join(fill->request.lines, GB_HTTP_TEXT("Content-Type"), type, sizeof(type));
    size_t len = 0;
    if (type_len > 0) {
        len = gb_s3_form_key((struct gb_http_text){type, (size_t)type_len}, body, key);
    }
    if (len > 0) {
        purge_key(fill, (struct gb_http_text){key, len});
    }
    return len > 0;
}

static struct gb_origin_fill *fill_of(struct gb_job *job)
{
    return GB_CONTAINER_OF(job, struct gb_origin_fill, s3.job);
}

static int delete_key(void *store, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    int rc = goblin_delete(store, key, NULL);
    return rc < 0 ? rc : 0;
}

/* Deletes all keys of the bucket; runs on a worker. If the store cannot list its keys, the whole
 * store is cleared. */
static void purge_bucket(struct gb_job *job)
{
    const struct gb_origin_fill *fill = fill_of(job);
    struct goblin *store = fill->loop->store;
    char prefix[GOBLIN_KEY_MAX];
    const struct goblin_range range = {.prefix = {prefix, write_prefix(fill, prefix)}};
    if (goblin_scan(store, &range, delete_key, store) < 0 && goblin_clear(store) < 0) {
        gb_log_event(fill->loop->log, GOBLIN_LOG_ERROR, "bucket_not_purged", NULL, 0);
    }
}

static void on_bucket_purged(struct gb_job *job)
{
    gb_origin_update_done(fill_of(job), GOBLIN_OK);
}

/* Invalidates the bucket's fills and submits purge_bucket to a worker. While one of those fills is
 * still writing, pauses and runs again. */
static void begin_bucket_purge(struct gb_job *job)
{
    struct gb_origin_fill *fill = fill_of(job);
    GB_DEV_ASSERT(fill->updates > 0);
    struct gb_loop *loop = fill->loop;
    char key[GOBLIN_KEY_MAX];
    const struct goblin_slice prefix = {key, write_prefix(fill, key)};
    *job = gb_origin_purge_fills(fill->origin, prefix, GB_ORIGIN_MATCH_PREFIX, &fill->s3.cutoff)
               ? (struct gb_job){.kind = GB_JOB_WALK, .run = purge_bucket, .done = on_bucket_purged}
               : (struct gb_job){.run = gb_origin_purge_pause, .done = begin_bucket_purge};
    gb_work_submit(loop->work, loop, job);
}

/* Returns whether the origin responded 503 before it had the whole body of a batch or a form. It
 * has then changed nothing. */
static bool is_throttled_early(const struct gb_origin_fill *fill)
{
    return fill->head.cache.status == 503 && fill->s3.body_len < fill->s3.body_capacity;
}

void gb_origin_s3_invalidate(struct gb_origin_fill *fill)
{
    struct gb_origin_s3_write *write = &fill->s3;
    const bool refused = fill->head.cache.status >= 400 && fill->head.cache.status < 500;
    /* Wait for the end of the transfer, unless the headers already show the final result. */
    if (fill->invalidation != GB_ORIGIN_INVALIDATION_DUE ||
        !(fill->phase != GB_ORIGIN_PHASE_TRANSFER || is_bodiless(fill) || refused)) {
        return;
    }
    fill->invalidation = GB_ORIGIN_INVALIDATION_NONE;
    if (write->scope == GB_ORIGIN_S3_NOTHING || !fill->transfer.attempt.sent) {
        return;
    }
    if (refused) {
        purge_after_refusal(fill);
    } else if (write->scope == GB_ORIGIN_S3_OBJECT) {
        purge_target(fill);
    } else if (!is_cut_short(fill)) {
        const bool is_purged = purge_keys_in_body(fill);
        if (is_purged || is_throttled_early(fill)) {
            return;
        }
        /* The write may have changed any key of the bucket. */
        char prefix[GOBLIN_KEY_MAX];
        unsettle_if_unknown(fill, prefix, write_prefix(fill, prefix));
        fill->updates++;
        gb_origin_ref(fill);
        begin_bucket_purge(&write->job);
    }
}
