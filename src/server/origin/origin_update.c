/* What a fill changes in the store besides putting its answer: heads that lie apart, markers, and
 * what the answer makes invalid. origin_keys.h draws the keys. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/cache/origin_site.h"
#include "proto/cache/origin_url.h"
#include "server/origin/origin_internal.h"

/* A marker outlives its variants by so much, so that revalidating them need not rewrite it. */
#define MARKER_GRACE_MS (INT64_C(4000) * GB_ORIGIN_HEAD_KEEP_S)

static struct gb_http_text variant_of(const struct gb_origin_fill *fill)
{
    return (struct gb_http_text){fill->response.variant.len > 0 ? fill->response.variant.bytes
                                                                : NULL,
                                 fill->response.variant.len};
}

bool gb_origin_describe(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    struct gb_http_meta_writer writer;
    size_t size = head->lines.len + (GB_ORIGIN_KEPT_MAX - GB_ORIGIN_HEAD_MAX);
    fill->object.kept = malloc(size);
    if (fill->object.kept == NULL) {
        return false;
    }
    gb_http_meta_begin(&writer, fill->object.kept, size);
    const uint64_t source = fill->origin->source.number;
    bool fits = gb_origin_kept_write(head, variant_of(fill), true, &writer) &&
                gb_origin_kept_write_source(source, &writer) &&
                gb_origin_kept_write_pages(&fill->paging.record, &writer);
    fill->object.kept_len = writer.len;
    fill->object.expires_ms = (gb_origin_head_birth_s(head) + gb_origin_head_kept_s(head)) * 1000;
    gb_http_meta_begin(&writer, fill->object.meta, sizeof(fill->object.meta));
    fits = fits &&
           gb_origin_kept_write(head, variant_of(fill), fill->object.kept_len <= GOBLIN_META_MAX,
                                &writer) &&
           gb_origin_kept_write_source(source, &writer) &&
           gb_origin_kept_write_pages(&fill->paging.record, &writer);
    fill->object.meta_len = writer.len;
    return fits && fill->object.expires_ms > fill->loop->wall_ms;
}

/* ---- purging ------------------------------------------------------------------------------- */

void gb_origin_update_purged(void *arg, int result)
{
    struct gb_origin_fill *fill = arg;
    (void)result;
    if (--fill->purges == 0) {
        gb_origin_fill_tell(fill);
    }
    gb_origin_unref(fill, fill->loop);
}

void gb_origin_update_purge(struct gb_origin_fill *fill, struct goblin_slice key, uint64_t version)
{
    const struct gb_origin_purge request = {
        .key = key, .version = version, .done = gb_origin_update_purged, .arg = fill};
    if (key.len <= GOBLIN_KEY_MAX &&
        gb_origin_purge(fill->origin, fill->loop, &request) == GB_PENDING) {
        fill->purges++;
        gb_origin_ref(fill);
    }
}

void gb_origin_drop_old(struct gb_origin_fill *fill)
{
    /* A page's `old` is its record, and only another version discards that. */
    if (fill->paging.role == GB_ORIGIN_ROLE_PAGE ||
        (fill->request.old.record.id != 0 && fill->head.cache.status >= 300 &&
         fill->head.cache.status != 304 &&
         gb_origin_match_status(fill->head.cache.status) != GB_ORIGIN_ANSWER_OTHER_VERSION)) {
        return;
    }
    /* A failed range or condition says nothing about it, and a rival fill will replace it. */
    if (fill->request.old.is_object && fill->head.cache.status < 500 &&
        fill->head.cache.status != 416 && fill->head.cache.status != 412 &&
        fill->entry.claim != GB_ORIGIN_CLAIM_YIELDED) {
        gb_origin_update_purge(fill, fill->request.key, fill->request.old_version);
    }
}

static size_t site_len(const struct gb_origin_fill *fill)
{
    return gb_origin_site_len(
        (struct gb_http_text){fill->request.base.data, fill->request.base.len});
}

/* Purges the first `front` bytes of the fill's key with `rest` behind them, under both schemes. */
static void purge_target(struct gb_origin_fill *fill, size_t front, struct gb_http_text rest)
{
    char key[GOBLIN_KEY_MAX + 1];
    size_t len = front + rest.len;
    if (len > GOBLIN_KEY_MAX) {
        return;
    }
    memcpy(key, fill->request.base.data, front);
    memcpy(key + front, rest.at, rest.len);
    if (rest.len > 0) {
        len =
            site_len(fill) + gb_origin_url_remove_dots(key + site_len(fill), len - site_len(fill));
    }
    gb_origin_update_purge(fill, (struct goblin_slice){key, len}, 0);
    if (site_len(fill) > 0) {
        gb_origin_update_purge(fill, (struct goblin_slice){key, gb_origin_site_switch(key, len)},
                               0);
    }
}

/* As gb_origin_url_below, for the origin's own name or the one that the client used. */
static struct gb_http_text below(const struct gb_origin_fill *fill, struct gb_http_text url)
{
    const struct gb_http_text base = gb_origin_base(fill->origin);
    struct gb_http_text rest = gb_origin_url_below(base, url);
    char public[GOBLIN_KEY_MAX];
    int len = snprintf(public, sizeof(public), "%.*s%s", (int)site_len(fill),
                       (const char *)fill->request.base.data, gb_origin_url_path(base).at);
    if (rest.at == NULL && site_len(fill) > 0 && (size_t)len < sizeof(public) - 1) {
        rest = gb_origin_url_below((struct gb_http_text){public, (size_t)len}, url);
        size_t other = gb_origin_site_switch(public, (size_t)len);
        rest =
            rest.at != NULL ? rest : gb_origin_url_below((struct gb_http_text){public, other}, url);
    }
    return rest;
}

/* The key of a proxy's object is its target, after its site if it has one. A reference that is
 * neither absolute nor begins with a slash is taken to name a neighbour. */
static void purge_named(struct gb_origin_fill *fill, const char *name)
{
    struct gb_http_text named = gb_origin_head_find(fill->head.lines, gb_http_text_of(name));
    const char *fragment = named.len == 0 ? NULL : memchr(named.at, '#', named.len);
    named.len = fragment != NULL ? (size_t)(fragment - named.at) : named.len;
    if (named.len == 0) {
        return;
    }
    const size_t site = site_len(fill);
    const struct gb_http_text rest = below(fill, named);
    if (rest.at != NULL) {
        purge_target(fill, site + (rest.len == 0 || rest.at[0] != '/'), rest);
    } else if (named.at[0] != '/' && memchr(named.at, ':', named.len) == NULL) {
        const char *base = fill->request.base.data;
        const char *query = memchr(base, '?', fill->request.base.len);
        size_t front = query != NULL ? (size_t)(query - base) : fill->request.base.len;
        while (front > site + 1 && named.at[0] != '?' && base[front - 1] != '/') {
            front--;
        }
        purge_target(fill, front, named);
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
        purge_named(fill, "Location");
        purge_named(fill, "Content-Location");
    }
}

/* ---- markers ------------------------------------------------------------------------------- */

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
    if ((put_meanwhile && !fill->origin->options.proxy) || gb_origin_is_doomed(fill) ||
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
    (void)gb_origin_kept_write_marker(vary, list, &writer); /* see GB_ORIGIN_VARY_MAX */
    int64_t expires_ms = fill->object.expires_ms + MARKER_GRACE_MS;
    edit->options = (struct goblin_put_options){
        .meta = {fill->object.meta, writer.len},
        .expires_ms = same && info->expires_ms > expires_ms ? info->expires_ms : expires_ms};
    edit->value = GOBLIN_LITERAL("");
    return GB_EDIT_STORE;
}

/* ---- the steps after a put or a 304 -------------------------------------------------------- */

static void step(struct gb_origin_fill *fill);

static void changed(struct gb_change *change)
{
    step(change->arg);
}

static void edited(struct gb_edit *edit)
{
    step(edit->arg);
}

static bool change(struct gb_origin_fill *fill)
{
    fill->object.change.done = changed;
    fill->object.change.arg = fill;
    return gb_backend_change(fill->loop, &fill->object.change) == GB_PENDING;
}

static bool put_head(struct gb_origin_fill *fill)
{
    gb_store_le64(fill->object.tie, fill->object.version);
    fill->object.change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {fill->object.key, gb_origin_head_key(fill->object.key, fill->object.key_len)},
        .value = {fill->object.kept, fill->object.kept_len},
        .options = {.meta = {fill->object.tie, sizeof(fill->object.tie)},
                    .expires_ms = fill->object.expires_ms},
    };
    return change(fill);
}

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
    return change(fill);
}

static bool edit_marker(struct gb_origin_fill *fill)
{
    fill->object.edit = (struct gb_edit){.key = fill->request.base,
                                         .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                         .decide = list_variant,
                                         .done = edited,
                                         .arg = fill};
    return gb_backend_edit(fill->loop, &fill->object.edit) == GB_PENDING;
}

static void tidy_up(struct gb_origin_fill *fill)
{
    if (fill->object.displaced != 0 && fill->object.edit.result == GOBLIN_OK) {
        unsigned char key[GOBLIN_KEY_MAX + GB_ORIGIN_KEY_MORE];
        memcpy(key, fill->request.base.data, fill->request.base.len);
        size_t len = gb_origin_variant_key(key, fill->request.base.len, &fill->object.displaced);
        gb_origin_update_purge(fill, (struct goblin_slice){key, len}, 0);
    }
    if (gb_origin_is_doomed(fill)) { /* by a purge or a rival, during the put */
        gb_origin_update_purge(fill, (struct goblin_slice){fill->object.key, fill->object.key_len},
                               fill->object.version);
    }
}

/* True: it is under way, and calls step when it is done. */
static bool begin_step(struct gb_origin_fill *fill)
{
    bool renews = fill->head.cache.status == 304;
    switch (fill->object.step) {
    case GB_ORIGIN_WRITE_HEAD:
        return (fill->object.kept_len > GOBLIN_META_MAX || renews) && put_head(fill);
    case GB_ORIGIN_WRITE_POINTER:
        return renews && fill->object.change.result == GOBLIN_OK && point_to_head(fill);
    default:
        /* The marker of an S3 object is written with its grant. */
        return fill->response.variant.len > 0 && !fill->origin->options.s3 && edit_marker(fill);
    }
}

static void step(struct gb_origin_fill *fill)
{
    while (fill->object.step < GB_ORIGIN_WRITE_MARKER) {
        fill->object.step++;
        if (begin_step(fill)) {
            return;
        }
    }
    tidy_up(fill);
    fill->object.step = GB_ORIGIN_WRITE_NONE;
    if (fill->head.cache.status == 304) {
        gb_origin_leave_table(fill);
        fill->outcome = GB_ORIGIN_SAME;
        gb_origin_fill_tell(fill);
    }
    gb_origin_store_maybe_finish(fill);
}

void gb_origin_update(struct gb_origin_fill *fill)
{
    gb_origin_claim_update(fill);
    fill->object.step = GB_ORIGIN_WRITE_PUT;
    step(fill);
}

/* ---- a 304 --------------------------------------------------------------------------------- */

static bool varies_as_before(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    char before[GB_ORIGIN_VARY_MAX];
    int64_t len =
        gb_origin_head_join(fill->request.old.lines, GB_HTTP_TEXT("Vary"), before, sizeof(before));
    return gb_origin_fill_select(fill, head) && len == (int64_t)fill->response.vary_len &&
           gb_http_text_same_name(
               (struct gb_http_text){before, fill->response.vary_len},
               (struct gb_http_text){fill->response.vary, fill->response.vary_len});
}

static bool is_strong(struct gb_http_text etag)
{
    return etag.len > 0 && etag.at[0] == '"';
}

/* Some origins send 304 when the date matches, even if the ETag does not. A record with a new date
 * would accept pages of that date in addition to its old ones. */
static bool is_of_another_version(const struct gb_origin_fill *fill)
{
    const struct gb_origin_kept *old = &fill->request.old;
    const int64_t modified_s = fill->head.cache.modified_s;
    return (is_strong(old->etag) && is_strong(fill->head.etag) &&
            !gb_http_text_equal(old->etag, fill->head.etag)) ||
           (old->record.id != 0 && old->modified_ms >= 0 && modified_s != GB_CACHE_CONTROL_ABSENT &&
            modified_s != old->modified_ms / 1000);
}

/* False: as the 304 has updated it, the answer may not be stored. */
static bool merge(struct gb_origin_fill *fill)
{
    char lines[GB_ORIGIN_HEAD_MAX];
    int64_t len =
        gb_origin_head_update(fill->request.old.lines, fill->head.lines, lines, sizeof(lines));
    if (len < 0 || is_of_another_version(fill)) {
        return false;
    }
    struct gb_origin_head head;
    gb_origin_fill_read(fill, &head, fill->request.old.cache.status,
                        (struct gb_http_text){lines, (size_t)len});
    struct gb_cache_control request = fill->request.control;
    request.no_store = false; /* that is about this request's answer, not about what is there */
    fill->object.key = malloc(fill->request.key.len + GB_ORIGIN_KEY_MORE);
    if (fill->object.key == NULL) {
        return false;
    }
    memcpy(fill->object.key, fill->request.key.data, fill->request.key.len);
    fill->object.key_len = fill->request.key.len;
    fill->paging.record = fill->request.old.record;
    gb_origin_fill_note_use(fill, &head);
    return gb_origin_head_may_keep(&head, &request) && varies_as_before(fill, &head) &&
           gb_origin_describe(fill, &head);
}

void gb_origin_renew(struct gb_origin_fill *fill)
{
    if (merge(fill)) {
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_revalidated, 1);
        fill->object.version = fill->request.old_version;
        gb_origin_update(fill);
        return;
    }
    gb_origin_leave_table(fill);
    gb_origin_drop_old(fill);
    fill->outcome = GB_ORIGIN_GONE;
    gb_origin_fill_tell(fill);
    gb_origin_store_maybe_finish(fill);
}
