/*
 * Serves an object that is cached in pages (docs/adr/0036-pages.md).
 *
 * Problem: a download must work through the cache whenever it works directly. An origin may
 * authorise, count and version each request again, so the response must not depend on a request
 * that is sent after it has begun.
 *
 * Method: one page fill covers the response from its first missing page to its last, and the
 * response waits for that page fill's headers. If they do not match the record, the client's own
 * request is sent instead. Each byte is then sent from a page fill's window if it is there, and
 * otherwise from the store. Only a broken connection, an eviction or a read error makes a further
 * request necessary (http_repair.h).
 *
 *     state           event                                                next state
 *     (none)          the client requests one range, or all bytes          SEARCHING
 *                     it requests several ranges, all stored               RANGES
 *     SEARCHING       pages are missing, and a page fill is requested      AWAITING_FILL
 *                     all are covered; the first page is stored            FIRST_READ
 *                     all are covered; a page fill brings the first byte   SENDING
 *     AWAITING_FILL   the page fill's headers match                        SEARCHING
 *                     another client's page fill fails                     SEARCHING
 *     FIRST_READ      the first bytes have been read                       SENDING_STORED
 *                     the read fails                                       SEARCHING
 *     SENDING         the next page is stored, and in no window            SENDING_STORED
 *     SENDING_STORED  a page is missing, or its read fails                 SENDING
 *
 * The response begins with SENDING or SENDING_STORED. Until then the request can free this state
 * and fall back, start over or fail. In RANGES, http_get.c sends the response.
 *
 * Invariants: before a response begins, each of its bytes is stored or belongs to a page fill whose
 * headers have matched. So it never mixes two versions.
 */
#include "server/http/proxy/http_pages.h"

#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "proto/http/http_encoding.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_page_fills.h"
#include "server/origin/origin_paging.h"

/* After the store has lost this many pages, the rest of the response bypasses it. */
#define KEPT_PAGES_MAX 1024u /* that gb_http_pages_keep_next looks up, on the loop */
#define LOSSES_MAX     2u
/* A request that misses its first page falls back if it then has more setbacks than this. Failed
 * joins and repeated searches both count. */
#define SETBACKS_MAX   2u

enum paged_response_state {
    STATE_SEARCHING,      /* finding pages that are neither stored nor being fetched */
    STATE_AWAITING_FILL,  /* the headers of the requested page fill have yet to be checked */
    STATE_FIRST_READ,     /* the request's body reads the first stored page */
    STATE_RANGES,         /* the request's body reads the first of several ranges */
    STATE_SENDING,        /* sending from or waiting for a page fill, or repairing */
    STATE_SENDING_STORED, /* the request's body sends stored pages, from `rest.first` on */
};

/* The state of a paged response. */
struct gb_http_pages {
    struct gb_http_conn *conn;
    enum paged_response_state state;
    struct gb_origin_record record;
    struct gb_origin_span range;   /* the response's bytes; with several ranges, the first */
    struct gb_origin_span rest;    /* those that have not been sent */
    struct gb_origin_span fetched; /* those that have counted as misses */
    unsigned losses;       /* pages that were unreadable, or evicted right after their fill */
    uint64_t damaged;      /* 1 + an unreadable page that has yet to be requested again; 0: none */
    unsigned failed_joins; /* page fills of other clients that have failed this one */
    unsigned repeated_searches; /* because the first page was neither stored nor being fetched */
    struct gb_http_streams streams;
    char key[GB_ORIGIN_PAGE_KEY_MAX];
};

/* ---- what pages can serve ------------------------------------------------------------------- */

bool gb_http_pages_are_usable(const struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    return gb_origin_options(conn->http->origin)->page_bytes > 0 &&
           origin->use < GB_HTTP_CACHE_UNSTORED;
}

bool gb_http_pages_accepts_encoding(const struct gb_http_conn *conn, struct gb_http_text lines)
{
    const struct gb_http_text header = GB_HTTP_TEXT("Accept-Encoding");
    const struct gb_http_text encoding = gb_origin_match_encoding(lines);
    if (encoding.len == 0 || gb_origin_head_varies_by(lines, header)) {
        return true;
    }
    struct gb_http_text accepted = gb_http_parse_find(conn->request.head, header);
    char class[GB_HTTP_ENCODING_MAX];
    accepted = gb_http_encoding_reduce(accepted, class);
    for (struct gb_http_text element; gb_http_text_next(&accepted, &element);) {
        if (gb_http_text_same_name(element, encoding)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the client's range is outside an encoded record. Such a range may still be valid:
 * an origin that compresses on the fly counts ranges in the uncompressed bytes. */
static bool is_beyond_encoded_size(const struct gb_http_conn *conn)
{
    const struct gb_http_object *object = &conn->request.lookup.object;
    struct gb_http_ranges ranges;
    if (gb_http_range_resolve(conn->request.fields.range, object->kept.record.size, &ranges) !=
        GB_HTTP_RANGE_NONE) {
        return false;
    }
    return gb_http_origin_is_encoded_range(conn, object->kept.lines);
}

static struct gb_origin_span span_of(struct gb_http_range range)
{
    return (struct gb_origin_span){range.first, range.first + range.len};
}

static bool lacks_pages(struct gb_http_conn *conn, const struct gb_http_ranges *ranges)
{
    for (size_t i = 0; i < ranges->count; i++) {
        const struct gb_origin_span missing = gb_http_page_fills_find_missing(
            conn->http->loop, &conn->request.lookup.object.kept.record, span_of(ranges->at[i]));
        if (missing.first < missing.end) {
            return true;
        }
    }
    return false;
}

bool gb_http_pages_are_missing(struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    const struct gb_http_object *object = &request->lookup.object;
    const bool is_get = request->method == GB_HTTP_GET;
    struct gb_http_ranges ranges;
    enum gb_http_range_answer selection = GB_HTTP_RANGE_WHOLE;
    const enum gb_http_verdict verdict = gb_http_evaluate_conditions(conn, object, true);
    if (is_get && (verdict == GB_HTTP_NOT_MODIFIED || verdict == GB_HTTP_PRECONDITION_FAILED)) {
        return false;
    }
    if (is_get && gb_http_range_if(request->fields.if_range, gb_http_text_of(object->etag),
                                   object->modified_ms, conn->http->loop->wall_ms / 1000)) {
        selection = gb_http_range_resolve(request->fields.range, object->kept.record.size, &ranges);
    }
    if (selection == GB_HTTP_RANGE_WHOLE) {
        ranges.at[0] = (struct gb_http_range){0, object->kept.record.size};
        ranges.count = 1;
    }
    return selection != GB_HTTP_RANGE_NONE && lacks_pages(conn, &ranges);
}

uint64_t gb_http_pages_unsent_bytes(const struct gb_http_conn *conn)
{
    const struct gb_http_pages *pages = conn->request.origin->pages;
    return pages != NULL ? pages->rest.end - pages->rest.first : 0;
}

void gb_http_pages_keep_next(struct gb_http_conn *conn, uint64_t bytes)
{
    const struct gb_http_pages *pages = conn->request.origin->pages;
    if (pages == NULL) {
        return;
    }
    const uint64_t page_bytes = pages->record.page_bytes;
    const uint64_t end = pages->rest.first + gb_min(pages->rest.end - pages->rest.first,
                                                    gb_min(bytes, KEPT_PAGES_MAX * page_bytes));
    for (uint64_t page = pages->rest.first / page_bytes; page * page_bytes < end; page++) {
        gb_origin_paging_use(conn->http->loop, &pages->record, page);
    }
}

/* ---- stored pages --------------------------------------------------------------------------- */

/* A gb_http_locate_fn. A page that is still in the window of its page fill is sent from there. */
static bool locate_page(struct gb_http_conn *conn, uint64_t offset, struct gb_http_source *source)
{
    const struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_pages *pages = origin->pages;
    const struct gb_origin_record *record = &pages->record;
    const uint64_t page = offset / record->page_bytes;
    struct goblin_info info;
    if (pages->losses >= LOSSES_MAX || pages->damaged == page + 1 ||
        (origin->follower != NULL && gb_page_fill_holds(origin->follower, offset)) ||
        !gb_origin_paging_find(conn->http->loop, record, page, &info)) {
        return false;
    }
    *source = (struct gb_http_source){
        .key = gb_origin_page_key(pages->key, record, page),
        .version = info.version,
        .start = page * record->page_bytes,
        .end = page * record->page_bytes + info.size,
        .counted = pages->fetched.first <= offset && offset < pages->fetched.end,
    };
    return true;
}

/* Makes the request's body read from the store for as long as the pages are stored. Returns false
 * if the next page is not. */
static bool begin_reading(struct gb_http_pages *pages)
{
    GB_ASSERT(pages->state == STATE_SEARCHING || pages->state == STATE_SENDING);
    struct gb_http_conn *conn = pages->conn;
    const struct gb_http_range rest = {pages->rest.first, pages->rest.end - pages->rest.first};
    struct gb_http_source source;
    gb_http_body_reset(conn);
    if (!locate_page(conn, rest.first, &source) || gb_http_body_init(conn, &rest, 1, "") < 0) {
        return false;
    }
    conn->request.body.source = source;
    conn->request.body.locate = locate_page;
    pages->state = pages->state == STATE_SEARCHING ? STATE_FIRST_READ : STATE_SENDING_STORED;
    return true;
}

/* Returns whether reading has stopped, at a missing page or after an error, and all bytes that were
 * read have been sent. A page that has only been evicted or replaced is not damaged. */
static bool end_reading(struct gb_http_pages *pages)
{
    GB_ASSERT(pages->state == STATE_FIRST_READ || pages->state == STATE_SENDING_STORED);
    const struct gb_http_body *body = &pages->conn->request.body;
    if (body->count > 0 || body->error == 0 || body->active != NULL) {
        return false;
    }
    if (body->error != GB_HTTP_NO_PAGE &&
        gb_backend_has_version(pages->conn->http->loop, body->source.key, body->source.version)) {
        pages->damaged = body->source.start / pages->record.page_bytes + 1;
        pages->losses++;
    }
    pages->state = pages->state == STATE_FIRST_READ ? STATE_SEARCHING : STATE_SENDING;
    return true;
}

/* ---- page fills ----------------------------------------------------------------------------- */

/* Returns the bytes of the rest that only a page fill can supply. */
static struct gb_origin_span find_missing(struct gb_http_pages *pages)
{
    if (pages->losses >= LOSSES_MAX) {
        return pages->rest;
    }
    struct gb_origin_span missing =
        gb_http_page_fills_find_missing(pages->conn->http->loop, &pages->record, pages->rest);
    if (pages->damaged != 0) {
        missing.end = missing.first < missing.end ? missing.end : pages->rest.first + 1;
        missing.first = pages->rest.first;
    }
    return missing;
}

static unsigned count_setbacks(const struct gb_http_pages *pages)
{
    return pages->failed_joins + pages->repeated_searches;
}

/* Starts or joins a page fill for the missing bytes, and makes it the request's follower.
 * Errors: as gb_http_origin_fetch. */
static int request_page_fill(struct gb_http_pages *pages, struct gb_origin_span missing,
                             enum gb_origin_purpose purpose)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    const bool bypasses = pages->losses >= LOSSES_MAX;
    /* Another client's page fill can renew a stale record, unless that has been tried. */
    const bool must_validate =
        origin->stored.state == GB_HTTP_STORED_PARTIAL_STALE &&
        (origin->restarts > 0 || conn->request.fields.cache_control.no_cache);
    struct gb_origin_fetch_args args = {
        .purpose = purpose,
        .pages = {gb_http_page_fills_align(&pages->record, missing), missing, pages->damaged},
        .unshared = bypasses || must_validate || pages->damaged != 0 || count_setbacks(pages) > 0 ||
                    origin->repair.tries > 0,
        .unstored = bypasses,
    };
    /* So long a page fill could evict the stored pages of its own response. */
    const uint64_t store_bytes = conn->http->loop->context->disk_bytes;
    if (missing.end - missing.first > store_bytes / 4 &&
        pages->rest.end - pages->rest.first > store_bytes / 2) {
        args.pages.requested = gb_http_page_fills_align(&pages->record, pages->rest);
    }
    /* After a try without progress, do not risk the bytes before the missing one again. */
    if (bypasses || origin->repair.tries > 0) {
        args.pages.requested.first = missing.first;
    }
    if (!gb_http_page_fills_are_allowed(conn)) {
        args.pages.requested = pages->range;
    }
    int rc = gb_http_page_fills_request(conn, &args, &origin->follower);
    if (rc >= 0) {
        pages->fetched = missing;
        conn->request.fetched = true;
        origin->status.forward =
            origin->status.forward != NULL ? origin->status.forward : "partial";
    }
    return rc;
}

/* Requests the missing bytes again, during the response. Returns false if the request has to wait,
 * or its connection has been closed. */
static bool repair(struct gb_http_pages *pages)
{
    struct gb_http_conn *conn = pages->conn;
    gb_http_streams_end(conn, &pages->streams);
    if (!gb_http_repair_may_try(conn, pages->rest.first)) {
        return false;
    }
    struct gb_origin_span missing = find_missing(pages);
    missing.end = missing.first < missing.end ? missing.end : pages->rest.first + 1;
    missing.first = pages->rest.first;
    const int rc = request_page_fill(pages, missing, GB_ORIGIN_FOR_REPAIR);
    if (rc == -EAGAIN) {
        return false; /* it waits for admission, so this was no try */
    }
    conn->request.origin->repair.tries++;
    return true;
}

/* ---- sending -------------------------------------------------------------------------------- */

/* Sends bytes from the store. Returns false if the request has to wait. */
static bool send_stored(struct gb_http_pages *pages)
{
    const bool complete = gb_http_body_send(pages->conn);
    pages->rest.first = pages->conn->request.body.send_offset;
    if (complete) {
        return true;
    }
    return end_reading(pages);
}

/* Sends bytes from a page fill's window. Returns false if the client accepts no more. */
static bool send_fetched(struct gb_http_pages *pages, struct gb_origin_follower *page_fill)
{
    struct gb_http_conn *conn = pages->conn;
    const uint64_t end = gb_min(pages->rest.end, gb_origin_facts(page_fill).received);
    return gb_http_origin_relay(conn, page_fill, &pages->rest.first, end) != GB_ORIGIN_WAIT;
}

/* Sends the next bytes from the best source. Returns false if the request has to wait. */
static bool send_next(struct gb_http_pages *pages)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    if (pages->state == STATE_SENDING_STORED) {
        return send_stored(pages);
    }
    enum gb_origin_place place;
    struct gb_origin_follower *page_fill =
        gb_http_streams_want(conn, &pages->streams, pages->rest, &place);
    /* The page fill that was requested for the damaged page has brought it. */
    if (pages->fetched.first == pages->rest.first &&
        (place == GB_ORIGIN_PLACE_WINDOW || place == GB_ORIGIN_PLACE_PASSED)) {
        pages->damaged = 0;
    }
    if (gb_http_response_is_blocked(conn)) {
        return false;
    }
    if (place == GB_ORIGIN_PLACE_WINDOW) {
        return send_fetched(pages, page_fill);
    }
    if (begin_reading(pages)) {
        return true;
    }
    if (place == GB_ORIGIN_PLACE_COMING) {
        if (page_fill == origin->follower && pages->losses < LOSSES_MAX &&
            gb_page_fill_span(page_fill).end > 0) {
            gb_http_streams_consider(conn, &pages->streams, pages->rest);
        }
        return false;
    }
    if (place == GB_ORIGIN_PLACE_PASSED) {
        pages->losses++; /* the page has left the window, and the store does not have it */
    }
    return repair(pages);
}

/* Writes as much of the body as possible. Returns true when the body is complete. */
static bool produce_body(struct gb_http_conn *conn)
{
    struct gb_http_pages *pages = conn->request.origin->pages;
    GB_ASSERT(pages->state == STATE_SENDING || pages->state == STATE_SENDING_STORED);
    const bool has_page_fills = conn->request.origin->follower != NULL || pages->streams.count > 0;
    gb_download_set_source(conn->socket, has_page_fills ? GB_BUFFER_LIMIT_FROM_ORIGIN
                                                        : GB_BUFFER_LIMIT_FROM_SERVER);
    while (pages->rest.first < pages->rest.end && !gb_conn_is_closed(conn->socket)) {
        if (!send_next(pages)) {
            break;
        }
    }
    GB_DEV_ASSERT(pages->rest.first <= pages->rest.end && pages->rest.end == pages->range.end);
    if (pages->state == STATE_SENDING_STORED || gb_http_response_is_blocked(conn)) {
        enum gb_origin_place place;
        (void)gb_http_streams_want(conn, &pages->streams, pages->rest, &place);
        pages->streams.since.ms = 0;
    }
    return pages->rest.first == pages->rest.end;
}

/* ---- before the response begins ------------------------------------------------------------- */

static enum gb_http_outcome suspend(struct gb_http_conn *conn)
{
    gb_http_suspend(conn);
    return GB_HTTP_PENDING;
}

/* Gives up on the pages, and lets the origin respond to the client's own request. */
static enum gb_http_outcome fall_back(struct gb_http_conn *conn)
{
    gb_http_pages_clean(conn);
    if (conn->request.s3 != NULL) {
        return gb_http_origin_forward(conn);
    }
    return gb_http_origin_request_own(conn);
}

/* Handles a request for pages that has not become a page fill for this client. */
static enum gb_http_outcome handle_failed_page_fill(struct gb_http_pages *pages,
                                                    enum gb_origin_state state)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    if (state == GB_ORIGIN_FAILED && gb_origin_failure_status(origin->follower) != 502) {
        return gb_http_origin_respond_failure(conn);
    }
    /* The response to another client proves nothing about this one. */
    if (!gb_origin_is_first(origin->follower)) {
        gb_http_origin_leave(origin);
        pages->failed_joins++;
        pages->state = STATE_SEARCHING;
        return GB_HTTP_PENDING;
    }
    /* The origin may have refused because orphans use up its connection limit. */
    if (gb_http_origin_end_orphans(conn)) {
        return fall_back(conn);
    }
    if (state == GB_ORIGIN_RESPONDED) {
        gb_http_pages_clean(conn);
        return gb_http_origin_respond(conn);
    }
    if (conn->request.s3 != NULL &&
        gb_origin_page_result(origin->follower) == GB_ORIGIN_MATCH_OTHER_VERSION) {
        gb_http_origin_leave(origin);
        gb_http_pages_clean(conn);
        return gb_http_origin_restart(conn);
    }
    return fall_back(conn);
}

/* Gives the response the headers of a page fill that has just renewed the record. Returns false if
 * memory is short. */
static bool adopt_headers(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_object *object = &conn->request.lookup.object;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    const struct goblin_info info = {.size = facts.record.size,
                                     .expires_ms = facts.expires_ms,
                                     .version =
                                         facts.version != 0 ? facts.version : object->info.version};
    gb_http_origin_keep_cookies(origin);
    gb_http_object_fill(object, &info, facts.meta);
    origin->stored.state = GB_HTTP_STORED_NONE;
    return object->meta != NULL && object->kept.record.id != 0;
}

/* Puts the request's page fill into Cache-Status, unless that already has a status from the
 * origin. */
static void report_page_fill(struct gb_http_origin *origin)
{
    if (origin->status.forward_status == 0) {
        origin->status.forward_status = gb_page_fill_status(origin->follower);
        origin->status.collapsed = !gb_origin_is_first(origin->follower);
    }
}

/* Accepts the requested page fill, whose headers have matched. Returns false, and sets *outcome, if
 * the request cannot continue with it. */
static bool accept_page_fill(struct gb_http_pages *pages, enum gb_http_outcome *outcome)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    /* Another client's page fill renews a stale record, which then has to be evaluated again. */
    const bool is_own = gb_origin_is_first(origin->follower);
    if (!is_own && origin->stored.state == GB_HTTP_STORED_PARTIAL_STALE) {
        gb_http_pages_clean(conn);
        *outcome = gb_http_origin_start_over(conn);
        return false;
    }
    pages->state = STATE_SEARCHING;
    report_page_fill(origin);
    if (is_own && conn->request.s3 == NULL) {
        const bool is_adopted = adopt_headers(conn);
        if (!is_adopted) {
            *outcome = gb_http_respond_error(conn, -ENOMEM);
            return false;
        }
    }
    return true;
}

/* Waits for the headers of the request's page fill. Returns true if they have matched. Otherwise
 * sets *outcome. */
static bool await_page_fill(struct gb_http_pages *pages, enum gb_http_outcome *outcome)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    const enum gb_origin_state state = gb_origin_state(origin->follower);
    if (state == GB_ORIGIN_REQUESTING) {
        *outcome = suspend(conn);
        return false;
    }
    if (state != GB_ORIGIN_RESPONDED ||
        gb_origin_facts(origin->follower).role != GB_ORIGIN_ROLE_PAGE_FILL) {
        *outcome = handle_failed_page_fill(pages, state);
        return false;
    }
    if (pages->state == STATE_AWAITING_FILL) {
        return accept_page_fill(pages, outcome);
    }
    /* The page fill has been accepted before, or has made the record. An S3 reader with a stored
     * grant has not reported the latter yet. */
    report_page_fill(origin);
    return true;
}

/* Replaces the client's own page fill by an earlier one that delivers the same bytes. Clients that
 * must each be validated or authorized by the origin then still share one transfer. Returns what is
 * missing by then. */
static struct gb_origin_span prefer_earlier_page_fill(struct gb_http_pages *pages)
{
    struct gb_http_origin *origin = pages->conn->request.origin;
    struct gb_origin_span missing = find_missing(pages);
    if (missing.end - missing.first <= pages->record.page_bytes || pages->losses > 0 ||
        !gb_origin_facts(origin->follower).storing) {
        return missing;
    }
    /* A page fill on another loop may have stored and passed the first missing page since the
     * search. */
    struct gb_origin_follower *earlier = NULL;
    uint64_t tried = 0;
    do {
        tried = missing.first;
        earlier = gb_page_fill_follow_earlier(origin->follower, missing);
        missing = earlier == NULL ? find_missing(pages) : missing;
    } while (missing.first > tried);
    if (earlier != NULL && gb_page_fill_delivers(earlier, missing)) {
        gb_http_origin_leave(origin);
        origin->follower = earlier;
    } else {
        gb_origin_leave(earlier);
    }
    return missing;
}

/* Makes sure that a page fill whose headers have matched covers the missing bytes. Returns true if
 * one does, or none is missing. Otherwise sets *outcome. */
static bool secure_bytes(struct gb_http_pages *pages, enum gb_http_outcome *outcome)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->follower != NULL) {
        const bool has_matched = await_page_fill(pages, outcome);
        if (!has_matched) {
            return false;
        }
    }
    GB_DEV_ASSERT(pages->state == STATE_SEARCHING);
    const bool is_own = origin->follower != NULL && gb_origin_is_first(origin->follower);
    struct gb_origin_span missing;
    if (is_own) {
        missing = prefer_earlier_page_fill(pages);
    } else {
        missing = find_missing(pages);
    }
    if (origin->follower != NULL &&
        (missing.first == missing.end || gb_page_fill_delivers(origin->follower, missing))) {
        pages->fetched = pages->fetched.end > 0 ? pages->fetched : missing;
        return true;
    }
    gb_http_origin_leave(origin);
    const bool is_stale = origin->stored.state == GB_HTTP_STORED_PARTIAL_STALE;
    if (missing.first == missing.end && !is_stale) {
        return true;
    }
    if (conn->request.fields.cache_control.only_if_cached) {
        conn->request.tier = GB_METRICS_TIER_miss;
        *outcome = gb_http_respond_text(conn, 504, "not in the cache");
    } else if (missing.first == missing.end) {
        gb_http_pages_clean(conn);
        *outcome = gb_http_origin_start_over(conn);
    } else if (!gb_http_page_fills_are_allowed(conn) ||
               (origin->paging == GB_HTTP_PAGING_RESTARTED && conn->request.s3 == NULL)) {
        *outcome = fall_back(conn);
    } else {
        origin->status.forward_status = 0; /* Cache-Status reports the new page fill */
        const int rc = request_page_fill(pages, missing, GB_ORIGIN_FOR_CLIENT);
        if (rc >= 0) {
            pages->state = STATE_AWAITING_FILL;
        }
        if (rc >= 0 || rc == -EEXIST) {
            *outcome = GB_HTTP_PENDING;
        } else {
            *outcome = gb_http_origin_handle_error(conn, rc);
        }
    }
    return false;
}

/* Responds to several ranges, whose pages are all stored, once the first bytes have been read. */
static enum gb_http_outcome serve_ranges(struct gb_http_conn *conn)
{
    const struct gb_http_body *body = &conn->request.body;
    gb_http_body_read(conn);
    if (body->count > 0) {
        return gb_http_get_respond(conn);
    }
    if (body->error != 0) {
        return fall_back(conn);
    }
    return suspend(conn);
}

/* Prepares the body for several ranges. Their own request follows if a page is missing. */
static enum gb_http_outcome begin_ranges(struct gb_http_conn *conn,
                                         const struct gb_http_ranges *ranges)
{
    gb_http_origin_leave(conn->request.origin);
    if (conn->request.origin->stored.state == GB_HTTP_STORED_PARTIAL_STALE ||
        lacks_pages(conn, ranges)) {
        return fall_back(conn);
    }
    if (gb_http_get_init_body(conn, ranges) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    conn->request.body.source.end = 0; /* so that the first read locates its page */
    conn->request.body.locate = locate_page;
    conn->request.origin->pages->state = STATE_RANGES;
    return GB_HTTP_PENDING;
}

/* Evaluates the client's conditions and range, and responds if no page is needed. Otherwise creates
 * the paging state. */
static enum gb_http_outcome begin_paging(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    struct gb_http_object *object = &request->lookup.object;
    struct gb_http_ranges ranges;
    object->info.size = object->kept.record.size;
    if (gb_http_get_select(conn, &ranges) == GB_HTTP_RESPONDED) {
        return GB_HTTP_RESPONDED;
    }
    struct gb_http_pages *pages = origin->pages = malloc(sizeof(*pages));
    if (pages == NULL) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    *pages = (struct gb_http_pages){
        .conn = conn,
        .state = STATE_SEARCHING,
        .record = object->kept.record,
        .range = span_of(ranges.at[0]),
    };
    if (origin->follower != NULL && gb_origin_is_first(origin->follower)) {
        const struct gb_origin_span body = pages->fetched = gb_page_fill_span(origin->follower);
        /* An origin may send less than the range that was requested. */
        if (request->status == 206 && body.first <= pages->range.first &&
            pages->range.first < body.end) {
            pages->range.end = gb_min(pages->range.end, body.end);
        }
        if (body.first < body.end) {
            gb_http_page_fills_complete_edges(conn, body);
        }
    }
    pages->rest = pages->range;
    if (ranges.count > 1) {
        return begin_ranges(conn, &ranges);
    }
    return GB_HTTP_PENDING;
}

/* Returns whether the response's first bytes are available, or a page fill will deliver them. Waits
 * for a read from the store, so that after a read error the request can still fall back. */
static bool await_first_bytes(struct gb_http_pages *pages, enum gb_http_outcome *outcome)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    enum gb_origin_place place;
    (void)gb_http_streams_want(conn, &pages->streams, pages->rest, &place);
    bool needs_origin = pages->state == STATE_SEARCHING;
    if (needs_origin && place != GB_ORIGIN_PLACE_WINDOW) {
        needs_origin = !begin_reading(pages);
    }
    if (needs_origin) {
        if (place <= GB_ORIGIN_PLACE_COMING) {
            return true;
        }
        /* The page has gone since the search, or the page fill has broken: search again. */
        pages->repeated_searches++;
        if (count_setbacks(pages) > SETBACKS_MAX) {
            *outcome = fall_back(conn);
        } else {
            *outcome = GB_HTTP_PENDING;
        }
        if (origin->pages != NULL) {
            gb_http_origin_leave(origin);
        }
        return false;
    }
    gb_http_body_read(conn);
    if (conn->request.body.count > 0) {
        return true;
    }
    if (end_reading(pages)) {
        *outcome = GB_HTTP_PENDING;
    } else {
        *outcome = suspend(conn);
    }
    return false;
}

/* Sends the response's headers. From here on the request cannot fall back. */
static enum gb_http_outcome begin_response(struct gb_http_pages *pages)
{
    struct gb_http_conn *conn = pages->conn;
    struct gb_http_origin *origin = conn->request.origin;
    /* No page fill is unchecked: a request for pages becomes a page fill only if its headers
     * match. */
    GB_ASSERT(pages->state == STATE_SEARCHING || pages->state == STATE_FIRST_READ);
    GB_DEV_ASSERT(origin->follower == NULL ||
                  gb_origin_facts(origin->follower).role == GB_ORIGIN_ROLE_PAGE_FILL);
    /* The first byte is stored, or a page fill delivers it. */
    GB_DEV_ASSERT(pages->state == STATE_FIRST_READ || origin->follower != NULL);
    GB_ASSERT(pages->rest.first == pages->range.first);
    pages->state = pages->state == STATE_FIRST_READ ? STATE_SENDING_STORED : STATE_SENDING;
    const struct gb_http_range range = {pages->range.first, pages->range.end - pages->range.first};
    struct gb_http_response *response = gb_http_response_produced(conn, range.len, produce_body);
    gb_origin_queue_entry_cancel(&origin->queue_entry);
    gb_http_get_add_headers(conn, response, &range);
    return gb_http_respond(conn, conn->request.status, response);
}

enum gb_http_outcome gb_http_pages_serve(struct gb_http_conn *conn)
{
    struct gb_http_pages *pages = conn->request.origin->pages;
    enum gb_http_outcome outcome = GB_HTTP_PENDING;
    if (pages == NULL) {
        if (is_beyond_encoded_size(conn)) {
            return gb_http_origin_forward(conn);
        }
        return begin_paging(conn);
    }
    GB_DEV_ASSERT(pages->state != STATE_SENDING && pages->state != STATE_SENDING_STORED);
    if (pages->state == STATE_RANGES) {
        return serve_ranges(conn);
    }
    if (pages->state != STATE_FIRST_READ && !secure_bytes(pages, &outcome)) {
        return outcome;
    }
    if (await_first_bytes(pages, &outcome)) {
        return begin_response(pages);
    }
    return outcome;
}

void gb_http_pages_clean(struct gb_http_conn *conn)
{
    struct gb_http_pages *pages = conn->request.origin->pages;
    if (pages == NULL) {
        return;
    }
    gb_http_streams_end(conn, &pages->streams);
    conn->request.body.locate = NULL;
    conn->request.body.multipart = false;
    conn->request.origin->pages = NULL;
    free(pages);
}
