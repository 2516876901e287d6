/*
 * Relays the response of a fill to the client while it arrives. http_origin.c decides when.
 *
 * If the body's length is known, a single range is cut out of it as it passes. A client that falls
 * behind the fill's window continues from the stored object. If the store has failed, or the
 * origin's connection breaks, the response is repaired (http_repair.h).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/conn/conn.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_s3_versions.h"

#define BLOCK_BYTES 131072u /* the most bytes copied out of a fill at once */

/* ---- sending the body ----------------------------------------------------------------------- */

/* Switches the relay of a slow client to the stored object, and leaves the fill, whose memory other
 * transfers need. Errors: -ENOMEM. */
static int switch_to_store(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    struct goblin_slice key;
    struct goblin_info info;
    request->body.pin = gb_origin_stored(origin->follower, &key, &info);
    unsigned char *copy = malloc(key.len + GB_ORIGIN_SUFFIX_MAX);
    if (copy == NULL) {
        return -ENOMEM;
    }
    memcpy(copy, key.data, key.len);
    free(request->key);
    request->key = copy;
    request->key_len = key.len;
    gb_http_object_fill(&request->lookup.object, &info, gb_origin_facts(origin->follower).meta);
    const struct gb_http_range rest = {origin->relay.at,
                                       gb_min(origin->relay.end, info.size) - origin->relay.at};
    origin->relay.source = GB_HTTP_RELAY_STORE;
    gb_download_set_source(conn->socket, GB_BUFFER_LIMIT_FROM_SERVER);
    request->body.counted_end = info.size; /* the request was a miss, and is no hit as well */
    gb_http_origin_leave(origin);
    return gb_http_body_init(conn, &rest, 1, "");
}

/* Closes the connection in mid-response. Returns false, as the result of a producer. */
static bool abort_response(struct gb_http_conn *conn)
{
    gb_http_abort(conn, GB_CONN_END_broken);
    return false;
}

/* Writes bytes straight from the fill's window, if enough have arrived there. Returns how many the
 * socket accepted. */
static size_t relay_in_place(struct gb_http_conn *conn, struct gb_origin_follower *follower,
                             uint64_t at, uint64_t end)
{
    const struct goblin_slice bytes = gb_origin_peek(follower, at);
    const struct iovec part = {(void *)(uintptr_t)bytes.data, gb_min(bytes.len, end - at)};
    if (part.iov_len <= GB_HTTP_COPY_BYTES || gb_http_response_is_blocked(conn) ||
        conn->request.output.framing == GB_HTTP_FRAMING_CHUNKS) {
        return 0;
    }
    return gb_http_response_write_parts(conn, &part, 1);
}

ssize_t gb_http_origin_relay(struct gb_http_conn *conn, struct gb_origin_follower *follower,
                             uint64_t *at, uint64_t end)
{
    GB_DEV_ASSERT(*at <= end);
    char block[BLOCK_BYTES];
    for (size_t len = 1; len > 0 && *at < end; *at += len) {
        len = relay_in_place(conn, follower, *at, end);
    }
    while (*at < end) {
        size_t max_len = gb_http_response_space(conn, gb_min(sizeof(block), end - *at));
        ssize_t len = GB_ORIGIN_WAIT;
        if (max_len > 0) {
            len = gb_origin_read(follower, *at, block, max_len);
        }
        if (len <= 0) {
            return len == GB_ORIGIN_END && end != UINT64_MAX ? -EPIPE : len;
        }
        *at += (uint64_t)len;
        gb_http_response_write(conn, block, (size_t)len);
    }
    return GB_ORIGIN_END;
}

/* Writes as much of the body as possible. Returns true when the body is complete. */
static bool produce_body(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->relay.source == GB_HTTP_RELAY_STORE) {
        return gb_http_body_produce(conn);
    }
    gb_download_set_source(conn->socket, GB_BUFFER_LIMIT_FROM_ORIGIN);
    const struct gb_http_relay *relay = &origin->relay;
    uint64_t position = relay->at - relay->offset;
    const ssize_t rc =
        gb_http_origin_relay(conn, origin->follower, &position, relay->end - relay->offset);
    origin->relay.at = relay->offset + position;
    const bool is_slow = rc == GB_ORIGIN_WAIT && gb_origin_is_pinned(origin->follower) &&
                         relay->at < gb_origin_facts(origin->follower).received;
    switch (is_slow ? GB_ORIGIN_STORED : rc) {
    case GB_ORIGIN_END:
        return true;
    case GB_ORIGIN_WAIT:
        return false;
    case GB_ORIGIN_STORED:
        if (switch_to_store(conn) < 0) {
            return abort_response(conn);
        }
        return gb_http_body_produce(conn);
    default:
        /* Only a response that could be stored is known to be harmless to request again. */
        if (rc == -ETIMEDOUT || !gb_origin_facts(origin->follower).storing) {
            return abort_response(conn);
        }
        if (!gb_http_repair_begin(conn)) {
            return abort_response(conn);
        }
        return false;
    }
}

/* ---- ranges --------------------------------------------------------------------------------- */

/* Sets `relay.at` and `relay.end` to the bytes that the client gets. Returns the status to send:
 * 206 or 416 if the range is applied here, and otherwise the origin's status. */
static int choose_range(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    const struct gb_http_object *object = &request->lookup.object;
    struct gb_http_ranges ranges = {.count = 0};
    origin->relay.at = 0;
    origin->relay.end = head->length;
    /* Apply a range only to a whole 200 of known length, and only if If-Range holds. */
    if (head->cache.status != 200 || head->partial ||
        head->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN || request->method != GB_HTTP_GET ||
        origin->use == GB_HTTP_CACHE_PASS || gb_http_origin_is_encoded_range(conn, head->lines) ||
        !gb_http_range_if(request->fields.if_range, gb_http_text_of(object->etag),
                          object->modified_ms, conn->http->loop->wall_ms / 1000)) {
        return head->cache.status;
    }
    switch (gb_http_range_resolve(request->fields.range, head->length, &ranges)) {
    case GB_HTTP_RANGE_WHOLE:
        return 200;
    case GB_HTTP_RANGE_NONE:
        return 416;
    case GB_HTTP_RANGE_PART:
        break;
    }
    if (ranges.count > 1) {
        /* Only a single range is cut from a passing body. A server may ignore Range (RFC 9110,
         * 14.2). */
        return 200;
    }
    origin->relay.at = ranges.at[0].first;
    origin->relay.end = ranges.at[0].first + ranges.at[0].len;
    return 206;
}

/* Adds Content-Range for a range that is applied here. */
static void add_range(struct gb_http_conn *conn, struct gb_http_response *response, int status)
{
    const struct gb_http_origin *origin = conn->request.origin;
    uint64_t length = gb_origin_head(origin->follower)->length;
    char text[96];
    if (status == 206) {
        GB_DEV_ASSERT(origin->relay.at < origin->relay.end && origin->relay.end <= length);
        (void)snprintf(text, sizeof(text), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64,
                       origin->relay.at, origin->relay.end - 1, length);
        gb_http_add_field(response, "Content-Range", text);
    } else if (status == 416) {
        (void)snprintf(text, sizeof(text), "bytes */%" PRIu64, length);
        gb_http_add_field(response, "Content-Range", text);
    }
}

/* ---- the response --------------------------------------------------------------------------- */

/* Fills the request's object with the response's length and validators, against which conditions
 * and ranges are evaluated. */
static void fill_object(struct gb_http_conn *conn)
{
    struct gb_http_object *object = &conn->request.lookup.object;
    const struct gb_origin_head *head = gb_origin_head(conn->request.origin->follower);
    gb_http_object_fill(object, &(struct goblin_info){.size = head->length},
                        (struct goblin_slice){NULL, 0});
    (void)snprintf(object->etag, sizeof(object->etag), "%.*s", (int)head->etag.len,
                   head->etag.at != NULL ? head->etag.at : "");
    object->modified_ms =
        head->cache.modified_s == GB_CACHE_CONTROL_ABSENT ? -1 : head->cache.modified_s * 1000;
}

/* Adds the origin's headers. A response that is being stored gets Age and Accept-Ranges, as it will
 * when it is served from the store. Any other response has an Age only if the origin sent one. */
static void add_fields(struct gb_http_conn *conn, struct gb_http_response *response,
                       const char *type)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    bool has_age = origin->status.stored || head->cache.age_s != GB_CACHE_CONTROL_ABSENT;
    gb_http_origin_add_lines(
        conn, response, head->lines, type,
        has_age ? gb_cache_control_age(&head->cache, conn->http->loop->wall_ms / 1000) : -1);
    if (origin->status.stored && type != NULL && head->cache.status == 200 &&
        gb_origin_head_find(head->lines, GB_HTTP_TEXT("Accept-Ranges")).at == NULL) {
        gb_http_add_field(response, "Accept-Ranges", "bytes");
    }
}

/* Evaluates the client's conditions against the response, unless the origin has received and
 * evaluated them. */
static enum gb_http_verdict evaluate_conditions(struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    bool origin_evaluated =
        origin->use == GB_HTTP_CACHE_PASS ||
        (!origin->status.collapsed && origin->scope != GB_HTTP_SCOPE_WHOLE &&
         origin->stored.state != GB_HTTP_STORED_STALE && origin->headers.conditions.len > 0);
    int status = gb_origin_head(origin->follower)->cache.status;
    return origin_evaluated || status >= 300
               ? GB_HTTP_PROCEED
               : gb_http_evaluate_conditions(conn, &conn->request.lookup.object, true);
}

/* Responds with the origin's body, or with the range of it that the client requested. */
static enum gb_http_outcome respond_with_body(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    int origin_status = gb_origin_head(origin->follower)->cache.status;
    int status = choose_range(conn);
    bool applies_range = status != origin_status;
    struct gb_http_response *response = NULL;
    if (applies_range && status == 416 && gb_http_is_s3(conn)) {
        return gb_http_respond_text(conn, 416, "the range is outside the object");
    }
    if (status == 204 || status == 205 || (applies_range && status == 416) ||
        origin->relay.at == origin->relay.end) {
        response = gb_http_response_empty(conn);
    } else {
        uint64_t size = origin->relay.end == UINT64_MAX ? GB_HTTP_LENGTH_UNKNOWN
                                                        : origin->relay.end - origin->relay.at;
        response = gb_http_response_produced(conn, size, produce_body);
    }
    /* A nonzero status makes add_fields omit the headers that do not hold for the range. */
    conn->request.status = applies_range ? status : 0;
    add_fields(conn, response, applies_range && status == 416 ? NULL : "");
    if (applies_range) {
        add_range(conn, response, status);
    }
    return gb_http_respond(conn, status, response);
}

enum gb_http_outcome gb_http_origin_respond(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    if (conn->request.s3 != NULL && !gb_http_s3_versions_observe(conn)) {
        return conn->request.responded ? GB_HTTP_RESPONDED : GB_HTTP_PENDING;
    }
    origin->status.stored = facts.storing;
    origin->status.collapsed = !facts.first;
    origin->status.forward_status = gb_origin_head(origin->follower)->cache.status;
    fill_object(conn);
    if (!conn->request.fetched && origin->status.forward != NULL &&
        strcmp(origin->status.forward, "stale") == 0) {
        gb_metrics_add(conn->http->loop->metrics, GB_METRICS_origin_expired, 1);
    }
    conn->request.fetched = true;
    switch (evaluate_conditions(conn)) {
    case GB_HTTP_NOT_MODIFIED: {
        uint64_t size = origin->status.forward_status == 200 ? conn->request.lookup.object.info.size
                                                             : GB_HTTP_LENGTH_UNKNOWN;
        struct gb_http_response *response = gb_http_response_bodiless(conn, size);
        add_fields(conn, response, NULL);
        return gb_http_respond(conn, 304, response);
    }
    case GB_HTTP_PRECONDITION_FAILED:
        return gb_http_respond_text(conn, 412, "precondition failed");
    case GB_HTTP_PROCEED:
    case GB_HTTP_BAD_CONDITION:
        break;
    }
    return respond_with_body(conn);
}

enum gb_http_outcome gb_http_origin_respond_object(struct gb_http_conn *conn)
{
    struct gb_http_ranges ranges;
    if (gb_http_get_select(conn, &ranges) == GB_HTTP_PENDING) {
        const struct gb_http_range range = ranges.at[0];
        struct gb_http_response *response =
            gb_http_response_produced(conn, range.len, produce_body);
        conn->request.origin->relay.at = range.first;
        conn->request.origin->relay.end = range.first + range.len;
        gb_http_get_add_headers(conn, response, &range);
        (void)gb_http_respond(conn, conn->request.status, response);
    }
    return GB_HTTP_RESPONDED;
}

enum gb_http_outcome gb_http_origin_respond_failure(struct gb_http_conn *conn)
{
    int status = gb_origin_failure_status(conn->request.origin->follower);
    gb_http_origin_leave(conn->request.origin);
    const char *text = "the origin is unreachable or sent no valid response";
    if (status == 504) {
        text = "the origin timed out";
    } else if (status == 503) {
        text = "out of memory or file descriptors for the origin's response, or too many event "
               "streams";
    }
    return gb_http_respond_text(conn, status, text);
}
