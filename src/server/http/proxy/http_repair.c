/* Finishes a response that has lost its source. See http_repair.h. */
#include "server/http/proxy/http_repair.h"

#include <errno.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_page_fills.h"

#define TRIES_MAX    6u
#define PAUSE_MS     100 /* quadruples with each try */
#define PAUSE_MAX_MS 6000

/* The most bytes that the second try skips, because it requests the whole object. That helps with
 * origins that refuse ranges. */
#define SKIP_MAX_BYTES (64 * GB_MIB)

bool gb_http_repair_may_try(struct gb_http_conn *conn, uint64_t at)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_repair *repair = &origin->repair;
    if (at != repair->at) {
        *repair = (struct gb_http_repair){.at = at};
    }
    if (origin->follower != NULL && gb_origin_state(origin->follower) == GB_ORIGIN_FAILED) {
        repair->result = gb_origin_page_result(origin->follower);
        /* The client has already waited for as long as --origin-timeout allows. */
        repair->tries =
            gb_origin_failure_status(origin->follower) == 504 ? TRIES_MAX : repair->tries;
    }
    gb_origin_leave(origin->follower);
    origin->follower = NULL;
    repair->offset = UINT64_MAX;
    /* Only another replica can still have the version, and all S3 servers have the same. */
    const bool has_changed = repair->result == GB_ORIGIN_MATCH_OTHER_VERSION;
    if (repair->tries >= TRIES_MAX || (has_changed && conn->request.s3 != NULL)) {
        gb_http_abort(conn, has_changed ? GB_CONN_END_changed : GB_CONN_END_broken);
        return false;
    }
    if (repair->pauses < repair->tries && !has_changed) {
        const uint64_t pause_ms = (uint64_t)PAUSE_MS << 2 * (repair->tries - 1);
        gb_http_resume_after(conn, (int64_t)gb_min(pause_ms, PAUSE_MAX_MS));
    }
    repair->pauses = repair->tries;
    repair->result = GB_ORIGIN_MATCH_ERROR;
    return !gb_http_is_paused(conn);
}

bool gb_http_repair_omits_range(const struct gb_http_repair *repair)
{
    return repair->tries == 1 && repair->at <= SKIP_MAX_BYTES;
}

/* ---- whole responses ------------------------------------------------------------------------ */

/* Returns the bytes that the response still needs, and the representation that it began with. */
static struct gb_origin_part find_rest(const struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_object *object = &conn->request.lookup.object;
    struct gb_origin_part part = {
        .first = origin->relay.at, .request = origin->headers.lines, .is_measured = true};
    part.end = origin->relay.end == UINT64_MAX ? 0 : origin->relay.end;
    if (origin->parked != NULL) {
        part.of = gb_origin_match_head(gb_origin_head(origin->parked),
                                       gb_origin_facts(origin->parked).variant);
    } else {
        part.of = gb_origin_match_kept(&object->kept, object->info.size);
    }
    return part;
}

/* Starts a try, or its wait for admission. A range is not sent for bytes that the origin may have
 * compressed on the fly, nor if it would break a signature. */
static void request_rest(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    const struct gb_origin_part part = find_rest(conn);
    char range[GB_HTTP_PAGE_FILLS_RANGE_MAX];
    struct gb_origin_fetch_args args = {
        .key = {request->key, request->key_len},
        .base = {request->key, origin->base_len},
        .purpose = GB_ORIGIN_FOR_REPAIR,
        .unshared = true,
        .unstored = true,
    };
    const bool is_encoded = request->s3 == NULL && gb_origin_match_encoding(part.of.lines).len > 0;
    if (gb_http_page_fills_are_allowed(conn) && part.end > 0 && !is_encoded &&
        !gb_http_repair_omits_range(&origin->repair)) {
        args.range = gb_http_page_fills_range(range, (struct gb_origin_span){part.first, part.end});
    }
    if (gb_http_origin_fetch(conn, &args, &origin->follower) != -EAGAIN) {
        origin->repair.tries++;
    }
}

/* Returns whether the current try has delivered headers that match. */
static bool check_response(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_repair *repair = &origin->repair;
    if (repair->offset == UINT64_MAX && gb_origin_state(origin->follower) == GB_ORIGIN_RESPONDED) {
        const struct gb_origin_part part = find_rest(conn);
        repair->result = gb_origin_match(gb_origin_options(conn->http->origin), &part,
                                         gb_origin_head(origin->follower));
        if (repair->result == GB_ORIGIN_MATCH_PART || repair->result == GB_ORIGIN_MATCH_WHOLE) {
            repair->offset = repair->result == GB_ORIGIN_MATCH_PART ? part.first : 0;
        }
    }
    return repair->offset != UINT64_MAX;
}

/* Replaces the producer of the response. Returns true when the body is complete. */
static bool produce_body(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_relay *relay = &origin->relay;
    gb_download_set_source(conn->socket, GB_BUFFER_LIMIT_FROM_ORIGIN);
    for (;;) {
        if (origin->follower != NULL && gb_origin_state(origin->follower) == GB_ORIGIN_REQUESTING) {
            return false;
        }
        if (origin->follower != NULL && check_response(conn)) {
            const uint64_t offset = origin->repair.offset;
            uint64_t position = relay->at - offset;
            const uint64_t end = relay->end < UINT64_MAX ? relay->end - offset : UINT64_MAX;
            const ssize_t rc = gb_http_origin_relay(conn, origin->follower, &position, end);
            relay->at = offset + position;
            if (rc == GB_ORIGIN_END || rc == GB_ORIGIN_WAIT) {
                return rc == GB_ORIGIN_END;
            }
        }
        if (!gb_http_repair_may_try(conn, relay->at)) {
            return false;
        }
        request_rest(conn);
        if (origin->queue_entry.state == GB_ORIGIN_QUEUE_ENTRY_WAITING) {
            return false;
        }
    }
}

bool gb_http_repair_begin(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    GB_DEV_ASSERT(origin->parked == NULL);
    const bool is_whole = origin->follower != NULL
                              ? gb_origin_head(origin->follower)->cache.status == 200
                              : request->lookup.object.kept.is_object &&
                                    request->lookup.object.kept.cache.status == 200;
    if (!is_whole || request->lookup.object.etag[0] != '"' ||
        !gb_http_origin_may_fetch_whole(conn) || gb_http_origin_build_headers(conn) < 0) {
        return false;
    }
    origin->parked = origin->follower;
    origin->follower = NULL;
    gb_origin_stop_reading(origin->parked);
    request->fetched = true;
    request->output.produce = produce_body;
    gb_http_resume_after(conn, 0);
    return true;
}

bool gb_http_repair_take_over(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_body *body = &conn->request.body;
    origin->relay.at = body->send_offset;
    origin->relay.end = body->ranges[0].first + body->ranges[0].len;
    if (body->multipart) {
        return false;
    }
    return gb_http_repair_begin(conn);
}
