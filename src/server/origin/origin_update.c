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
    return (struct gb_http_text){fill->variant.len > 0 ? fill->variant.bytes : NULL,
                                 fill->variant.len};
}

bool gb_origin_describe(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    struct gb_http_meta_writer writer;
    size_t size = head->lines.len + (GB_ORIGIN_KEPT_MAX - GB_ORIGIN_HEAD_MAX);
    fill->kept = malloc(size);
    if (fill->kept == NULL) {
        return false;
    }
    gb_http_meta_begin(&writer, fill->kept, size);
    const uint64_t source = fill->origin->source.number;
    bool fits = gb_origin_kept_write(head, variant_of(fill), true, &writer) &&
                gb_origin_kept_write_source(source, &writer) &&
                gb_origin_kept_write_pages(&fill->paging.record, &writer);
    fill->kept_len = writer.len;
    fill->expires_ms = (gb_origin_head_birth_s(head) + gb_origin_head_kept_s(head)) * 1000;
    gb_http_meta_begin(&writer, fill->meta, sizeof(fill->meta));
    fill->apart = fill->kept_len > sizeof(fill->meta);
    fits = fits && gb_origin_kept_write(head, variant_of(fill), !fill->apart, &writer) &&
           gb_origin_kept_write_source(source, &writer) &&
           gb_origin_kept_write_pages(&fill->paging.record, &writer);
    fill->meta_len = writer.len;
    return fits && fill->expires_ms > fill->loop->wall_ms;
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
    if (fill->paging.role == GB_ORIGIN_ROLE_HEAD && fill->status >= 400 &&
        fill->old.record.id != 0) {
        return; /* the origin may only refuse the method */
    }
    /* A failed range or condition says nothing about it, and a rival fill will replace it. */
    if (fill->old.is_object && fill->status < 500 && fill->status != 416 && fill->status != 412 &&
        fill->claim != GB_ORIGIN_CLAIM_YIELDED) {
        gb_origin_update_purge(fill, (struct goblin_slice){fill->key, fill->key_len},
                               fill->old_version);
    }
}

static size_t site_len(const struct gb_origin_fill *fill)
{
    return gb_origin_site_len((struct gb_http_text){(const char *)fill->base, fill->base_len});
}

/* Purges the first `front` bytes of the fill's key with `rest` behind them, under both schemes. */
static void purge_target(struct gb_origin_fill *fill, size_t front, struct gb_http_text rest)
{
    char key[GOBLIN_KEY_MAX + 1];
    size_t len = front + rest.len;
    if (len > GOBLIN_KEY_MAX) {
        return;
    }
    memcpy(key, fill->base, front);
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
                       (const char *)fill->base, gb_origin_url_path(base).at);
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
        const unsigned char *query = memchr(fill->base, '?', fill->base_len);
        size_t front = query != NULL ? (size_t)(query - fill->base) : fill->base_len;
        while (front > site + 1 && named.at[0] != '?' && fill->base[front - 1] != '/') {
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
    if (!fill->unsafe || !fill->attempt.sent || (fill->head_over && fill->status >= 400)) {
        return;
    }
    fill->unsafe = false;
    purge_target(fill, fill->base_len, GB_HTTP_TEXT(""));
    if (fill->head_over) {
        purge_named(fill, "Location");
        purge_named(fill, "Content-Location");
    }
}

/* ---- markers ------------------------------------------------------------------------------- */

static enum gb_edit_answer list_variant(struct gb_edit *edit, const struct goblin_info *info,
                                        struct goblin_slice meta, struct goblin_slice value)
{
    struct gb_origin_fill *fill = edit->arg;
    const struct gb_http_text vary = {fill->vary, fill->vary_len};
    struct gb_origin_kept old;
    (void)value;
    gb_origin_kept_read(&old, meta.data, info != NULL ? meta.len : 0, 0);
    bool put_meanwhile = info != NULL && !old.is_object && !old.is_vary;
    bool same = info != NULL && old.is_vary && !old.is_old && gb_http_text_equal(old.vary, vary);
    bool listed = same && gb_origin_kept_lists(&old, fill->variant.bytes);
    fill->displaces = false;
    if ((put_meanwhile && !fill->origin->options.proxy) || atomic_load(&fill->doomed) ||
        (listed && info->expires_ms >= fill->expires_ms)) {
        return GB_EDIT_LEAVE;
    }
    char ids[(GB_ORIGIN_KEPT_VARIANTS + 1) * GB_ORIGIN_KEPT_ID_BYTES];
    struct gb_http_text list = {ids, same ? old.variants.len : 0};
    if (list.len > 0) {
        memcpy(ids, old.variants.at, list.len);
    }
    memcpy(ids + list.len, fill->variant.bytes, GB_ORIGIN_KEPT_ID_BYTES);
    list.len += listed ? 0 : GB_ORIGIN_KEPT_ID_BYTES;
    if (list.len == sizeof(ids)) {
        fill->displaces = true;
        memcpy(fill->displaced, ids, GB_ORIGIN_KEPT_ID_BYTES);
        list = (struct gb_http_text){ids + GB_ORIGIN_KEPT_ID_BYTES,
                                     list.len - GB_ORIGIN_KEPT_ID_BYTES};
    }
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, fill->meta, sizeof(fill->meta));
    (void)gb_origin_kept_write_marker(vary, list, &writer); /* see GB_ORIGIN_VARY_MAX */
    int64_t expires_ms = fill->expires_ms + MARKER_GRACE_MS;
    edit->options = (struct goblin_put_options){
        .meta = {fill->meta, writer.len},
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
    fill->change.done = changed;
    fill->change.arg = fill;
    return gb_backend_change(fill->loop, &fill->change) == GB_PENDING;
}

static bool put_head(struct gb_origin_fill *fill)
{
    gb_store_le64(fill->tie, fill->version);
    fill->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {fill->put_key, gb_origin_head_key(fill->put_key, fill->put_key_len)},
        .value = {fill->kept, fill->kept_len},
        .options = {.meta = {fill->tie, sizeof(fill->tie)}, .expires_ms = fill->expires_ms},
    };
    return change(fill);
}

static bool point_to_head(struct gb_origin_fill *fill)
{
    fill->change = (struct gb_change){
        .kind = GB_CHANGE_AMEND,
        .key = {fill->put_key, fill->put_key_len},
        .amendment = {.what = GOBLIN_AMEND_EXPIRES | GOBLIN_AMEND_FLAGS,
                      .expires_ms = fill->expires_ms,
                      .flags = GB_ORIGIN_HEAD_APART,
                      .condition = GOBLIN_IF_VERSION,
                      .if_version = fill->version},
    };
    return change(fill);
}

static bool edit_marker(struct gb_origin_fill *fill)
{
    fill->edit = (struct gb_edit){.key = {fill->base, fill->base_len},
                                  .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                  .decide = list_variant,
                                  .done = edited,
                                  .arg = fill};
    return gb_backend_edit(fill->loop, &fill->edit) == GB_PENDING;
}

static void tidy_up(struct gb_origin_fill *fill)
{
    if (fill->displaces && fill->edit.result == GOBLIN_OK) {
        unsigned char key[GOBLIN_KEY_MAX + GB_ORIGIN_KEY_MORE];
        memcpy(key, fill->base, fill->base_len);
        size_t len = gb_origin_variant_key(key, fill->base_len, fill->displaced);
        gb_origin_update_purge(fill, (struct goblin_slice){key, len}, 0);
    }
    if (atomic_load(&fill->doomed)) { /* by a purge or a rival, during the put */
        gb_origin_update_purge(fill, (struct goblin_slice){fill->put_key, fill->put_key_len},
                               fill->version);
    }
}

enum { STEP_HEAD, STEP_POINTER, STEP_MARKER, STEPS };

/* True: it is under way, and calls step when it is done. */
static bool begin_step(struct gb_origin_fill *fill, unsigned number)
{
    bool renews = fill->status == 304;
    switch (number) {
    case STEP_HEAD:
        return (fill->apart || renews) && put_head(fill);
    case STEP_POINTER:
        return renews && fill->change.result == GOBLIN_OK && point_to_head(fill);
    default:
        return fill->variant.len > 0 && edit_marker(fill);
    }
}

static void step(struct gb_origin_fill *fill)
{
    while (fill->update_step < STEPS) {
        if (begin_step(fill, fill->update_step++)) {
            return;
        }
    }
    tidy_up(fill);
    fill->change_busy = false;
    if (fill->status == 304) {
        gb_origin_leave_table(fill);
        fill->outcome = GB_ORIGIN_SAME;
        gb_origin_fill_tell(fill);
    }
    gb_origin_store_maybe_finish(fill);
}

void gb_origin_update(struct gb_origin_fill *fill)
{
    gb_origin_claim_update(fill);
    fill->change_busy = true;
    step(fill);
}

/* ---- a 304 --------------------------------------------------------------------------------- */

static bool varies_as_before(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    char before[GB_ORIGIN_VARY_MAX];
    int64_t len = gb_origin_fill_vary(fill, fill->old.lines, before);
    return gb_origin_fill_select(fill, head) && len == (int64_t)fill->vary_len &&
           gb_http_text_same_name((struct gb_http_text){before, fill->vary_len},
                                  (struct gb_http_text){fill->vary, fill->vary_len});
}

static bool is_strong(struct gb_http_text etag)
{
    return etag.len > 0 && etag.at[0] == '"';
}

/* MinIO sends 304 when the date matches, even if the ETag does not. In S3 an object keeps its ETag
 * when only its metadata is replaced. */
static bool is_of_another_version(const struct gb_origin_fill *fill)
{
    int64_t modified_s = fill->head.cache.modified_s;
    return (is_strong(fill->old.etag) && is_strong(fill->head.etag) &&
            !gb_http_text_equal(fill->old.etag, fill->head.etag)) ||
           (fill->origin->options.s3 && modified_s != GB_CACHE_CONTROL_ABSENT &&
            modified_s * 1000 != fill->old.modified_ms);
}

/* False: as the 304 has updated it, the answer may not be stored. */
static bool merge(struct gb_origin_fill *fill)
{
    char lines[GB_ORIGIN_HEAD_MAX];
    int64_t len = gb_origin_head_update(fill->old.lines, fill->head.lines, lines, sizeof(lines));
    if (len < 0 || is_of_another_version(fill)) {
        return false;
    }
    struct gb_origin_head head;
    gb_origin_fill_read(fill, &head, fill->old.cache.status,
                        (struct gb_http_text){lines, (size_t)len});
    struct gb_cache_control request = fill->control;
    request.no_store = false; /* that is about this request's answer, not about what is there */
    fill->put_key = malloc(fill->key_len + GB_ORIGIN_KEY_MORE);
    if (fill->put_key == NULL) {
        return false;
    }
    memcpy(fill->put_key, fill->key, fill->key_len);
    fill->put_key_len = fill->key_len;
    fill->paging.record = fill->old.record;
    gb_origin_fill_note_use(fill, &head);
    return gb_origin_head_may_keep(&head, &request) && varies_as_before(fill, &head) &&
           gb_origin_describe(fill, &head);
}

void gb_origin_renew(struct gb_origin_fill *fill)
{
    if (merge(fill)) {
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_revalidated, 1);
        fill->version = fill->old_version;
        gb_origin_update(fill);
        return;
    }
    gb_origin_leave_table(fill);
    gb_origin_drop_old(fill);
    fill->outcome = GB_ORIGIN_GONE;
    gb_origin_fill_tell(fill);
    gb_origin_store_maybe_finish(fill);
}
