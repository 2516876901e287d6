/*
 * Turns responses into records and pages. See origin_paging.h and docs/adr/0036-pages.md.
 *
 * Problem: Fetching a whole object to serve a small range wastes the origin's bandwidth, and an
 * object above object_bytes cannot be stored whole. But parts that are fetched at different times
 * must not mix two versions.
 *
 * Method: The object's key holds a record with the headers, the size and an id. Each page is stored
 * under that id and its number, by a fill of its own. A response that begins a paged object is
 * split into two fills. The original fill stores the record and keeps the followers, which then
 * read pages. A new fill takes over the transfer and stores the page.
 *
 * Invariants: A response supplies a page only if it matches the record (origin_match.h). The id is
 * a digest of the representation and of the key's purge epoch, so concurrent fills agree on it, and
 * a purge makes the old pages unreachable.
 */
#include "server/origin/origin_paging.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"

/* How long read-ahead pauses after the store did not take a page. */
#define STORE_PAUSE_MS 5000
#define WINDOW_MARGIN  8u /* whole-page windows leave 1/8 of the budget to other fills */
#define UNPAGED_MS     600000
#define MISMATCHES_MAX 3u

/* ---- suspending paging and read-ahead ------------------------------------------------------- */

/* Adds `more`, which may be 0, to the key's count of mismatches, and returns the count. The record
 * with store version `version` is counted only once in a row; version 0 always counts. The count
 * expires UNPAGED_MS after its last increase. */
static unsigned add_mismatches(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms,
                               unsigned more, uint64_t version)
{
    uint64_t hash = gb_origin_hash(base);
    struct gb_origin_mismatches *entry = &origin->unpaged[hash % GB_ORIGIN_BUCKETS];
    (void)pthread_mutex_lock(&origin->lock);
    unsigned count = entry->hash == hash && now_ms < entry->until_ms ? entry->count : 0;
    if (more > 0 && (count == 0 || version == 0 || version != entry->last_version)) {
        count += more;
        *entry = (struct gb_origin_mismatches){hash, now_ms + UNPAGED_MS, count, version};
    }
    (void)pthread_mutex_unlock(&origin->lock);
    return count;
}

bool gb_origin_is_unpaged(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms)
{
    return add_mismatches(origin, base, now_ms, 0, 0) >= MISMATCHES_MAX;
}

void gb_origin_stop_paging(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms)
{
    (void)add_mismatches(origin, base, now_ms, MISMATCHES_MAX, 0);
}

void gb_origin_count_mismatch(struct gb_origin *origin, struct goblin_slice base, uint64_t version,
                              int64_t now_ms)
{
    (void)add_mismatches(origin, base, now_ms, 1, version);
}

void gb_origin_paging_note_unstored(struct gb_origin_fill *fill)
{
    if (fill->paging.role == GB_ORIGIN_ROLE_PAGE) {
        atomic_store(&fill->origin->ahead_from_ms, fill->loop->now_ms + STORE_PAUSE_MS);
        gb_origin_paging_release(fill);
    }
}

bool gb_origin_is_congested(const struct gb_origin *origin, const struct gb_loop *loop)
{
    const struct gb_origin_loop *home = origin->loops[loop->number];
    return home != NULL && !gb_origin_queue_is_empty(&home->queue);
}

/* ---- pages --------------------------------------------------------------------------------- */

/* Returns the length of the fill's page. The last page of an object may be short. */
static uint64_t page_len(const struct gb_origin_paging *paging)
{
    const struct gb_origin_record *record = &paging->record;
    return gb_min(record->page_bytes, record->size - paging->page * record->page_bytes);
}

static bool can_spare(const struct gb_origin_fill *fill, uint64_t bytes)
{
    const struct gb_limits *limits = fill->loop->limits;
    const struct gb_origin_windows *kept = &fill->home->windows;
    return gb_limits_spare(limits, GB_LIMITS_FOR_COPY) + (uint64_t)kept->count * kept->size >=
           bytes + gb_limits_budget(limits) / WINDOW_MARGIN;
}

/* Allocates a window for the whole page, so that one put can store it. Returns false if memory is
 * short. */
static bool reserve_window(struct gb_origin_fill *fill)
{
    size_t bytes = page_len(&fill->paging);
    fill->window.bytes = gb_origin_windows_take(&fill->home->windows, bytes);
    if (fill->window.bytes != NULL) {
        fill->window.size = bytes;
        return true;
    }
    return can_spare(fill, bytes) &&
           gb_limits_take_spare(fill->loop->limits, bytes, GB_LIMITS_FOR_COPY) &&
           gb_origin_fill_allocate_window(fill, bytes);
}

int gb_origin_paging_init(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args)
{
    struct gb_origin_paging *paging = &fill->paging;
    bool is_page = args->role == GB_ORIGIN_ROLE_PAGE;
    bool is_ahead = args->page.need == GB_ORIGIN_NEED_LATER;
    *paging = (struct gb_origin_paging){
        .role = args->role, .page = args->page.number, .need = args->page.need};
    if (is_page) {
        paging->record = fill->request.old.record;
    }
    /* Only pages and probes are queued. A fill without a path sends no request (see clone_fill). */
    if ((!is_page && args->role != GB_ORIGIN_ROLE_PROBE) || args->path == NULL) {
        return GOBLIN_OK;
    }
    fill->transfer.orphan.background = is_ahead;
    if (is_ahead && (fill->loop->now_ms < atomic_load(&fill->origin->ahead_from_ms) ||
                     !can_spare(fill, page_len(paging) + GB_ORIGIN_QUEUE_FETCH_BYTES))) {
        return -EAGAIN;
    }
    if (!gb_origin_queue_enter(&fill->home->queue, is_ahead ? NULL : args->page.ticket)) {
        return -EAGAIN;
    }
    paging->slot = GB_ORIGIN_SLOT_HELD;
    /* If this fails, begin_page tries again when the headers arrive. */
    if (is_page && !args->unstored) {
        (void)reserve_window(fill);
    }
    return GOBLIN_OK;
}

void gb_origin_paging_release(struct gb_origin_fill *fill)
{
    if (fill->paging.slot == GB_ORIGIN_SLOT_HELD) {
        fill->paging.slot = GB_ORIGIN_SLOT_NONE;
        gb_origin_queue_release(&fill->home->queue);
    }
}

/* Matches the fill's response against the `len` bytes of a representation from `first` on, or fewer
 * at its end. */
static enum gb_origin_match_result match_range(const struct gb_origin_fill *fill,
                                               struct gb_origin_representation of, uint64_t first,
                                               uint64_t len)
{
    const struct gb_origin_part part = {of, first, gb_min(first + len, of.size),
                                        fill->request.lines};
    return gb_origin_match(&fill->origin->options, &part, &fill->head);
}

/* Starts storing the body as a page, and publishes the response. Uses a whole-page window if
 * possible, and otherwise an ordinary one. Returns false if out of memory. */
static bool begin_page(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->paging.role == GB_ORIGIN_ROLE_PAGE);
    fill->head.length = page_len(&fill->paging);
    if (fill->window.bytes == NULL && (gb_origin_is_unstored(fill) || !reserve_window(fill)) &&
        !gb_origin_fill_make_window(fill)) {
        return false;
    }
    gb_origin_store_begin(fill);
    gb_origin_fill_publish_head(fill);
    return true;
}

/* Returns whether the response's headers would allow storing it if it were a 200. */
static bool may_store_whole(const struct gb_origin_fill *fill)
{
    struct gb_origin_head whole = fill->head;
    whole.cache.status = 200;
    return gb_origin_head_may_keep(&whole, &fill->request.control);
}

/* Handles the response to a page request. It must be that page, or the whole of the same version,
 * from which the page is then cut. */
static enum gb_origin_paging_verdict on_page_head(struct gb_origin_fill *fill)
{
    struct gb_origin_paging *paging = &fill->paging;
    const uint64_t first = paging->page * paging->record.page_bytes;
    paging->match = match_range(fill, gb_origin_match_kept(&fill->request.old, 0), first,
                                paging->record.page_bytes);
    /* Cutting a page from a 200 costs all bytes before it, so read-ahead accepts only page 0. */
    if (paging->match == GB_ORIGIN_MATCH_WHOLE &&
        first <= (paging->need == GB_ORIGIN_NEED_LATER ? 0 : GB_ORIGIN_SKIP_MAX_BYTES)) {
        paging->skip = first;
    } else if (paging->match != GB_ORIGIN_MATCH_PART) {
        return GB_ORIGIN_PAGING_ABORT;
    }
    /* The record may be public while this page's own headers restrict it to one client. */
    if (!may_store_whole(fill)) {
        fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
    }
    if (!begin_page(fill)) {
        paging->match = GB_ORIGIN_MATCH_ERROR;
        return GB_ORIGIN_PAGING_ABORT;
    }
    return GB_ORIGIN_PAGING_HANDLED;
}

/* ---- records ------------------------------------------------------------------------------- */

static struct gb_origin_representation representation_of(const struct gb_origin_fill *fill)
{
    const struct gb_origin_variant *variant = &fill->response.variant;
    return gb_origin_match_head(&fill->head, (struct gb_http_text){variant->bytes, variant->len});
}

/* Returns whether the response shows that the origin serves ranges of the object. */
static bool shows_ranges(const struct gb_origin_fill *fill)
{
    const struct gb_origin_head *head = &fill->head;
    const uint64_t page_bytes = fill->origin->options.page_bytes;
    if (head->cache.status == 200) {
        const struct gb_http_text units =
            gb_origin_head_find(head->lines, GB_HTTP_TEXT("Accept-Ranges"));
        return !head->partial && !gb_origin_is_ranged(fill) &&
               gb_http_text_same_name(units, GB_HTTP_TEXT("bytes"));
    }
    switch (fill->paging.role) {
    case GB_ORIGIN_ROLE_PROBE:
        return match_range(fill, representation_of(fill), fill->paging.page * page_bytes,
                           page_bytes) == GB_ORIGIN_MATCH_PART;
    case GB_ORIGIN_ROLE_CHECK:
        return match_range(fill, representation_of(fill), 0, 1) == GB_ORIGIN_MATCH_PART;
    default: /* the client's own range, which the origin may have compressed separately */
        return fill->request.range == GB_ORIGIN_RANGE_PLAIN &&
               gb_origin_match_encoding(head->lines).len == 0;
    }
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
static struct gb_origin_record choose_record(const struct gb_origin_fill *fill)
{
    const struct gb_origin_kept *old = &fill->request.old;
    const struct gb_origin_representation object = representation_of(fill);
    const uint64_t page_bytes = fill->origin->options.page_bytes;
    if (!may_page(fill, object)) {
        return (struct gb_origin_record){0};
    }
    if (fill->paging.role == GB_ORIGIN_ROLE_CHECK && old->record.page_bytes == page_bytes &&
        gb_http_text_equal(old->variant, object.variant)) {
        enum gb_origin_match_result result = match_range(fill, gb_origin_match_kept(old, 0), 0, 1);
        if (result == GB_ORIGIN_MATCH_PART || result == GB_ORIGIN_MATCH_WHOLE) {
            return old->record;
        }
    }
    const uint64_t id = shows_ranges(fill) ? choose_id(fill, object) : 0;
    return (struct gb_origin_record){id, object.size, page_bytes};
}

/* Creates a fill with a copy of the response headers of `from`, but without a transfer or
 * followers, and inserts it in the table. Returns NULL if out of memory. */
static struct gb_origin_fill *clone_fill(const struct gb_origin_fill *from,
                                         const struct gb_origin_fetch_args *args)
{
    struct gb_origin_fill *fill = NULL;
    if (gb_origin_fill_create(&fill, from->home, args) < 0) {
        return NULL;
    }
    if (!gb_origin_fill_reserve_head(fill, from->response.len)) {
        gb_origin_fill_abort(fill, -ENOMEM);
        return NULL;
    }
    fill->response.len = from->response.len;
    memcpy(fill->response.bytes, from->response.bytes, from->response.len);
    fill->request.sent_s = from->request.sent_s;
    fill->audience.access = GB_ORIGIN_ACCESS_ALL;
    gb_origin_fill_parse_head(fill, &fill->head, from->head.cache.status,
                              (struct gb_http_text){fill->response.bytes, fill->response.len});
    gb_origin_enter_table(fill);
    return fill;
}

/* Makes the fill store a record: the headers of the whole object, without a body. */
static void store_record(struct gb_origin_fill *fill, struct gb_origin_record record)
{
    GB_DEV_ASSERT(record.id != 0 && fill->paging.role != GB_ORIGIN_ROLE_PAGE);
    if (fill->head.cache.status == 206) {
        gb_origin_fill_omit_lines(fill, gb_origin_head_is_checksum);
        gb_origin_fill_treat_as_whole(fill);
    }
    fill->paging.role = GB_ORIGIN_ROLE_RECORD;
    fill->paging.record = record;
    fill->head.length = 0;
    gb_origin_store_begin(fill);
    gb_origin_fill_publish_head(fill);
    /* Without a transfer, libcurl will not report an end. */
    if (fill->transfer.easy == NULL) {
        gb_origin_fill_transfer_done(fill, CURLE_OK);
    }
}

/* Stores the record through a second fill. The response of `from` goes to its client unstored. */
static void store_record_separately(struct gb_origin_fill *from, struct gb_origin_record record)
{
    const struct gb_origin_fetch_args args = {
        .key = from->request.key,
        .base = from->request.base,
        .lines = from->request.lines,
        .control = from->request.control,
        .authorized = from->request.authorized,
        .with_cookie = from->request.with_cookie,
    };
    struct gb_origin_fill *fill = clone_fill(from, &args);
    from->storing = GB_ORIGIN_STORING_FORBIDDEN;
    from->paging.record = record;
    if (fill == NULL) {
        return;
    }
    if (gb_origin_is_doomed(from) ||
        (fill->head.varies && !gb_origin_fill_select_variant(fill, &fill->head))) {
        gb_origin_fill_abort(fill, -ECANCELED);
        return;
    }
    store_record(fill, record);
}

bool gb_origin_created_record(const struct gb_origin_follower *follower)
{
    return follower->fill->paging.record.id != 0;
}

/* Splits the fill in two: a new fill takes over the transfer and the queue slot and stores the
 * page, and `fill` stores the record. */
static enum gb_origin_paging_verdict split_fill(struct gb_origin_fill *fill,
                                                struct gb_origin_record record)
{
    char key[GB_ORIGIN_PAGE_KEY_MAX];
    struct gb_origin_fetch_args args = {
        .key = gb_origin_page_key(key, &record, fill->paging.page),
        .role = GB_ORIGIN_ROLE_PAGE,
        .page = {.base = fill->request.base, .number = fill->paging.page},
    };
    args.base = args.key;
    struct gb_origin_fill *page = clone_fill(fill, &args);
    if (page == NULL) {
        return GB_ORIGIN_PAGING_ABORT;
    }
    page->paging.record = record;
    if (!begin_page(page)) {
        gb_origin_fill_abort(page, -ENOMEM);
        return GB_ORIGIN_PAGING_ABORT;
    }
    gb_origin_request_move(page, fill);
    GB_DEV_ASSERT(page->paging.slot == GB_ORIGIN_SLOT_NONE);
    page->paging.slot = fill->paging.slot;
    fill->paging.slot = GB_ORIGIN_SLOT_NONE;
    store_record(fill, record);
    return GB_ORIGIN_PAGING_HANDLED;
}

enum gb_origin_paging_verdict gb_origin_paging_on_head(struct gb_origin_fill *fill)
{
    const enum gb_origin_role role = fill->paging.role;
    const int status = fill->head.cache.status;
    if (role == GB_ORIGIN_ROLE_PAGE) {
        return on_page_head(fill);
    }
    bool fits_whole = status == 200 && !fill->head.partial &&
                      fill->head.length <= fill->origin->options.object_bytes;
    if (role == GB_ORIGIN_ROLE_UNPAGED || role == GB_ORIGIN_ROLE_HEAD || fits_whole) {
        return GB_ORIGIN_PAGING_PLAIN;
    }
    const struct gb_origin_record record = choose_record(fill);
    if (record.id == 0) {
        /* The object cannot be paged, so further probes would be wasted. */
        if (role == GB_ORIGIN_ROLE_PROBE && status < 300) {
            gb_origin_stop_paging(fill->origin, fill->request.base, fill->loop->now_ms);
        }
        return GB_ORIGIN_PAGING_PLAIN;
    }
    /* A check has fetched only one byte, so there is no page to store. */
    if (role == GB_ORIGIN_ROLE_CHECK && status == 206) {
        store_record(fill, record);
        return GB_ORIGIN_PAGING_HANDLED;
    }
    /* The client's own range is not a page. Nor is an encoded body cut into pages: an origin that
     * compresses on the fly sends ranges that are not part of this body, so the pages of an encoded
     * record come only from responses to page requests. */
    const bool is_encoded =
        !fill->origin->options.s3 && gb_origin_match_encoding(fill->head.lines).len > 0;
    if (role == GB_ORIGIN_ROLE_GET && (status == 206 || is_encoded)) {
        store_record_separately(fill, record);
        return GB_ORIGIN_PAGING_PLAIN;
    }
    /* The body starts at page 0, whichever page was requested. */
    if (status == 200) {
        fill->paging.page = 0;
    }
    return split_fill(fill, record);
}
