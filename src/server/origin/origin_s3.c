/* What differs for an S3 origin: see origin_s3.h. */
#include "server/origin/origin_s3.h"

#include <stdlib.h>

#include <goblin/scan.h>

#include "base/bits.h"
#include "proto/http/http_path.h"
#include "server/origin/origin_internal.h"
#include "server/s3/s3_batch.h"
#include "server/s3/s3_target.h"

void gb_origin_s3_adjust(const struct gb_origin_options *options, struct gb_origin_head *head)
{
    struct gb_cache_response *cache = &head->cache;
    const struct gb_cache_control given = cache->control;
    int64_t lifetime_s = given.no_cache ? 0 : options->s3_ttl_ms / 1000;
    if (!gb_cache_control_is_heuristic(cache) && gb_cache_control_lifetime(cache) < lifetime_s) {
        lifetime_s = gb_cache_control_lifetime(cache);
    }
    gb_cache_control_init(&cache->control);
    cache->control.max_age_s = lifetime_s;
    cache->control.no_cache = lifetime_s == 0;
    cache->control.must_revalidate = true;
    cache->control.no_store = given.no_store || (cache->status != 200 && cache->status != 206);
    head->varies = head->gateway = true;
}

void gb_origin_s3_limit(const struct gb_origin_options *options, struct gb_cache_response *cache)
{
    if (options->s3 && gb_cache_control_lifetime(cache) > options->s3_ttl_ms / 1000) {
        cache->control.max_age_s = options->s3_ttl_ms / 1000;
        cache->control.no_cache |= cache->control.max_age_s == 0;
    }
}

/* ---- writes -------------------------------------------------------------------------------- */

static size_t bucket_len(const struct gb_origin_fill *fill)
{
    return gb_s3_target_bucket_len(
        (struct gb_http_text){fill->request.base.data, fill->request.base.len});
}

/* Any write to a bucket but creating it may change its objects, or who may read them. */
void gb_origin_s3_begin_write(struct gb_origin_fill *fill, const struct gb_origin_ask *ask)
{
    struct gb_origin_s3_write *write = &fill->s3;
    const char *query = strchrnul(ask->path, '?');
    if (fill->request.base.len > bucket_len(fill) + 1) {
        write->scope = GB_ORIGIN_S3_OBJECT;
    } else if (fill->request.base.len < GOBLIN_KEY_MAX &&
               (query[0] != '\0' || strcmp(ask->method, "PUT") != 0)) {
        write->scope = GB_ORIGIN_S3_BUCKET;
    }
    if (write->scope == GB_ORIGIN_S3_BUCKET &&
        strncmp(query, "?delete=", strlen("?delete=")) == 0 && ask->body_bytes > 0 &&
        ask->body_bytes <= GB_S3_BATCH_BODY_MAX &&
        gb_loop_take_or_borrow(fill->loop, ask->body_bytes)) {
        write->body_capacity = ask->body_bytes;
        write->body = malloc(write->body_capacity);
    }
}

void gb_origin_s3_note_body(struct gb_origin_fill *fill, const void *data, size_t len)
{
    struct gb_origin_s3_write *write = &fill->s3;
    if (write->body != NULL && len <= write->body_capacity - write->body_len) {
        memcpy(write->body + write->body_len, data, len);
        write->body_len += len;
    }
}

bool gb_origin_s3_is_pending(const struct gb_origin_fill *fill)
{
    return fill->s3.scope != GB_ORIGIN_S3_NOTHING &&
           (fill->invalidation == GB_ORIGIN_INVALIDATION_DUE || fill->purges > 0);
}

/* Writes "/bucket/", and returns its length. */
static size_t write_prefix(const struct gb_origin_fill *fill, char key[GOBLIN_KEY_MAX])
{
    size_t len = bucket_len(fill);
    memcpy(key, fill->request.base.data, len);
    key[len] = '/';
    return len + 1;
}

static void purge_key(void *arg, struct gb_http_text name)
{
    char key[GOBLIN_KEY_MAX];
    size_t prefix_len = write_prefix(arg, key);
    int64_t len = gb_http_path_encode(name, key + prefix_len, sizeof(key) - prefix_len);
    if (len >= 0) {
        gb_origin_update_purge(arg, (struct goblin_slice){key, prefix_len + (size_t)len}, 0);
    }
}

static struct gb_origin_fill *fill_of(struct gb_job *job)
{
    return (void *)((char *)job - offsetof(struct gb_origin_fill, s3.job));
}

static int delete_key(void *store, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    int rc = goblin_delete(store, key, NULL);
    return rc < 0 ? rc : 0;
}

/* On a worker. A store that cannot list its keys loses all of them. */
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

static void bucket_purged(struct gb_job *job)
{
    gb_origin_update_purged(fill_of(job), GOBLIN_OK);
}

static void begin_bucket_purge(struct gb_job *job)
{
    struct gb_origin_fill *fill = fill_of(job);
    struct gb_loop *loop = fill->loop;
    char key[GOBLIN_KEY_MAX];
    const struct goblin_slice prefix = {key, write_prefix(fill, key)};
    *job = gb_origin_purge_fills(fill->origin, prefix, false, &fill->s3.cutoff)
               ? (struct gb_job){.run = purge_bucket, .done = bucket_purged}
               : (struct gb_job){.run = gb_origin_purge_pause, .done = begin_bucket_purge};
    gb_work_submit(loop->work, loop, job);
}

void gb_origin_s3_invalidate(struct gb_origin_fill *fill)
{
    struct gb_origin_s3_write *write = &fill->s3;
    bool refused =
        gb_origin_has_head(fill) && fill->head.cache.status >= 400 && fill->head.cache.status < 500;
    bool bodiless = fill->head.length == 0 || fill->head.cache.status == 204;
    bool cut_short = !gb_origin_has_head(fill) && fill->transfer.body.bytes != NULL &&
                     !fill->transfer.body.ended;
    if (fill->invalidation != GB_ORIGIN_INVALIDATION_DUE ||
        !(fill->phase != GB_ORIGIN_PHASE_TRANSFER || bodiless || refused)) {
        return;
    }
    fill->invalidation = GB_ORIGIN_INVALIDATION_NONE;
    if (refused || !fill->transfer.attempt.sent) {
        return;
    }
    if (write->scope == GB_ORIGIN_S3_OBJECT) {
        gb_origin_update_purge(fill, fill->request.base, 0);
    } else if (write->scope == GB_ORIGIN_S3_BUCKET && !cut_short &&
               !gb_s3_batch_parse((struct gb_http_text){write->body, write->body_len}, purge_key,
                                  fill)) {
        fill->purges++;
        gb_origin_ref(fill);
        begin_bucket_purge(&write->job);
    }
}
