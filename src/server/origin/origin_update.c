/*
 * Makes the changes to the store that accompany a response: writes separate headers and markers,
 * applies 304 responses, and purges the keys that a response invalidates. origin_keys.h shows the
 * keys.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "proto/cache/origin_site.h"
#include "proto/cache/origin_url.h"
#include "server/origin/origin_internal.h"
#include "server/origin/origin_redirects.h"

/* A marker outlives its variants by this long, so that revalidating them need not rewrite it. */
#define MARKER_GRACE_MS (INT64_C(4000) * GB_ORIGIN_HEAD_KEEP_S)

static struct gb_http_text variant_of(const struct gb_origin_fill *fill)
{
    return (struct gb_http_text){fill->response.variant.len > 0 ? fill->response.variant.bytes
                                                                : NULL,
                                 fill->response.variant.len};
}

bool gb_origin_build_meta(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    GB_DEV_ASSERT(fill->object.full_meta == NULL);
    struct gb_http_meta_writer writer;
    size_t size = head->lines.len + (GB_ORIGIN_KEPT_MAX - GB_ORIGIN_HEAD_MAX);
    fill->object.full_meta = malloc(size);
    if (fill->object.full_meta == NULL) {
        return false;
    }
    /* First the full metadata, with all headers. */
    gb_http_meta_begin(&writer, fill->object.full_meta, size);
    const uint64_t source = fill->origin->source.number;
    /* Only a response that is never fresh and has a date needs its requester. */
    uint64_t requester = 0;
    if (head->cache.modified_s != GB_CACHE_CONTROL_ABSENT &&
        (head->cache.control.no_cache || gb_cache_control_lifetime(&head->cache) == 0)) {
        requester = gb_origin_head_requester(fill->request.lines);
    }
    bool fits = gb_origin_kept_write(head, variant_of(fill), true, &writer) &&
                gb_origin_kept_write_source(source, &writer) &&
                gb_origin_kept_write_requester(requester, &writer) &&
                gb_origin_kept_write_pages(&fill->paging.record, &writer);
    fill->object.full_meta_len = writer.len;
    fill->object.expires_ms = (gb_origin_head_birth_s(head) + gb_origin_head_kept_s(head)) * 1000;
    /* Then the metadata for the put. It omits the headers if they do not fit; put_head then stores
     * the full metadata separately. */
    gb_http_meta_begin(&writer, fill->object.meta, sizeof(fill->object.meta));
    fits = fits &&
           gb_origin_kept_write(head, variant_of(fill),
                                fill->object.full_meta_len <= GOBLIN_META_MAX, &writer) &&
           gb_origin_kept_write_source(source, &writer) &&
           gb_origin_kept_write_requester(requester, &writer) &&
           gb_origin_kept_write_pages(&fill->paging.record, &writer);
    fill->object.meta_len = writer.len;
    return fits && fill->object.expires_ms > fill->loop->wall_ms;
}

/* ---- purging ------------------------------------------------------------------------------- */

void gb_origin_update_done(void *arg, int result)
{
    struct gb_origin_fill *fill = arg;
    (void)result;
    GB_DEV_ASSERT(fill->updates > 0);
    if (--fill->updates == 0) {
        gb_origin_fill_publish(fill);
    }
    gb_origin_unref(fill, fill->loop);
}

void gb_origin_update_purge(struct gb_origin_fill *fill, struct goblin_slice key, uint64_t version)
{
    const struct gb_origin_purge request = {
        .key = key, .version = version, .done = gb_origin_update_done, .arg = fill};
    if (key.len <= GOBLIN_KEY_MAX &&
        gb_origin_purge(fill->origin, fill->loop, &request) == GB_PENDING) {
        fill->updates++;
        gb_origin_ref(fill);
    }
}

void gb_origin_drop_old(struct gb_origin_fill *fill)
{
    const int status = fill->head.cache.status;
    /* A server error or a failed range or condition does not show that the stale response is
     * outdated. If this fill yielded, the fill that stores the key will replace it. */
    const bool is_outdated =
        fill->request.old.record.id != 0
            ? gb_origin_paging_outdates_record(fill)
            : fill->request.old.is_object && status < 500 && status != 416 && status != 412;
    if (is_outdated && fill->request.old_version != 0 &&
        fill->entry.claim != GB_ORIGIN_CLAIM_YIELDED) {
        gb_origin_update_purge(fill, fill->request.key, fill->request.old_version);
    }
}

/* Returns the length of the scheme and host at the start of the key; 0 without --preserve-host. */
static size_t site_len(const struct gb_origin_fill *fill)
{
    return gb_origin_site_len(
        (struct gb_http_text){fill->request.base.data, fill->request.base.len});
}

/* Purges the key made of the first `prefix_len` bytes of the fill's base key, followed by `rest`. A
 * key that begins with a site is purged for both http and https. */
static void purge_target(struct gb_origin_fill *fill, size_t prefix_len, struct gb_http_text rest)
{
    char key[GOBLIN_KEY_MAX + 1];
    size_t len = prefix_len + rest.len;
    if (len > GOBLIN_KEY_MAX) {
        return;
    }
    memcpy(key, fill->request.base.data, prefix_len);
    memcpy(key + prefix_len, rest.at, rest.len);
    if (rest.len > 0) {
        len =
            site_len(fill) + gb_origin_url_remove_dots(key + site_len(fill), len - site_len(fill));
    }
    len = gb_path_rules_drop_query(&fill->origin->options.path_rules, key, len);
    gb_origin_update_purge(fill, (struct goblin_slice){key, len}, 0);
    if (site_len(fill) > 0) {
        gb_origin_update_purge(fill, (struct goblin_slice){key, gb_origin_site_switch(key, len)},
                               0);
    }
}

/* Returns the part of `url` below the origin's URL, as gb_origin_url_below does. The URL may use
 * the origin's own name, or the name that the client used, with either scheme. The result's pointer
 * is NULL for any other URL. */
static struct gb_http_text path_below_origin(const struct gb_origin_fill *fill,
                                             struct gb_http_text url)
{
    const struct gb_http_text base = gb_origin_base(fill->origin);
    struct gb_http_text rest = gb_origin_url_below(base, url);
    char public[GOBLIN_KEY_MAX];
    int len = snprintf(public, sizeof(public), "%.*s%s", (int)site_len(fill),
                       (const char *)fill->request.base.data, gb_origin_url_path(base).at);
    if (rest.at == NULL && site_len(fill) > 0 && (size_t)len < sizeof(public) - 1) {
        rest = gb_origin_url_below((struct gb_http_text){public, (size_t)len}, url);
        size_t other_len = gb_origin_site_switch(public, (size_t)len);
        rest = rest.at != NULL ? rest
                               : gb_origin_url_below((struct gb_http_text){public, other_len}, url);
    }
    return rest;
}

/* Purges the key that the response header `name` refers to (RFC 9111, 4.4). A proxy's key is the
 * request target, after the site if it has one. */
static void purge_from_header(struct gb_origin_fill *fill, const char *name)
{
    struct gb_http_text named = gb_origin_head_find(fill->head.lines, gb_http_text_of(name));
    const char *fragment = named.len == 0 ? NULL : memchr(named.at, '#', named.len);
    named.len = fragment != NULL ? (size_t)(fragment - named.at) : named.len;
    if (named.len == 0) {
        return;
    }
    const size_t site = site_len(fill);
    const struct gb_http_text rest = path_below_origin(fill, named);
    if (rest.at != NULL) {
        const bool begins_with_slash = rest.len > 0 && rest.at[0] == '/';
        purge_target(fill, begins_with_slash ? site : site + 1, rest);
    } else if (named.at[0] != '/' && memchr(named.at, ':', named.len) == NULL) {
        /* A reference that is neither absolute nor begins with a slash replaces the target's last
         * path segment, or only its query if it begins with '?'. */
        const char *base = fill->request.base.data;
        const char *query = memchr(base, '?', fill->request.base.len);
        size_t prefix_len = query != NULL ? (size_t)(query - base) : fill->request.base.len;
        while (prefix_len > site + 1 && named.at[0] != '?' && base[prefix_len - 1] != '/') {
            prefix_len--;
        }
        purge_target(fill, prefix_len, named);
    }
}

void gb_origin_invalidate(struct gb_origin_fill *fill)
{
    if (fill->origin->options.s3) {
        gb_origin_s3_invalidate(fill);
        return;
    }
    if (fill->invalidation != GB_ORIGIN_INVALIDATION_DUE || !fill->transfer.attempt.sent ||
        (gb_origin_has_head(fill) && fill->head.cache.status >= 400)) {
        return;
    }
    fill->invalidation = GB_ORIGIN_INVALIDATION_NONE;
    purge_target(fill, fill->request.base.len, GB_HTTP_TEXT(""));
    if (gb_origin_has_head(fill)) {
        purge_from_header(fill, "Location");
        purge_from_header(fill, "Content-Location");
    }
}

/* ---- markers ------------------------------------------------------------------------------- */

/* Builds the marker that lists the fill's variant (the `decide` callback of an edit). The old list
 * is kept only if Vary is unchanged, and a full list drops its oldest variant. */
static enum gb_edit_answer list_variant(struct gb_edit *edit, const struct goblin_info *info,
                                        struct goblin_slice meta, struct goblin_slice value)
{
    struct gb_origin_fill *fill = edit->arg;
    const struct gb_http_text vary = {fill->response.vary, fill->response.vary_len};
    struct gb_origin_kept old;
    (void)value;
    gb_origin_kept_read(&old, meta.data, info != NULL ? meta.len : 0, 0);
    bool put_meanwhile = info != NULL && !old.is_object && !old.is_vary;
    bool same = info != NULL && old.is_vary && !old.is_old && gb_http_text_equal(old.vary, vary);
    bool listed = same && gb_origin_kept_lists(&old, fill->response.variant.bytes);
    fill->object.displaced = 0;
    /* Leave the key alone if a client has put an object there, if the fill is invalidated, or if
     * the marker already lists the variant and outlives it. */
    if ((put_meanwhile && !fill->origin->options.proxy) || gb_origin_is_invalidated(fill) ||
        (listed && info->expires_ms >= fill->object.expires_ms)) {
        return GB_EDIT_LEAVE;
    }
    char ids[(GB_ORIGIN_KEPT_VARIANTS + 1) * GB_ORIGIN_KEPT_ID_BYTES];
    struct gb_http_text list = {ids, same ? old.variants.len : 0};
    if (list.len > 0) {
        memcpy(ids, old.variants.at, list.len);
    }
    memcpy(ids + list.len, fill->response.variant.bytes, GB_ORIGIN_KEPT_ID_BYTES);
    list.len += listed ? 0 : GB_ORIGIN_KEPT_ID_BYTES;
    if (list.len == sizeof(ids)) {
        memcpy(&fill->object.displaced, ids, GB_ORIGIN_KEPT_ID_BYTES);
        list = (struct gb_http_text){ids + GB_ORIGIN_KEPT_ID_BYTES,
                                     list.len - GB_ORIGIN_KEPT_ID_BYTES};
    }
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, fill->object.meta, sizeof(fill->object.meta));
    (void)gb_origin_kept_write_marker(vary, list, &writer); /* GB_ORIGIN_VARY_MAX makes it fit */
    int64_t expires_ms = fill->object.expires_ms + MARKER_GRACE_MS;
    edit->options = (struct goblin_put_options){
        .meta = {fill->object.meta, writer.len},
        .expires_ms = same && info->expires_ms > expires_ms ? info->expires_ms : expires_ms};
    edit->value = GOBLIN_LITERAL("");
    return GB_EDIT_STORE;
}

/* ---- the steps after a put or a 304 -------------------------------------------------------- */

static void run_steps(struct gb_origin_fill *fill);

static void on_change_done(struct gb_change *change)
{
    run_steps(change->arg);
}

static void on_edit_done(struct gb_edit *edit)
{
    run_steps(edit->arg);
}

/* Submits object.change. Returns whether it is pending. */
static bool submit_change(struct gb_origin_fill *fill)
{
    fill->object.change.done = on_change_done;
    fill->object.change.arg = fill;
    return gb_backend_change(fill->loop, &fill->object.change) == GB_PENDING;
}

/* Stores the full metadata as a separate object, tied to the response by its version. Returns
 * whether the put is pending. */
static bool put_head(struct gb_origin_fill *fill)
{
    gb_store_le64(fill->object.head_meta, fill->object.version);
    fill->object.change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {fill->object.key, gb_origin_head_key(fill->object.key, fill->object.key_len)},
        .value = {fill->object.full_meta, fill->object.full_meta_len},
        .options = {.meta = {fill->object.head_meta, sizeof(fill->object.head_meta)},
                    .expires_ms = fill->object.expires_ms},
    };
    return submit_change(fill);
}

/* After a 304, sets the response's new expiry and flags its headers as stored separately, without
 * rewriting its body. Returns whether the update is pending. */
static bool point_to_head(struct gb_origin_fill *fill)
{
    fill->object.change = (struct gb_change){
        .kind = GB_CHANGE_AMEND,
        .key = {fill->object.key, fill->object.key_len},
        .amendment = {.what = GOBLIN_AMEND_EXPIRES | GOBLIN_AMEND_FLAGS,
                      .expires_ms = fill->object.expires_ms,
                      .flags = GB_ORIGIN_HEAD_APART,
                      .condition = GOBLIN_IF_VERSION,
                      .if_version = fill->object.version},
    };
    return submit_change(fill);
}

static bool edit_marker(struct gb_origin_fill *fill)
{
    fill->object.edit = (struct gb_edit){.key = fill->request.base,
                                         .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                         .decide = list_variant,
                                         .done = on_edit_done,
                                         .arg = fill};
    return gb_backend_edit(fill->loop, &fill->object.edit) == GB_PENDING;
}

/* Purges the variant that the marker dropped, and the fill's own object if it must not stay. */
static void purge_leftovers(struct gb_origin_fill *fill)
{
    if (fill->object.displaced != 0 && fill->object.edit.result == GOBLIN_OK) {
        unsigned char key[GOBLIN_KEY_MAX + GB_ORIGIN_SUFFIX_MAX];
        memcpy(key, fill->request.base.data, fill->request.base.len);
        size_t len = gb_origin_variant_key(key, fill->request.base.len, &fill->object.displaced);
        gb_origin_update_purge(fill, (struct goblin_slice){key, len}, 0);
    }
    if (gb_origin_is_invalidated(fill)) { /* by a purge or another fill, during the put */
        gb_origin_update_purge(fill, (struct goblin_slice){fill->object.key, fill->object.key_len},
                               fill->object.version);
    }
}

/* Starts the current step, if this response needs it. Returns true if a write is pending; its
 * callback then calls run_steps. */
static bool begin_step(struct gb_origin_fill *fill)
{
    bool revalidated = fill->head.cache.status == 304;
    switch (fill->object.step) {
    case GB_ORIGIN_WRITE_HEAD:
        if (fill->object.full_meta_len > GOBLIN_META_MAX || revalidated) {
            return put_head(fill);
        }
        return false;
    case GB_ORIGIN_WRITE_POINTER:
        if (revalidated && fill->object.change.result == GOBLIN_OK) {
            return point_to_head(fill);
        }
        return false;
    default:
        /* The marker of an S3 object is written with its grant. */
        if (fill->response.variant.len > 0 && !fill->origin->options.s3) {
            return edit_marker(fill);
        }
        return false;
    }
}

/* Runs the remaining steps until one is pending. After the last, publishes the outcome of a 304 and
 * lets the fill finish. */
static void run_steps(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->object.step >= GB_ORIGIN_WRITE_PUT);
    while (fill->object.step < GB_ORIGIN_WRITE_MARKER) {
        fill->object.step++;
        if (begin_step(fill)) {
            return;
        }
    }
    purge_leftovers(fill);
    fill->object.step = GB_ORIGIN_WRITE_NONE;
    if (fill->head.cache.status == 304) {
        gb_origin_leave_table(fill);
        fill->outcome = GB_ORIGIN_REVALIDATED;
        gb_origin_fill_publish(fill);
    }
    gb_origin_store_maybe_finish(fill);
}

void gb_origin_update(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_STORE);
    GB_DEV_ASSERT(fill->stream.state == GB_ORIGIN_STREAM_NONE &&
                  fill->object.step == GB_ORIGIN_WRITE_NONE);
    gb_origin_claim_update(fill);
    fill->object.step = GB_ORIGIN_WRITE_PUT;
    run_steps(fill);
}

/* ---- applying a 304 ------------------------------------------------------------------------- */

/* Selects the variant by the updated headers, and returns whether their Vary is unchanged. */
static bool varies_as_before(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    char before[GB_ORIGIN_VARY_MAX];
    int64_t len =
        gb_origin_head_join(fill->request.old.lines, GB_HTTP_TEXT("Vary"), before, sizeof(before));
    return gb_origin_fill_select_variant(fill, head) && len == (int64_t)fill->response.vary_len &&
           gb_http_text_same_name(
               (struct gb_http_text){before, fill->response.vary_len},
               (struct gb_http_text){fill->response.vary, fill->response.vary_len});
}

static bool is_strong(struct gb_http_text etag)
{
    return etag.len > 0 && etag.at[0] == '"';
}

/* Returns whether the 304 describes another version than the stored one. Some origins send 304 when
 * the date matches, even if the ETag does not. For a record a new date counts too, because the
 * record would then accept pages of that date in addition to its old ones. So it does for a
 * response that has no ETag and was never fresh: it may be another client's file, and newer than
 * this client's. */
static bool is_of_another_version(const struct gb_origin_fill *fill)
{
    const struct gb_origin_kept *old = &fill->request.old;
    const int64_t modified_s = fill->head.cache.modified_s;
    const bool date_counts = old->record.id != 0 || (old->etag.len == 0 && old->lifetime_s == 0);
    return (is_strong(old->etag) && is_strong(fill->head.etag) &&
            !gb_http_text_equal(old->etag, fill->head.etag)) ||
           (date_counts && old->modified_ms >= 0 && modified_s != GB_CACHE_CONTROL_ABSENT &&
            modified_s != old->modified_ms / 1000);
}

/* Merges the headers of the 304 into the stored ones (RFC 9111, 3.2), and builds the new metadata.
 * Returns false if the updated response may not be stored. */
static bool merge_headers(struct gb_origin_fill *fill)
{
    char lines[GB_ORIGIN_HEAD_MAX];
    int64_t len =
        gb_origin_head_update(fill->request.old.lines, fill->head.lines, lines, sizeof(lines));
    if (len >= 0) {
        len =
            gb_origin_redirects_restrict(fill, fill->request.old.cache.status, lines, (size_t)len);
    }
    if (len < 0 || is_of_another_version(fill)) {
        return false;
    }
    struct gb_origin_head head;
    gb_origin_fill_parse_head(fill, &head, fill->request.old.cache.status,
                              (struct gb_http_text){lines, (size_t)len});
    struct gb_cache_control request = fill->request.control;
    request.no_store = false; /* it concerns only this request's response, not the stored one */
    fill->object.key = malloc(fill->request.key.len + GB_ORIGIN_SUFFIX_MAX);
    if (fill->object.key == NULL) {
        return false;
    }
    memcpy(fill->object.key, fill->request.key.data, fill->request.key.len);
    fill->object.key_len = fill->request.key.len;
    fill->paging.record = fill->request.old.record;
    gb_origin_fill_predict_sharing(fill, &head);
    return gb_origin_head_may_keep(&head, &request) && varies_as_before(fill, &head) &&
           gb_origin_build_meta(fill, &head);
}

void gb_origin_apply_304(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(gb_origin_is_revalidated(fill) && fill->outcome == GB_ORIGIN_REQUESTING);
    if (merge_headers(fill)) {
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_revalidated, 1);
        fill->object.version = fill->request.old_version;
        gb_origin_update(fill);
        return;
    }
    gb_origin_leave_table(fill);
    gb_origin_drop_old(fill);
    fill->outcome = GB_ORIGIN_DISCARDED;
    gb_origin_fill_publish(fill);
    gb_origin_store_maybe_finish(fill);
}
