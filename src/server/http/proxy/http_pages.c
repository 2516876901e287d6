/* Serving an object that is cached in pages: see http_pages.h. */
#include "server/http/proxy/http_pages.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bits.h"
#include "server/http/proxy/http_origin.h"

#define RETRIES        3u
#define RETRY_PAUSE_MS 100   /* four times as long each time */
#define CHECKED_MAX    4096u /* pages that only-if-cached looks for */

/* Where the current page comes from. */
enum source {
    SOURCE_NONE,
    SOURCE_STORE,
    SOURCE_FILL,    /* the request's follower */
    SOURCE_PURGE,   /* the object has changed, and its record is being deleted */
    SOURCE_CHANGED, /* it has been */
    SOURCE_FAILED,
};

/* It outlives a request that ends during SOURCE_PURGE. */
struct gb_http_pages {
    struct gb_http_conn *conn; /* NULL: the request is over */
    struct gb_origin_record record;
    uint64_t at; /* the next byte of the object to send */
    uint64_t end;
    uint64_t page;
    uint64_t next_ahead; /* the first page that has not been asked for */
    unsigned window;     /* pages in flight, with the current one */
    enum source source;
    unsigned origin_failures; /* of the current page */
    unsigned store_failures;
    int failure_status;
    char key[GB_ORIGIN_PAGE_KEY_MAX];
};

/* ---- the first fetch ----------------------------------------------------------------------- */

static bool contains(struct gb_http_text text, const char *part)
{
    return text.len > 0 && memmem(text.at, text.len, part, strlen(part)) != NULL;
}

/* A presigned URL may expire during a long download, so only its ranges are paged. */
bool gb_http_pages_are_usable(const struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    const struct gb_http_origin *origin = request->origin;
    return gb_origin_options(conn->http->origin)->page_bytes > 0 &&
           origin->paging != GB_HTTP_PAGING_OFF && origin->use < GB_HTTP_CACHE_UNSTORED &&
           !contains(request->fields.range, ",") &&
           (origin->client.signs == GB_ORIGIN_SIGNED_NOTHING ||
            (origin->client.signs == GB_ORIGIN_SIGNED_METHOD && request->method == GB_HTTP_GET &&
             request->fields.range.at != NULL));
}

static struct gb_http_text write_range(char text[GB_HTTP_PAGES_RANGE_MAX], uint64_t first,
                                       uint64_t end)
{
    (void)snprintf(text, GB_HTTP_PAGES_RANGE_MAX, "Range:bytes=%" PRIu64 "-%" PRIu64 "\n", first,
                   end - 1);
    return gb_http_text_of(text);
}

void gb_http_pages_plan(struct gb_http_conn *conn, struct gb_origin_ask *ask,
                        char range[GB_HTTP_PAGES_RANGE_MAX])
{
    const struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    const uint64_t page_bytes = gb_origin_options(conn->http->origin)->page_bytes;
    struct gb_http_ranges ranges;
    if (!gb_http_pages_are_usable(conn)) {
        return;
    }
    ask->role = GB_ORIGIN_ROLE_GET;
    if (request->method == GB_HTTP_HEAD &&
        (origin->stored.state != GB_HTTP_STORED_STALE || request->s3 != NULL)) {
        ask->role = GB_ORIGIN_ROLE_HEAD;
        ask->alone = true;
        return;
    }
    if (origin->stored.state == GB_HTTP_STORED_STALE && origin->stored.kept.record.id != 0 &&
        origin->paging != GB_HTTP_PAGING_BY_GET &&
        origin->client.signs == GB_ORIGIN_SIGNED_NOTHING) {
        ask->role = GB_ORIGIN_ROLE_HEAD;
        ask->range.len = 0;
    } else if (request->method == GB_HTTP_GET && !contains(request->fields.range, "=-") &&
               gb_http_range_resolve(request->fields.range, INT64_MAX, &ranges) ==
                   GB_HTTP_RANGE_PART) {
        ask->role = GB_ORIGIN_ROLE_PROBE;
        ask->page.number = ranges.at[0].first / page_bytes;
        ask->range =
            write_range(range, ask->page.number * page_bytes, (ask->page.number + 1) * page_bytes);
    } else {
        return;
    }
    origin->scope = GB_HTTP_SCOPE_WHOLE;
    ask->conditions.len = 0;
}

/* ---- finding a page ------------------------------------------------------------------------ */

static uint64_t page_start(const struct gb_http_pages *pages, uint64_t page)
{
    return gb_min(page * pages->record.page_bytes, pages->record.size);
}

static bool is_stored(const struct gb_http_pages *pages, uint64_t page, struct goblin_info *info)
{
    char key[GB_ORIGIN_PAGE_KEY_MAX];
    return gb_backend_stat(pages->conn->http->loop, gb_origin_page_key(key, &pages->record, page),
                           info) == GOBLIN_OK &&
           info->size == page_start(pages, page + 1) - page_start(pages, page);
}

/* A page that the store has failed to deliver twice passes it by. Errors: as gb_origin_follow. */
static int fetch(struct gb_http_pages *pages, uint64_t page, struct gb_origin_follower **follower)
{
    const char *etag = pages->conn->request.look.object.etag;
    char key[GB_ORIGIN_PAGE_KEY_MAX];
    char range[GB_HTTP_PAGES_RANGE_MAX];
    char condition[GB_HTTP_ETAG_BYTES + sizeof("If-Match:\n")];
    bool current = page == pages->page;
    (void)snprintf(condition, sizeof(condition), "If-Match:%s\n", etag);
    struct gb_origin_ask ask = {
        .key = gb_origin_page_key(key, &pages->record, page),
        .range = write_range(range, page_start(pages, page), page_start(pages, page + 1)),
        .conditions = gb_http_text_of(condition),
        .unstored = current && pages->store_failures > 1,
        .authorized = pages->conn->request.origin->client.authorized,
        .role = GB_ORIGIN_ROLE_PAGE,
        .page = {.record = pages->record,
                 .number = page,
                 .etag = etag,
                 .need = !current                    ? GB_ORIGIN_NEED_LATER
                         : pages->store_failures > 0 ? GB_ORIGIN_NEED_AGAIN
                                                     : GB_ORIGIN_NEED_NOW},
    };
    ask.base = ask.key;
    ask.alone = ask.unstored;
    return gb_http_origin_fetch(pages->conn, &ask, follower);
}

static void read_ahead(struct gb_http_pages *pages)
{
    pages->next_ahead = gb_max(pages->next_ahead, pages->page + 1);
    for (; pages->next_ahead < pages->page + pages->window &&
           page_start(pages, pages->next_ahead) < pages->end;
         pages->next_ahead++) {
        struct gb_origin_follower *follower = NULL;
        struct goblin_info info;
        int rc = is_stored(pages, pages->next_ahead, &info)
                     ? -EEXIST
                     : fetch(pages, pages->next_ahead, &follower);
        gb_origin_leave(follower);
        if (rc < 0 && rc != -EEXIST) {
            return;
        }
    }
}

static enum source open_stored(struct gb_http_pages *pages)
{
    struct gb_http_request *request = &pages->conn->request;
    struct goblin_info info;
    if (!is_stored(pages, pages->page, &info)) {
        return SOURCE_NONE;
    }
    const struct gb_http_range part = {pages->at - page_start(pages, pages->page),
                                       gb_min(pages->end, page_start(pages, pages->page + 1)) -
                                           pages->at};
    if (gb_http_body_init(pages->conn, &part, 1, "") < 0) {
        return SOURCE_NONE;
    }
    request->body.key = gb_origin_page_key(pages->key, &pages->record, pages->page);
    request->body.version = info.version;
    gb_http_origin_leave(request->origin);
    return SOURCE_STORE;
}

static enum source open_page(struct gb_http_pages *pages)
{
    struct gb_http_origin *origin = pages->conn->request.origin;
    gb_http_origin_leave(origin);
    gb_http_body_drop(pages->conn);
    if (pages->store_failures == 0 && open_stored(pages) == SOURCE_STORE) {
        return SOURCE_STORE;
    }
    int rc = fetch(pages, pages->page, &origin->follower);
    if (rc == -EAGAIN) {
        gb_http_resume_after(pages->conn, GB_HTTP_PAGES_WAIT_MS);
        return SOURCE_NONE;
    }
    if (rc == -EEXIST) {
        enum source source = open_stored(pages);
        pages->store_failures += source == SOURCE_NONE;
        return source;
    }
    origin->status.forward = origin->status.forward != NULL ? origin->status.forward : "partial";
    pages->failure_status = 503;
    return rc < 0 ? SOURCE_FAILED : SOURCE_FILL;
}

/* ---- failures ------------------------------------------------------------------------------ */

static enum source retry(struct gb_http_pages *pages, int status)
{
    gb_http_origin_leave(pages->conn->request.origin);
    pages->failure_status = status;
    if (pages->origin_failures >= RETRIES) {
        return SOURCE_FAILED;
    }
    gb_http_resume_after(pages->conn, RETRY_PAUSE_MS << 2 * pages->origin_failures++);
    return SOURCE_NONE;
}

static void purged(void *arg, int result)
{
    struct gb_http_pages *pages = arg;
    (void)result;
    pages->source = SOURCE_CHANGED;
    if (pages->conn == NULL) {
        free(pages);
    } else {
        gb_http_resume(pages->conn);
    }
}

/* Another client's refusal may be about its credentials, so only the request's own counts. */
static enum source handle_mismatch(struct gb_http_pages *pages)
{
    struct gb_http_conn *conn = pages->conn;
    if (!gb_origin_is_first(conn->request.origin->follower)) {
        return SOURCE_NONE;
    }
    const struct gb_http_origin *origin = conn->request.origin;
    if (origin->status.stored && !origin->status.collapsed) {
        gb_origin_doubt_pages(conn->http->origin,
                              (struct goblin_slice){conn->request.key, origin->base_len},
                              conn->http->loop->now_ms);
    }
    const struct gb_origin_purge purge = {
        .key = {conn->request.key, conn->request.key_len},
        .version = conn->request.look.object.info.version,
        .done = purged,
        .arg = pages,
    };
    int rc = gb_origin_purge(conn->http->origin, conn->http->loop, &purge);
    return rc == GB_PENDING ? SOURCE_PURGE : SOURCE_CHANGED;
}

/* True: the source has bytes of the current page. Otherwise the connection will be resumed, unless
 * the source is SOURCE_CHANGED or SOURCE_FAILED. */
static bool await_page(struct gb_http_pages *pages)
{
    struct gb_http_request *request = &pages->conn->request;
    for (;;) {
        if (pages->source == SOURCE_NONE && request->body.active == NULL &&
            !gb_http_is_paused(pages->conn)) {
            pages->source = open_page(pages);
            read_ahead(pages);
        } else if (pages->source == SOURCE_STORE) {
            if (!request->answered) {
                gb_http_body_read(pages->conn);
            }
            if (request->body.count > 0 || request->body.fault == 0) {
                return request->answered || request->body.count > 0;
            }
            pages->store_failures++;
            pages->source = SOURCE_NONE;
        } else if (pages->source == SOURCE_FILL) {
            enum gb_origin_state state = gb_origin_state(request->origin->follower);
            if (state == GB_ORIGIN_ASKING || state == GB_ORIGIN_ANSWERED) {
                return state == GB_ORIGIN_ANSWERED;
            }
            if (state == GB_ORIGIN_REFUSED) { /* it is for another client alone */
                pages->store_failures += 2;
                pages->source = SOURCE_NONE;
                continue;
            }
            pages->source = state == GB_ORIGIN_GONE
                                ? handle_mismatch(pages)
                                : retry(pages, gb_origin_failure(request->origin->follower));
        } else {
            return false;
        }
    }
}

/* ---- sending ------------------------------------------------------------------------------- */

/* These two return false if the request has to wait. */
static bool send_stored(struct gb_http_pages *pages)
{
    const struct gb_http_body *body = &pages->conn->request.body;
    bool complete = gb_http_body_send(pages->conn);
    pages->at = page_start(pages, pages->page) + body->gone;
    return complete || (body->count == 0 && body->fault != 0);
}

static bool send_fetched(struct gb_http_pages *pages)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_origin_follower *follower = conn->request.origin->follower;
    uint64_t start = page_start(pages, pages->page);
    uint64_t offset = pages->at - start;
    uint64_t end = gb_min(pages->end, page_start(pages, pages->page + 1)) - start;
    ssize_t rc = gb_http_origin_relay(conn, follower, &offset, end);
    pages->at = start + offset;
    if (rc == GB_ORIGIN_WAIT) {
        /* A slow client does not keep the fill's window. */
        if (gb_conn_is_blocked(conn->socket) && pages->store_failures < 2 &&
            gb_origin_is_over(follower) && open_stored(pages) == SOURCE_STORE) {
            pages->source = SOURCE_STORE;
        }
        return false;
    }
    if (rc == GB_ORIGIN_STORED || rc == GB_ORIGIN_LOST) {
        pages->source = open_stored(pages);
        pages->store_failures += pages->source == SOURCE_NONE ? 2 : 0;
    } else if (rc != GB_ORIGIN_END) {
        pages->source = retry(pages, 502);
    }
    return true;
}

static bool produce(struct gb_http_conn *conn)
{
    struct gb_http_pages *pages = conn->request.origin->pages;
    while (pages->at < pages->end && !gb_conn_is_closed(conn->socket)) {
        if (pages->at == page_start(pages, pages->page + 1)) {
            pages->page++;
            pages->source = SOURCE_NONE;
            pages->origin_failures = pages->store_failures = 0;
            pages->window = (unsigned)gb_min(UINT64_C(2) * pages->window,
                                             gb_origin_options(conn->http->origin)->pages_ahead);
        }
        if (!await_page(pages) ||
            !(pages->source == SOURCE_STORE ? send_stored(pages) : send_fetched(pages))) {
            break;
        }
    }
    if (pages->source == SOURCE_CHANGED || pages->source == SOURCE_FAILED) {
        gb_http_cut(conn,
                    pages->source == SOURCE_CHANGED ? GB_CONN_END_changed : GB_CONN_END_broken);
    }
    return pages->at == pages->end;
}

/* ---- the request --------------------------------------------------------------------------- */

static bool are_all_stored(const struct gb_http_pages *pages)
{
    struct goblin_info info;
    uint64_t page = pages->page;
    while (page_start(pages, page) < pages->end && page - pages->page < CHECKED_MAX &&
           is_stored(pages, page, &info)) {
        page++;
    }
    return page_start(pages, page) >= pages->end;
}

static enum gb_http_outcome begin(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_object *object = &request->look.object;
    const struct gb_http_text range = request->fields.range;
    struct gb_http_ranges ranges;
    object->info.size = object->record.size;
    if (gb_http_get_select(conn, &ranges) == GB_HTTP_ANSWERED) {
        return GB_HTTP_ANSWERED;
    }
    struct gb_http_pages *pages = request->origin->pages = malloc(sizeof(*pages));
    if (pages == NULL) {
        return gb_http_answer_fault(conn, -ENOMEM);
    }
    bool closed = request->status == 206 && range.at[range.len - 1] != '-';
    *pages = (struct gb_http_pages){
        .conn = conn,
        .record = object->record,
        .at = ranges.at[0].first,
        .end = ranges.at[0].first + ranges.at[0].len,
        .page = ranges.at[0].first / object->record.page_bytes,
        .window = closed ? gb_origin_options(conn->http->origin)->pages_ahead : 1,
    };
    return request->fields.cache_control.only_if_cached && !are_all_stored(pages)
               ? gb_http_answer_text(conn, 504, "not in the cache")
               : GB_HTTP_PENDING;
}

enum gb_http_outcome gb_http_pages_serve(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    if (request->origin->pages == NULL && begin(conn) == GB_HTTP_ANSWERED) {
        return GB_HTTP_ANSWERED;
    }
    struct gb_http_pages *pages = request->origin->pages;
    if (await_page(pages)) {
        const struct gb_http_range range = {pages->at, pages->end - pages->at};
        struct gb_http_response *response = gb_http_response_produced(conn, range.len, produce);
        request->tier = request->origin->status.forward != NULL ? GB_METRICS_TIER_miss
                        : request->body.from_disk               ? GB_METRICS_TIER_disk
                                                                : GB_METRICS_TIER_ram;
        gb_http_get_describe(conn, response, &range);
        return gb_http_answer(conn, request->status, response);
    }
    if (pages->source == SOURCE_CHANGED) {
        gb_http_pages_clean(conn);
        return gb_http_origin_restart(conn);
    }
    if (pages->source == SOURCE_FAILED) {
        return gb_http_answer_text(conn, pages->failure_status,
                                   "a part of the object could not be fetched");
    }
    gb_http_suspend(conn);
    return GB_HTTP_PENDING;
}

void gb_http_pages_clean(struct gb_http_conn *conn)
{
    struct gb_http_pages *pages = conn->request.origin->pages;
    if (pages == NULL) {
        return;
    }
    conn->request.origin->pages = NULL;
    pages->conn = NULL;
    if (pages->source != SOURCE_PURGE) {
        free(pages);
    }
}
