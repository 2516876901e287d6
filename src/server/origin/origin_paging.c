/* Fills that store an object in pages: see origin_paging.h. */
#include "server/origin/origin_paging.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/bits.h"
#include "server/origin/origin_internal.h"

#define STORE_PAUSE_MS  5000
#define TRANSFER_BYTES  (128 * GB_KIB) /* a fill with its head, and libcurl's buffers */
#define TRANSFERS_LEAST 4u             /* run however short memory is */
#define WINDOW_MARGIN   8u /* whole windows leave this fraction of the budget to other fills */
#define UNPAGED_MS      600000
#define DOUBTS_MOST     2u

/* ---- what is known of the origin and the store ---------------------------------------------- */

/* Returns how many the key has now. */
static unsigned add_doubts(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms,
                           unsigned more)
{
    uint64_t hash = gb_origin_hash(base);
    struct gb_origin_paging_note *note = &origin->unpaged[hash % GB_ORIGIN_BUCKETS];
    (void)pthread_mutex_lock(&origin->lock);
    unsigned doubts = more + (note->hash == hash && now_ms < note->until_ms ? note->doubts : 0);
    if (more > 0) {
        *note = (struct gb_origin_paging_note){hash, now_ms + UNPAGED_MS, doubts};
    }
    (void)pthread_mutex_unlock(&origin->lock);
    return doubts;
}

bool gb_origin_is_unpaged(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms)
{
    return add_doubts(origin, base, now_ms, 0) >= DOUBTS_MOST;
}

void gb_origin_doubt_pages(struct gb_origin *origin, struct goblin_slice base, int64_t now_ms)
{
    (void)add_doubts(origin, base, now_ms, 1);
}

void gb_origin_paging_note_unstored(const struct gb_origin_fill *fill)
{
    if (fill->paging.role == GB_ORIGIN_ROLE_PAGE) {
        atomic_store(&fill->origin->ahead_from_ms, fill->loop->now_ms + STORE_PAUSE_MS);
    }
}

/* ---- pages --------------------------------------------------------------------------------- */

static uint64_t page_len(const struct gb_origin_paging *paging)
{
    const struct gb_origin_record *record = &paging->record;
    return gb_min(record->page_bytes, record->size - paging->page * record->page_bytes);
}

static bool can_spare(const struct gb_limits *limits, uint64_t bytes)
{
    return gb_limits_spare(limits, GB_LIMITS_FOR_COPY) >=
           bytes + gb_limits_budget(limits) / WINDOW_MARGIN;
}

/* A window for the whole page, so that it is put at once. */
static bool reserve_window(struct gb_origin_fill *fill)
{
    size_t bytes = page_len(&fill->paging);
    return can_spare(fill->loop->limits, bytes) &&
           gb_limits_take_spare(fill->loop->limits, bytes, GB_LIMITS_FOR_COPY) &&
           gb_origin_fill_allocate_window(fill, bytes);
}

int gb_origin_paging_init(struct gb_origin_fill *fill, const struct gb_origin_ask *ask)
{
    struct gb_origin_paging *paging = &fill->paging;
    bool is_page = ask->role == GB_ORIGIN_ROLE_PAGE;
    *paging = (struct gb_origin_paging){
        .role = ask->role, .record = ask->page.record, .page = ask->page.number};
    if ((!is_page && ask->role != GB_ORIGIN_ROLE_PROBE) || ask->path == NULL) {
        return GOBLIN_OK;
    }
    fill->transfer.orphan.background = ask->page.need == GB_ORIGIN_NEED_LATER;
    if (fill->transfer.orphan.background &&
        (fill->loop->now_ms < atomic_load(&fill->origin->ahead_from_ms) ||
         !can_spare(fill->loop->limits, page_len(paging) + TRANSFER_BYTES))) {
        return -EAGAIN;
    }
    if (atomic_load(&fill->origin->page_transfers) < TRANSFERS_LEAST) {
        gb_limits_take_anyway(fill->loop->limits, TRANSFER_BYTES);
    } else if (!gb_limits_take_spare(fill->loop->limits, TRANSFER_BYTES, GB_LIMITS_FOR_COPY)) {
        return -EAGAIN;
    }
    paging->charge = TRANSFER_BYTES;
    (void)atomic_fetch_add(&fill->origin->page_transfers, 1);
    (void)snprintf(paging->etag, sizeof(paging->etag), "%s", is_page ? ask->page.etag : "");
    if (is_page && !ask->unstored) {
        (void)reserve_window(fill);
    }
    return GOBLIN_OK;
}

void gb_origin_paging_release(struct gb_origin_fill *fill)
{
    if (fill->paging.charge > 0) {
        (void)atomic_fetch_sub(&fill->origin->page_transfers, 1);
        gb_loop_give_bytes(fill->loop, fill->paging.charge);
        fill->paging.charge = 0;
    }
}

/* Whether a response is exactly this page. A chunked one is measured as it arrives. */
static bool is_page(const struct gb_origin_head *head, const struct gb_origin_paging *paging)
{
    uint64_t first = paging->page * paging->record.page_bytes;
    char range[80];
    (void)snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, first,
                   first + page_len(paging) - 1, paging->record.size);
    return head->cache.status == 206 && !head->bad && first < paging->record.size &&
           (head->length == page_len(paging) || head->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN) &&
           gb_http_text_same_name(gb_origin_head_find(head->lines, GB_HTTP_TEXT("Content-Range")),
                                  gb_http_text_of(range));
}

static bool begin_page(struct gb_origin_fill *fill)
{
    fill->head.length = page_len(&fill->paging);
    if (fill->window.bytes == NULL && (gb_origin_is_unstored(fill) || !reserve_window(fill)) &&
        !gb_origin_fill_make_window(fill)) {
        return false;
    }
    gb_origin_store_begin(fill);
    gb_origin_fill_tell_head(fill);
    return true;
}

static bool may_keep_whole(const struct gb_origin_fill *fill)
{
    struct gb_origin_head whole = fill->head;
    whole.cache.status = 200;
    return gb_origin_head_may_keep(&whole, &fill->request.control);
}

/* The record may be everybody's, and this page still for one client alone. */
static enum gb_origin_paging_verdict take_page(struct gb_origin_fill *fill)
{
    if (is_page(&fill->head, &fill->paging) &&
        gb_http_text_equal(fill->head.etag, gb_http_text_of(fill->paging.etag))) {
        if (!may_keep_whole(fill)) {
            fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
        }
        return begin_page(fill) ? GB_ORIGIN_PAGING_TAKEN : GB_ORIGIN_PAGING_ABORT;
    }
    if (fill->head.cache.status < 500 && fill->head.cache.status != 429) {
        fill->outcome = GB_ORIGIN_GONE;
    }
    return GB_ORIGIN_PAGING_ABORT;
}

/* ---- records ------------------------------------------------------------------------------- */

/* The object's size if it can be paged, judging by this response; otherwise 0. */
static uint64_t paged_size(const struct gb_origin_fill *fill)
{
    const struct gb_origin_options *options = &fill->origin->options;
    const struct gb_origin_head whole = fill->head;
    const struct gb_http_text units =
        gb_origin_head_find(whole.lines, GB_HTTP_TEXT("Accept-Ranges"));
    uint64_t size =
        fill->head.cache.status == 206 ? gb_origin_head_whole_length(&whole) : whole.length;
    bool has_ranges = fill->head.cache.status == 206
                          ? fill->request.range == GB_ORIGIN_RANGE_PLAIN
                          : fill->head.cache.status == 200 && !gb_origin_is_ranged(fill) &&
                                (fill->request.old.record.id != 0 ||
                                 gb_http_text_same_name(units, GB_HTTP_TEXT("bytes")));
    return has_ranges && !gb_origin_is_unstored(fill) && !whole.bad && whole.etag.len > 0 &&
                   whole.etag.at[0] == '"' && size > options->page_bytes &&
                   size <= options->paged_object_bytes &&
                   fill->request.base.len + GB_ORIGIN_KEY_MORE <= GOBLIN_KEY_MAX &&
                   may_keep_whole(fill) && (!whole.varies || fill->response.variant.len > 0)
               ? size
               : 0;
}

/* An unchanged object keeps its pages. The id is 0 if there is no randomness. */
static struct gb_origin_record choose_record(const struct gb_origin_fill *fill, uint64_t size)
{
    struct gb_origin_record record = {.size = size, .page_bytes = fill->origin->options.page_bytes};
    const struct gb_origin_record *old = &fill->request.old.record;
    if (old->size == size && old->page_bytes == record.page_bytes &&
        gb_http_text_equal(fill->request.old.etag, fill->head.etag)) {
        return *old;
    }
    (void)!getentropy(&record.id, sizeof(record.id));
    return record;
}

/* A fill without a transfer that has the response's head. NULL: out of memory. */
static struct gb_origin_fill *spawn(const struct gb_origin_fill *from,
                                    const struct gb_origin_ask *ask)
{
    struct gb_origin_fill *fill = NULL;
    if (gb_origin_fill_create(&fill, from->at, ask) < 0) {
        return NULL;
    }
    fill->response.len = from->response.len;
    memcpy(fill->response.bytes, from->response.bytes, from->response.len);
    fill->request.sent_s = from->request.sent_s;
    fill->audience.access = GB_ORIGIN_ACCESS_ALL;
    gb_origin_fill_read(fill, &fill->head, from->head.cache.status,
                        (struct gb_http_text){fill->response.bytes, fill->response.len});
    gb_origin_enter_table(fill);
    return fill;
}

/* Makes the head that of the whole object, and stores it without a body. */
static void store_record(struct gb_origin_fill *fill, struct gb_origin_record record)
{
    if (fill->head.cache.status == 206) {
        gb_origin_fill_omit_lines(fill, gb_origin_head_is_checksum);
        gb_origin_fill_take_as_whole(fill);
    }
    fill->paging.role = GB_ORIGIN_ROLE_RECORD;
    fill->paging.record = record;
    fill->head.length = 0;
    gb_origin_store_begin(fill);
    gb_origin_fill_tell_head(fill);
    if (fill->transfer.easy == NULL) {
        gb_origin_fill_done(fill, CURLE_OK);
    }
}

/* The response itself goes to its client. */
static void leave_record(struct gb_origin_fill *from, struct gb_origin_record record)
{
    const struct gb_origin_ask ask = {
        .key = from->request.key,
        .base = from->request.base,
        .lines = from->request.lines,
        .control = from->request.control,
        .authorized = from->request.authorized,
        .with_cookie = from->request.with_cookie,
    };
    struct gb_origin_fill *fill = spawn(from, &ask);
    from->storing = GB_ORIGIN_STORING_FORBIDDEN;
    from->paging.record = record;
    if (fill == NULL) {
        return;
    }
    if (gb_origin_is_doomed(from) ||
        (fill->head.varies && !gb_origin_fill_select(fill, &fill->head))) {
        gb_origin_fill_end(fill, -ECANCELED);
        return;
    }
    store_record(fill, record);
}

bool gb_origin_has_left_record(const struct gb_origin_follower *follower)
{
    return follower->fill->paging.record.id != 0;
}

static enum gb_origin_paging_verdict split(struct gb_origin_fill *fill,
                                           struct gb_origin_record record)
{
    char key[GB_ORIGIN_PAGE_KEY_MAX];
    struct gb_origin_ask ask = {
        .key = gb_origin_page_key(key, &record, fill->paging.page),
        .role = GB_ORIGIN_ROLE_PAGE,
        .page = {.record = record, .number = fill->paging.page},
    };
    ask.base = ask.key;
    struct gb_origin_fill *page = spawn(fill, &ask);
    if (page == NULL) {
        return GB_ORIGIN_PAGING_ABORT;
    }
    page->paging.truncates = fill->head.cache.status == 200;
    if (!begin_page(page)) {
        gb_origin_fill_end(page, -ENOMEM);
        return GB_ORIGIN_PAGING_ABORT;
    }
    gb_origin_request_move(page, fill);
    page->paging.charge = fill->paging.charge;
    fill->paging.charge = 0;
    store_record(fill, record);
    return GB_ORIGIN_PAGING_TAKEN;
}

enum gb_origin_paging_verdict gb_origin_paging_take_head(struct gb_origin_fill *fill)
{
    struct gb_origin_paging wanted = {.role = fill->paging.role, .page = fill->paging.page};
    if (wanted.role == GB_ORIGIN_ROLE_PAGE) {
        return take_page(fill);
    }
    bool fits_whole = wanted.role != GB_ORIGIN_ROLE_HEAD && fill->head.cache.status == 200 &&
                      fill->head.length <= fill->origin->options.object_bytes &&
                      !fill->head.partial;
    if (wanted.role == GB_ORIGIN_ROLE_UNPAGED || fits_whole) {
        return GB_ORIGIN_PAGING_PLAIN;
    }
    uint64_t size = paged_size(fill);
    wanted.record = size > 0 ? choose_record(fill, size) : wanted.record;
    bool paged = wanted.record.id != 0 &&
                 (wanted.role != GB_ORIGIN_ROLE_PROBE || is_page(&fill->head, &wanted));
    if (!paged && wanted.role == GB_ORIGIN_ROLE_PROBE && fill->head.cache.status < 300) {
        (void)add_doubts(fill->origin, fill->request.base, fill->loop->now_ms, DOUBTS_MOST);
    }
    if (!paged) {
        if (wanted.role == GB_ORIGIN_ROLE_HEAD) {
            fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
        }
        return GB_ORIGIN_PAGING_PLAIN;
    }
    if (wanted.role == GB_ORIGIN_ROLE_HEAD) {
        store_record(fill, wanted.record);
        return GB_ORIGIN_PAGING_TAKEN;
    }
    if (wanted.role == GB_ORIGIN_ROLE_GET && fill->head.cache.status == 206) {
        leave_record(fill, wanted.record);
        return GB_ORIGIN_PAGING_PLAIN;
    }
    return split(fill, wanted.record);
}
