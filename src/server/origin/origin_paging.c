/*
 * Turns responses into records and page fills. See origin_paging.h and docs/adr/0036-pages.md.
 *
 * Problem: Fetching a whole object to serve a small range wastes the origin's bandwidth, and an
 * object above object_bytes cannot be stored whole. But parts that are fetched at different times
 * must not mix two versions.
 *
 * Method: The object's key holds a record with the headers, the size and an id. Each page is stored
 * under that id and its number. A response becomes a page fill (origin_page_fill.h) in two ways.
 * The response to a client's own request does if its object qualifies, and then makes the record.
 * The response to a request for pages does if it matches their record, and then renews it. In both
 * cases a second fill, without a transfer, stores the record, and the page fill is published
 * afterwards.
 *
 * Invariants: A response supplies pages only if it made or matches their record (origin_match.h).
 * The id is a digest of the representation and of the key's purge epoch, so concurrent fills agree
 * on it, and a purge makes the old pages unreachable.
 */
#include "server/origin/origin_paging.h"

#include <stdlib.h>

#include <goblin/peek.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_grant.h"
#include "server/origin/origin_internal.h"

bool gb_origin_paging_find(struct gb_loop *loop, const struct gb_origin_record *record,
                           uint64_t page, struct goblin_info *info)
{
    char key[GB_ORIGIN_PAGE_KEY_MAX];
    struct goblin_info unused;
    info = info != NULL ? info : &unused;
    return gb_backend_stat(loop, gb_origin_page_key(key, record, page), info) == GOBLIN_OK &&
           info->size == gb_min(record->page_bytes, record->size - page * record->page_bytes);
}

void gb_origin_paging_use(struct gb_loop *loop, const struct gb_origin_record *record,
                          uint64_t page)
{
    char key[GB_ORIGIN_PAGE_KEY_MAX];
    struct goblin_info info;
    int rc = gb_origin_paging_find(loop, record, page, &info) ? GOBLIN_OK : GOBLIN_MISS;
    /* The first read of an object may not count (docs/adr/0052-reinsertion.md). */
    for (unsigned reads = 0; rc == GOBLIN_OK && reads < 2; reads++) {
        rc = goblin_peek(loop->store, gb_origin_page_key(key, record, page), info.version, 0,
                         (struct iovec){}, GOBLIN_GET_AUXILIARY);
    }
}

void gb_origin_paging_init(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args)
{
    struct gb_origin_paging *paging = &fill->paging;
    paging->role = args->role;
    if (args->role == GB_ORIGIN_ROLE_PAGES) {
        paging->record = fill->request.old.record;
        paging->page_fill.body = args->pages.requested;
        paging->page_fill.damaged = args->pages.damaged;
        paging->wanted_end = args->pages.requested.end;
    }
}

/* ---- which responses are paged -------------------------------------------------------------- */

/* Returns whether the response's headers would allow storing it if it were a 200. */
static bool may_store_whole(const struct gb_origin_fill *fill)
{
    struct gb_origin_head whole = fill->head;
    whole.cache.status = 200;
    whole.partial = false;
    return gb_origin_head_may_keep(&whole, &fill->request.control);
}

/* Matches the fill's response against these bytes of a representation. */
static enum gb_origin_match_result match_span(const struct gb_origin_fill *fill,
                                              struct gb_origin_representation of,
                                              struct gb_origin_span span)
{
    const struct gb_origin_part part = {
        .of = of, .first = span.first, .end = span.end, .request = fill->request.lines};
    return gb_origin_match(&fill->origin->options, &part, &fill->head);
}

static bool is_match(enum gb_origin_match_result result)
{
    return result == GB_ORIGIN_MATCH_PART || result == GB_ORIGIN_MATCH_WHOLE;
}

static struct gb_origin_representation representation_of(const struct gb_origin_fill *fill)
{
    const struct gb_origin_variant *variant = &fill->response.variant;
    return gb_origin_match_head(&fill->head, (struct gb_http_text){variant->bytes, variant->len});
}

/* Returns the bytes of the object that the response holds. Empty if that is not known. */
static struct gb_origin_span find_body(const struct gb_origin_fill *fill)
{
    const struct gb_origin_head *head = &fill->head;
    struct gb_origin_span body = {0, head->length};
    if ((head->cache.status == 206 || head->partial) &&
        !gb_origin_head_read_range(head, &body.first, &body.end)) {
        return (struct gb_origin_span){0, 0};
    }
    return body;
}

static bool is_encoded(const struct gb_origin_fill *fill)
{
    return !fill->origin->options.s3 && gb_origin_match_encoding(fill->head.lines).len > 0;
}

/* Returns whether the response shows that the origin serves ranges of the object, and has all the
 * headers that a record needs. */
static bool shows_ranges(const struct gb_origin_fill *fill, struct gb_origin_span body)
{
    const struct gb_origin_head *head = &fill->head;
    const enum gb_origin_range range = fill->request.range;
    if (head->cache.status == 200 && !head->partial) {
        const struct gb_http_text units =
            gb_origin_head_find(head->lines, GB_HTTP_TEXT("Accept-Ranges"));
        return range != GB_ORIGIN_RANGE_PLAIN &&
               gb_http_text_same_name(units, GB_HTTP_TEXT("bytes"));
    }
    /* An origin may compress a range by itself, and only for a long one does the length show that.
     * After If-Range it may omit the headers that describe the object (RFC 9110, 15.3.7), and
     * Content-Type shows whether it has. */
    return (!is_encoded(fill) || body.end - body.first >= fill->origin->options.page_bytes) &&
           match_span(fill, representation_of(fill), body) == GB_ORIGIN_MATCH_PART &&
           (range == GB_ORIGIN_RANGE_PLAIN ||
            (range == GB_ORIGIN_RANGE_IF &&
             gb_origin_head_find(head->lines, GB_HTTP_TEXT("Content-Type")).at != NULL));
}

/* Returns whether the object qualifies for paging: it may be stored, has a strong ETag, and has a
 * known size of more than one page. */
static bool may_page(const struct gb_origin_fill *fill, struct gb_origin_representation object)
{
    const struct gb_origin_options *options = &fill->origin->options;
    const struct gb_origin_head *head = &fill->head;
    return (head->cache.status == 200 || head->cache.status == 206) && !head->bad &&
           !gb_origin_is_unstored(fill) && object.etag.len > 0 && object.etag.at[0] == '"' &&
           object.size > options->page_bytes && object.size <= options->paged_object_bytes &&
           fill->request.base.len + GB_ORIGIN_SUFFIX_MAX <= GOBLIN_KEY_MAX &&
           may_store_whole(fill) && (!head->varies || object.variant.len > 0);
}

/* Returns the id for a new record, or 0 if out of memory. Concurrent fills of one representation
 * get the same id, and so share its pages. A purge or a restart changes the id, even if the origin
 * keeps its ETag. */
static uint64_t choose_id(const struct gb_origin_fill *fill, struct gb_origin_representation object)
{
    const struct gb_origin_options *options = &fill->origin->options;
    const uint64_t numbers[] = {fill->request.epoch, object.size, options->page_bytes,
                                options->s3 ? 0 : (uint64_t)object.modified_s};
    const struct gb_http_text texts[] = {
        gb_http_text_of(fill->origin->name),
        {(const char *)numbers, sizeof(numbers)},
        {fill->request.base.data, fill->request.base.len},
        object.etag,
        object.variant,
        gb_origin_match_encoding(object.lines),
    };
    struct gb_origin_variant digest;
    return gb_origin_digest(texts, GB_ARRAY_LEN(texts), &digest) ? gb_load_le64(digest.bytes) : 0;
}

/* Returns the record for the response, with an id of 0 if the object cannot be paged. An unchanged
 * object keeps its old record, and so its pages. */
static struct gb_origin_record choose_record(const struct gb_origin_fill *fill,
                                             struct gb_origin_span body)
{
    const struct gb_origin_kept *old = &fill->request.old;
    const struct gb_origin_representation object = representation_of(fill);
    const uint64_t page_bytes = fill->origin->options.page_bytes;
    if (!may_page(fill, object) || !shows_ranges(fill, body)) {
        return (struct gb_origin_record){};
    }
    if (old->record.page_bytes == page_bytes && gb_http_text_equal(old->variant, object.variant) &&
        is_match(match_span(fill, gb_origin_match_kept(old, 0), body))) {
        return old->record;
    }
    return (struct gb_origin_record){choose_id(fill, object), object.size, page_bytes};
}

bool gb_origin_paging_outdates_record(const struct gb_origin_fill *fill)
{
    const struct gb_origin_head *head = &fill->head;
    const struct gb_origin_kept *old = &fill->request.old;
    const bool is_fresh = fill->request.old_use == GB_ORIGIN_OLD_FRESH;
    const int status = head->cache.status;
    if (status >= 300 && status != 304) {
        const enum gb_origin_match_result result = gb_origin_match_status(status);
        return result == GB_ORIGIN_MATCH_REFUSAL
                   ? !is_fresh
                   : result == GB_ORIGIN_MATCH_OTHER_VERSION && status != 412;
    }
    if (status == 304 || !gb_http_text_equal(head->etag, old->etag)) {
        return true;
    }
    /* The same version may have become private. */
    return !is_fresh && !may_store_whole(fill);
}

/* ---- records -------------------------------------------------------------------------------- */

/* Rewrites the response's headers as those of the whole object. */
static void describe_whole(struct gb_origin_fill *fill, struct gb_origin_record record)
{
    if (fill->head.cache.status == 206 || fill->head.partial) {
        gb_origin_fill_omit_lines(fill, gb_origin_head_is_checksum);
        gb_origin_fill_treat_as_whole(fill);
    }
    fill->head.length = record.size;
}

/* Creates a fill with a copy of the response headers of `from`, but without a transfer or
 * followers, and inserts it in the table. Returns NULL if out of memory. */
static struct gb_origin_fill *clone_fill(const struct gb_origin_fill *from)
{
    const struct gb_origin_fetch_args args = {
        .key = from->request.key,
        .base = from->request.base,
        .lines = from->request.lines,
        .control = from->request.control,
        .authorized = from->request.authorized,
        .with_cookie = from->request.with_cookie,
        .role = GB_ORIGIN_ROLE_RECORD,
    };
    struct gb_origin_fill *fill = NULL;
    if (gb_origin_fill_create(&fill, from->home, &args) < 0) {
        return NULL;
    }
    if (!gb_origin_fill_reserve_head(fill, from->response.len)) {
        gb_origin_fill_abort(fill, -ECANCELED);
        return NULL;
    }
    fill->response.len = from->response.len;
    memcpy(fill->response.bytes, from->response.bytes, from->response.len);
    fill->request.sent_s = from->request.sent_s;
    gb_origin_fill_parse_head(fill, &fill->head, from->head.cache.status,
                              (struct gb_http_text){fill->response.bytes, fill->response.len});
    gb_origin_enter_table(fill);
    return fill;
}

/* Stores the record through a second fill. If `from` is a page fill, it is not published before
 * that fill has finished, so that the next request of its client finds the record. */
static void store_record(struct gb_origin_fill *from, struct gb_origin_record record,
                         bool is_page_fill)
{
    struct gb_origin_fill *fill = clone_fill(from);
    if (fill == NULL) {
        return;
    }
    if (gb_origin_is_invalidated(from) ||
        (fill->head.varies && !gb_origin_fill_select_variant(fill, &fill->head))) {
        gb_origin_fill_abort(fill, -ECANCELED);
        return;
    }
    if (is_page_fill) {
        fill->paging.waiting_page_fill = from;
        from->updates++;
        gb_origin_ref(from);
    }
    describe_whole(fill, record);
    fill->paging.record = record;
    fill->head.length = 0;
    gb_origin_store_begin(fill);
    gb_origin_fill_publish_head(fill);
    /* Without a transfer, libcurl will not report an end. */
    gb_origin_fill_transfer_done(fill, CURLE_OK);
}

void gb_origin_paging_on_finish(struct gb_origin_fill *fill)
{
    struct gb_origin_fill *page_fill = fill->paging.waiting_page_fill;
    if (page_fill != NULL) {
        page_fill->object.version = fill->object.version;
        /* From now on requests find the record, and join the page fill by the pages that they
         * lack. */
        gb_origin_unshare(page_fill);
        gb_origin_update_done(page_fill, GOBLIN_OK);
    }
}

bool gb_origin_created_record(const struct gb_origin_follower *follower)
{
    return follower->fill->paging.record.id != 0;
}

/* ---- page fills ----------------------------------------------------------------------------- */

/* Makes the fill a page fill, and publishes it. With `writes_record` it stores or renews the
 * record. */
static enum gb_origin_paging_verdict begin_page_fill(struct gb_origin_fill *fill,
                                                     struct gb_origin_record record,
                                                     struct gb_origin_span body, bool writes_record)
{
    const bool is_stored = !gb_origin_is_unstored(fill) && may_store_whole(fill);
    gb_page_fill_begin(fill, record, body);
    if (is_stored && writes_record) {
        store_record(fill, record, true);
    } else if (writes_record) {
        gb_origin_drop_old(fill);
    }
    describe_whole(fill, record);
    /* Readers take their headers from this metadata, even if it is not stored. */
    (void)gb_origin_build_meta(fill, &fill->head);
    fill->storing = is_stored ? GB_ORIGIN_STORING_CHOSEN : GB_ORIGIN_STORING_FORBIDDEN;
    if (!is_stored) {
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_unstored, 1);
        gb_origin_unshare(fill);
    }
    (void)pthread_mutex_lock(&fill->lock);
    if (!is_stored) {
        gb_origin_exclude_others_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    fill->outcome = GB_ORIGIN_RESPONDED;
    gb_origin_fill_publish(fill);
    return GB_ORIGIN_PAGING_FILL;
}

/* Keeps later requests from getting the record's version. An S3 record stays, since a versionId may
 * still name it. */
static void retire_version(struct gb_origin_fill *fill)
{
    const struct gb_origin_grant_end end = {
        .key = fill->request.base, .done = gb_origin_update_done, .arg = fill};
    if (!fill->origin->options.s3) {
        if (fill->request.old_version != 0) {
            gb_origin_update_purge(fill, fill->request.key, fill->request.old_version);
        }
    } else if (gb_origin_grant_end(fill->loop, &end) == GB_PENDING) {
        fill->updates++;
        gb_origin_ref(fill);
    }
}

/* Handles the response to a request for pages. It must be those pages, or the whole of the same
 * version. A client gets the origin's word that it is busy, as it would without the cache. */
static enum gb_origin_paging_verdict on_pages_head(struct gb_origin_fill *fill)
{
    struct gb_origin_paging *paging = &fill->paging;
    const enum gb_origin_purpose purpose = fill->request.purpose;
    const int status = fill->head.cache.status;
    struct gb_origin_span body = paging->page_fill.body;
    paging->match = match_span(fill, gb_origin_match_kept(&fill->request.old, 0), body);
    if (paging->match == GB_ORIGIN_MATCH_WHOLE) {
        /* All earlier bytes would arrive first, which an optional request does not justify. */
        if (purpose >= GB_ORIGIN_FOR_SPEED && body.first > 0) {
            return GB_ORIGIN_PAGING_ABORT;
        }
        body = (struct gb_origin_span){0, paging->record.size};
    }
    if (is_match(paging->match)) {
        /* A record with a shorter Vary would give this variant's pages to other clients. */
        const bool renews =
            purpose == GB_ORIGIN_FOR_CLIENT && !fill->origin->options.s3 &&
            gb_http_text_equal(fill->request.old.variant, representation_of(fill).variant);
        return begin_page_fill(fill, paging->record, body, renews);
    }
    if (purpose == GB_ORIGIN_FOR_CLIENT && (status == 429 || status == 503)) {
        fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
        return GB_ORIGIN_PAGING_PLAIN;
    }
    /* A client's own request follows, and decides. An optional request may get 404 or 410 only
     * because its link is spent. */
    const bool is_conclusive = fill->origin->options.s3 || purpose == GB_ORIGIN_FOR_REPAIR ||
                               (purpose != GB_ORIGIN_FOR_CLIENT && status < 300 &&
                                !gb_http_text_equal(fill->head.etag, fill->request.old.etag));
    if (paging->match == GB_ORIGIN_MATCH_OTHER_VERSION && is_conclusive) {
        retire_version(fill);
    }
    return GB_ORIGIN_PAGING_ABORT;
}

enum gb_origin_paging_verdict gb_origin_paging_on_head(struct gb_origin_fill *fill)
{
    const struct gb_origin_head *head = &fill->head;
    if (fill->paging.role == GB_ORIGIN_ROLE_PAGES) {
        return on_pages_head(fill);
    }
    /* An error or a refusal that may be stored must not replace a record that it does not
     * outdate. */
    if (fill->request.old.record.id != 0 && head->cache.status >= 300 &&
        head->cache.status != 304 && !gb_origin_paging_outdates_record(fill)) {
        fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
    }
    const bool fits_whole = head->cache.status == 200 && !head->partial &&
                            head->length <= fill->origin->options.object_bytes;
    if (fill->paging.role != GB_ORIGIN_ROLE_GET || fits_whole) {
        return GB_ORIGIN_PAGING_PLAIN;
    }
    const struct gb_origin_span body = find_body(fill);
    const struct gb_origin_record record = choose_record(fill, body);
    if (record.id == 0) {
        return GB_ORIGIN_PAGING_PLAIN;
    }
    if (!is_encoded(fill) || head->cache.status == 206) {
        return begin_page_fill(fill, record, body, true);
    }
    /* An origin that compresses on the fly sends ranges that are not part of this body. So the
     * pages of an encoded record come only from responses to ranges. */
    store_record(fill, record, false);
    fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
    fill->paging.record = record;
    return GB_ORIGIN_PAGING_PLAIN;
}
