/* Requests the page fills of a paged response. See http_page_fills.h. */
#include "server/http/proxy/http_page_fills.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/bits.h"
#include "server/http/proxy/http_origin.h"
#include "server/origin/origin_paging.h"

/* Stored pages that one search skips, which takes some milliseconds. After so many in a row, the
 * rest counts as stored, and a hole there needs a repair. */
#define SCANNED_MAX 65536u

#define DISTANT_MS 250 /* that a client waits for a page fill to reach its position */

#define PART_MIN_BYTES      (16 * GB_MIB)
/* Parallel page fills start once one has delivered less than this rate for SLOW_MS, while the loop
 * had a quarter of its time left. Otherwise the server's own work is the limit, and parts that go
 * through the store would only add to that. */
#define SLOW_BYTES_PER_MS   (150 * GB_KIB)
#define SLOW_MS             50
/* The client must also have received this much, which a socket that is not read does not accept. */
#define DELIVERED_MIN_BYTES GB_MIB

/* ---- one page fill --------------------------------------------------------------------------- */

struct gb_http_text gb_http_page_fills_range(char text[GB_HTTP_PAGE_FILLS_RANGE_MAX],
                                             struct gb_origin_span span)
{
    char last[24] = "";
    if (span.end < INT64_MAX) {
        (void)snprintf(last, sizeof(last), "%" PRIu64, span.end - 1);
    }
    (void)snprintf(text, GB_HTTP_PAGE_FILLS_RANGE_MAX, "Range:bytes=%" PRIu64 "-%s\n", span.first,
                   last);
    return gb_http_text_of(text);
}

struct gb_origin_span gb_http_page_fills_find_missing(struct gb_loop *loop,
                                                      const struct gb_origin_record *record,
                                                      struct gb_origin_span span)
{
    const uint64_t page_bytes = record->page_bytes;
    uint64_t first = span.first / page_bytes;
    uint64_t end = span.first < span.end ? (span.end - 1) / page_bytes + 1 : first;
    const uint64_t limit = gb_min(end, first + SCANNED_MAX);
    while (first < limit && gb_origin_paging_find(loop, record, first, NULL)) {
        first++;
    }
    if (first == limit) {
        return (struct gb_origin_span){span.end, span.end};
    }
    for (unsigned i = 0;
         first + 1 < end && i < SCANNED_MAX && gb_origin_paging_find(loop, record, end - 1, NULL);
         i++) {
        end--;
    }
    return (struct gb_origin_span){gb_max(span.first, first * page_bytes),
                                   gb_min(span.end, end * page_bytes)};
}

struct gb_origin_span gb_http_page_fills_align(const struct gb_origin_record *record,
                                               struct gb_origin_span span)
{
    const uint64_t page_bytes = record->page_bytes;
    const uint64_t last = span.end - 1;
    return (struct gb_origin_span){span.first - span.first % page_bytes,
                                   gb_min(last - last % page_bytes + page_bytes, record->size)};
}

bool gb_http_page_fills_are_allowed(const struct gb_http_conn *conn)
{
    return conn->request.origin->client.signed_parts < GB_ORIGIN_SIGNED_FIELDS;
}

/* Returns a copy of the request's headers without Accept-Encoding, for the caller to free, if the
 * record is unencoded and does not vary by that header. nginx compresses without Vary by default.
 * Such a record then also serves clients that accept gzip, and their page fills must not bring
 * compressed bytes. Otherwise returns NULL. */
static char *omit_accept_encoding(const struct gb_http_conn *conn, struct goblin_slice meta)
{
    const struct gb_http_text lines = conn->request.origin->headers.lines;
    const struct gb_http_text header = GB_HTTP_TEXT("Accept-Encoding");
    struct gb_origin_kept record;
    gb_origin_kept_read(&record, meta.data, meta.len, 0);
    if (gb_origin_head_find(lines, header).at == NULL || !gb_http_page_fills_are_allowed(conn) ||
        gb_origin_match_encoding(record.lines).len > 0 ||
        gb_origin_head_varies_by(record.lines, header)) {
        return NULL;
    }
    char *copy = strndup(lines.at, lines.len);
    struct gb_http_text name;
    struct gb_http_text value;
    for (struct gb_http_text rest = gb_http_text_of(copy);
         gb_origin_head_next(&rest, &name, &value);) {
        if (gb_http_text_same_name(name, header)) {
            copy[name.at - copy] = ' '; /* a line that begins with a blank is skipped */
        }
    }
    return copy;
}

int gb_http_page_fills_request(struct gb_http_conn *conn, struct gb_origin_fetch_args *args,
                               struct gb_origin_follower **out)
{
    const struct gb_http_request *request = &conn->request;
    const struct gb_http_origin *origin = request->origin;
    const struct gb_http_object *object = &request->lookup.object;
    char range[GB_HTTP_PAGE_FILLS_RANGE_MAX];
    int rc = gb_http_origin_build_headers(conn);
    if (rc < 0) {
        return rc;
    }
    args->role = GB_ORIGIN_ROLE_PAGES;
    args->key = (struct goblin_slice){request->key, request->key_len};
    args->base = (struct goblin_slice){request->key, origin->base_len};
    args->meta = (struct goblin_slice){object->meta, object->info.meta_len};
    /* An S3 record is never deleted, since a versionId may still name its version. */
    args->version = request->s3 == NULL ? object->info.version : 0;
    args->old_use = origin->stored.state == GB_HTTP_STORED_PARTIAL_STALE ? GB_ORIGIN_OLD_STALE
                                                                         : GB_ORIGIN_OLD_FRESH;
    args->control = request->fields.cache_control;
    args->authorized = origin->client.authorized;
    args->with_cookie = origin->client.has_cookie;
    /* The origin has sent the whole object before, but may refuse ranges. */
    const bool is_whole = args->purpose == GB_ORIGIN_FOR_REPAIR &&
                          origin->status.forward_status == 200 &&
                          gb_http_repair_omits_range(&origin->repair);
    if (!gb_http_page_fills_are_allowed(conn)) {
        args->range = origin->headers.range;
        args->conditions = origin->headers.conditions;
    } else if (!is_whole) {
        args->range = gb_http_page_fills_range(range, args->pages.requested);
    }
    char *lines = omit_accept_encoding(conn, args->meta);
    args->lines = gb_http_text_of(lines);
    rc = gb_http_origin_fetch(conn, args, out);
    args->range = args->lines = GB_HTTP_TEXT("");
    free(lines);
    return rc;
}

/* Starts or joins an optional page fill. Returns NULL if that is impossible, or `span` is empty. */
static struct gb_origin_follower *request_optional(struct gb_http_conn *conn,
                                                   enum gb_origin_purpose purpose,
                                                   struct gb_origin_span span, bool may_join)
{
    const struct gb_origin_record *record = &conn->request.lookup.object.kept.record;
    struct gb_origin_follower *page_fill = NULL;
    if (span.first < span.end) {
        struct gb_origin_fetch_args args = {
            .purpose = purpose,
            .unshared = !may_join,
            .pages = {.requested = gb_http_page_fills_align(record, span), .missing = span},
        };
        (void)gb_http_page_fills_request(conn, &args, &page_fill);
    }
    return page_fill;
}

void gb_http_page_fills_complete_edges(struct gb_http_conn *conn, struct gb_origin_span body)
{
    const struct gb_origin_record *record = &conn->request.lookup.object.kept.record;
    const struct gb_origin_span whole = gb_http_page_fills_align(record, body);
    struct gb_origin_span edges[] = {
        {whole.first, whole.first < body.first ? whole.first + 1 : whole.first},
        {body.end < whole.end ? whole.end - 1 : whole.end, whole.end},
    };
    /* One request serves for both if no complete page is between them. */
    if (edges[0].first < edges[0].end && edges[1].first < edges[1].end &&
        whole.end - whole.first <= 2 * record->page_bytes) {
        edges[0].end = edges[1].first = whole.end;
    }
    for (size_t i = 0; i < 2 && gb_http_page_fills_are_allowed(conn); i++) {
        const struct gb_origin_span missing =
            gb_http_page_fills_find_missing(conn->http->loop, record, edges[i]);
        if (missing.first < missing.end) {
            gb_origin_leave(request_optional(conn, GB_ORIGIN_FOR_STORE,
                                             gb_http_page_fills_align(record, missing), true));
        }
    }
}

/* ---- parallel page fills --------------------------------------------------------------------- */

/* Divides `rest` into parts, and starts a page fill for each but the first, which the request's
 * follower delivers. If the store has no space for all of `rest`, the last part is longer than the
 * others: its page fill keeps the client's pace, and is divided again when the client gets
 * there. */
static void split(struct gb_http_conn *conn, struct gb_http_streams *streams,
                  struct gb_origin_span rest)
{
    struct gb_origin *origin = conn->http->origin;
    const struct gb_origin_record *record = &conn->request.lookup.object.kept.record;
    /* The page fills of a larger object may evict its stored pages before the client gets there. */
    const bool fits = record->size <= conn->http->loop->context->disk_bytes / 2;
    const uint64_t page_bytes = record->page_bytes;
    const uint64_t first = rest.first - rest.first % page_bytes;
    const uint64_t bytes = gb_origin_reserve_store(origin, conn->http->loop, rest.end - first);
    const uint64_t count =
        gb_min(gb_origin_options(origin)->streams, bytes / gb_max(PART_MIN_BYTES, page_bytes));
    if (count > 1) {
        streams->parts = calloc(count - 1, sizeof(*streams->parts));
    } else {
        streams->parts = NULL;
    }
    if (streams->parts == NULL) {
        gb_origin_release_store(origin, bytes);
        return;
    }
    const uint64_t pages = bytes / page_bytes;
    streams->reserved_bytes = bytes;
    streams->count = (unsigned)count - 1;
    streams->first = first + pages / count * page_bytes;
    for (uint64_t i = 1; i < count; i++) {
        struct gb_http_part *part = &streams->parts[i - 1];
        const struct gb_origin_span span = {
            first + pages * i / count * page_bytes,
            i + 1 < count ? first + pages * (i + 1) / count * page_bytes : rest.end};
        part->span = fits ? gb_http_page_fills_find_missing(conn->http->loop, record, span) : span;
        part->page_fill = request_optional(conn, GB_ORIGIN_FOR_SPEED, part->span, fits);
    }
}

/* Starts a page fill for all of `rest`, which takes over if it matches. */
static void overtake(struct gb_http_conn *conn, struct gb_http_streams *streams,
                     struct gb_origin_span rest)
{
    streams->parts = calloc(1, sizeof(*streams->parts));
    if (streams->parts != NULL) {
        streams->count = 1;
        streams->first = rest.first;
        streams->parts[0] =
            (struct gb_http_part){rest, request_optional(conn, GB_ORIGIN_FOR_SPEED, rest, false)};
    }
}

/* Handles a client that is far ahead of its page fill. */
static void await_distant(struct gb_http_conn *conn, struct gb_http_streams *streams,
                          struct gb_origin_span rest)
{
    if (streams->ahead_ms == 0) {
        streams->ahead_ms = conn->http->loop->now_ms;
        gb_http_resume_after(conn, DISTANT_MS);
    } else if (!gb_http_is_paused(conn)) {
        overtake(conn, streams, rest);
    }
}

static int64_t thread_cpu_ms(void)
{
    struct timespec used = {};
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (int64_t)used.tv_sec * 1000 + used.tv_nsec / 1000000;
}

static bool is_origin_slow(struct gb_http_progress since, struct gb_http_progress now)
{
    const int64_t elapsed_ms = now.ms - since.ms;
    return since.ms != 0 && now.at - since.at < (uint64_t)elapsed_ms * SLOW_BYTES_PER_MS &&
           now.cpu_ms - since.cpu_ms < elapsed_ms / 4 * 3;
}

void gb_http_streams_consider(struct gb_http_conn *conn, struct gb_http_streams *streams,
                              struct gb_origin_span rest)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const int64_t now_ms = conn->http->loop->now_ms;
    if (streams->count > 0 || !gb_http_page_fills_are_allowed(conn)) {
        return;
    }
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    rest.end = gb_max(rest.first, gb_min(rest.end, gb_page_fill_span(origin->follower).end));
    /* A client gets ahead of its own page fill by reading the stored pages between two holes. */
    const uint64_t far_bytes = gb_max(facts.first ? PART_MIN_BYTES : 0, facts.record.page_bytes);
    if (rest.first >= facts.received + far_bytes &&
        (!facts.first || gb_origin_options(conn->http->origin)->streams > 1)) {
        await_distant(conn, streams, rest);
        return;
    }
    /* Only one reader of a page fill divides it. The others then find those parts in the store. */
    if (rest.end - rest.first < 2 * PART_MIN_BYTES || !facts.storing || !facts.first) {
        return;
    }
    if (streams->since.ms != 0 && now_ms - streams->since.ms < SLOW_MS) {
        return;
    }
    const int64_t delivered = 1 + gb_conn_delivered(conn->socket);
    const struct gb_http_progress now = {now_ms, thread_cpu_ms(), rest.first};
    streams->delivered = streams->delivered != 0 ? streams->delivered : delivered;
    if (is_origin_slow(streams->since, now) &&
        delivered - streams->delivered >= (int64_t)DELIVERED_MIN_BYTES) {
        split(conn, streams, rest);
    }
    streams->since = now;
}

/* Returns whether the part is stored, or a page fill that has matched is storing it. */
static bool is_covered(const struct gb_http_part *part)
{
    if (part->page_fill == NULL) {
        return part->span.first == part->span.end;
    }
    return gb_page_fill_span(part->page_fill).end >= part->span.end &&
           gb_origin_facts(part->page_fill).storing;
}

/* Leaves all parallel page fills if the origin has refused one, and the first page fill can still
 * deliver everything. They would keep the origin at its limit, at the expense of other clients. */
static void yield_if_refused(struct gb_http_streams *streams,
                             const struct gb_origin_follower *first)
{
    bool is_refused = false;
    for (unsigned i = 0; i < streams->count; i++) {
        const struct gb_origin_follower *page_fill = streams->parts[i].page_fill;
        is_refused = is_refused || (page_fill != NULL && gb_origin_failure_status(page_fill) != 0);
    }
    if (is_refused && first != NULL && gb_page_fill_span(first).end > 0) {
        for (unsigned i = 0; i < streams->count; i++) {
            gb_origin_leave(streams->parts[i].page_fill);
            streams->parts[i].page_fill = NULL;
        }
    }
}

/* Reports `wanted` to a page fill, and leaves it if it has nothing more for the client. Makes it
 * *best if it is closer to the first byte than *place. */
static void want(struct gb_http_conn *conn, struct gb_origin_follower **page_fill,
                 struct gb_origin_span wanted, struct gb_origin_follower **best,
                 enum gb_origin_place *place)
{
    const enum gb_origin_place own = gb_page_fill_want(*page_fill, wanted);
    /* A client that is behind or slow must not keep the memory of a page fill that has ended. */
    if (conn->request.responded &&
        (own != GB_ORIGIN_PLACE_WINDOW || gb_http_response_is_blocked(conn)) &&
        gb_page_fill_is_spent(*page_fill)) {
        gb_origin_leave(*page_fill);
        *page_fill = NULL;
    } else if (own < *place) {
        *best = *page_fill;
        *place = own;
    }
}

struct gb_origin_follower *gb_http_streams_want(struct gb_http_conn *conn,
                                                struct gb_http_streams *streams,
                                                struct gb_origin_span rest,
                                                enum gb_origin_place *place)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_origin_follower *best = NULL;
    *place = GB_ORIGIN_PLACE_NOWHERE;
    yield_if_refused(streams, origin->follower);
    /* The page fill of the last part takes over when the client reaches it. */
    struct gb_http_part *last = streams->count > 0 ? &streams->parts[streams->count - 1] : NULL;
    if (streams->count > 0 && last->page_fill != NULL && rest.first >= last->span.first &&
        is_covered(last)) {
        gb_http_origin_leave(origin);
        origin->follower = last->page_fill;
        last->page_fill = NULL;
        gb_http_streams_end(conn, streams);
    }
    /* The first page fill continues to the end of the last part that no other page fill covers. */
    uint64_t needed_end = streams->count > 0 ? streams->first : rest.end;
    for (unsigned i = 0; i < streams->count; i++) {
        struct gb_http_part *part = &streams->parts[i];
        const bool was_covered = is_covered(part);
        if (part->page_fill != NULL) {
            want(conn, &part->page_fill, (struct gb_origin_span){rest.first, part->span.end}, &best,
                 place);
        }
        if (was_covered && part->page_fill == NULL) {
            part->span.first = part->span.end;
        }
        needed_end = was_covered ? needed_end : part->span.end;
    }
    if (origin->follower != NULL) {
        want(conn, &origin->follower, (struct gb_origin_span){rest.first, needed_end}, &best,
             place);
    }
    return best;
}

void gb_http_streams_end(struct gb_http_conn *conn, struct gb_http_streams *streams)
{
    for (unsigned i = 0; i < streams->count; i++) {
        gb_origin_leave(streams->parts[i].page_fill);
    }
    free(streams->parts);
    gb_origin_release_store(conn->http->origin, streams->reserved_bytes);
    *streams = (struct gb_http_streams){};
}
