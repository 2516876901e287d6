/*
 * Serves GET and HEAD of a stored object: looks it up, evaluates preconditions and ranges, and
 * responds. A GET responds only once its first bytes have been read, so that an early read error
 * still gets an error status.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/http/http_meta.h"
#include "server/http/object/http_object.h"
#include "server/loop/context.h"

/* Attempts that a GET makes if the object keeps changing between the lookup and the read. */
#define ATTEMPTS_MAX 5u

static enum gb_http_outcome respond_head(struct gb_http_conn *conn)
{
    const struct gb_http_object *object = &conn->request.lookup.object;
    struct gb_http_response *response = gb_http_response_bodiless(conn, object->info.size);
    gb_http_add_object(conn, response, object, "");
    return gb_http_respond(conn, object->kept.cache.status, response);
}

/* Responds with 416. */
static enum gb_http_outcome respond_unsatisfiable(struct gb_http_conn *conn)
{
    static const char text[] = "the range is outside the object\n";
    char range[48];
    if (gb_http_is_s3(conn)) {
        return gb_http_respond_text(conn, 416, "the range is outside the object");
    }
    (void)snprintf(range, sizeof(range), "bytes */%" PRIu64, conn->request.lookup.object.info.size);
    struct gb_http_response *response = gb_http_response_copied(conn, GB_HTTP_TEXT(text));
    gb_http_add_field(response, "Content-Range", range);
    gb_http_add_field(response, "Content-Type", "text/plain; charset=utf-8");
    return gb_http_respond(conn, 416, response);
}

/* Evaluates the preconditions, which apply only to objects with a status below 300. Returns true,
 * and sets *result, if they led to a 304 or 412 response. */
static bool respond_to_conditions(struct gb_http_conn *conn, enum gb_http_outcome *result)
{
    const struct gb_http_object *object = &conn->request.lookup.object;
    if (object->kept.cache.status >= 300) {
        return false;
    }
    switch (gb_http_evaluate_conditions(conn, object, true)) {
    case GB_HTTP_PROCEED:
    case GB_HTTP_BAD_CONDITION:
        return false;
    case GB_HTTP_NOT_MODIFIED: {
        struct gb_http_response *response = gb_http_response_bodiless(conn, object->info.size);
        gb_http_add_object(conn, response, object, NULL);
        *result = gb_http_respond(conn, 304, response);
        return true;
    }
    case GB_HTTP_PRECONDITION_FAILED:
        *result = gb_http_respond_text(conn, 412, "precondition failed");
        return true;
    }
    return false;
}

/* ---- responses with a body ------------------------------------------------------------------ */

/* Copies the object's Content-Type to `type`, for the parts of a multipart body. The default is
 * application/octet-stream. */
static void get_content_type(const struct gb_http_object *object, char *type, size_t size)
{
    struct gb_http_text rest = gb_http_meta_entries(object->meta, object->info.meta_len);
    struct gb_http_meta_entry entry;
    (void)snprintf(type, size, "application/octet-stream");
    while (gb_http_meta_next(&rest, &entry)) {
        struct gb_http_text value = {NULL, 0};
        if (entry.kind == GB_HTTP_META_CONTENT_TYPE) {
            value = entry.value;
        } else if (entry.kind == GB_HTTP_META_LINES) {
            value = gb_origin_head_find(entry.value, GB_HTTP_TEXT("Content-Type"));
        }
        if (value.at != NULL && value.len < size) {
            (void)snprintf(type, size, "%.*s", (int)value.len, value.at);
        }
    }
}

enum gb_http_outcome gb_http_get_select(struct gb_http_conn *conn, struct gb_http_ranges *ranges)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_object *object = &request->lookup.object;
    enum gb_http_range_answer selection = GB_HTTP_RANGE_WHOLE;
    enum gb_http_outcome outcome = GB_HTTP_PENDING;
    ranges->count = 0;
    request->tier = request->lookup.from_disk ? GB_METRICS_TIER_disk : GB_METRICS_TIER_ram;
    const bool has_responded = respond_to_conditions(conn, &outcome);
    if (has_responded) {
        return outcome;
    }
    if (request->method == GB_HTTP_HEAD) {
        return respond_head(conn);
    }
    /* Range applies only to a 200 response, and only if any If-Range matches. */
    if (object->kept.cache.status == 200 &&
        gb_http_range_if(request->fields.if_range, gb_http_text_of(object->etag),
                         object->modified_ms, conn->http->loop->wall_ms / 1000)) {
        selection = gb_http_range_resolve(request->fields.range, object->info.size, ranges);
    }
    if (selection == GB_HTTP_RANGE_NONE) {
        return respond_unsatisfiable(conn);
    }
    request->status = selection == GB_HTTP_RANGE_PART ? 206 : object->kept.cache.status;
    if (selection == GB_HTTP_RANGE_WHOLE) {
        ranges->at[0] = (struct gb_http_range){0, object->info.size};
        ranges->count = 1;
    }
    return GB_HTTP_PENDING;
}

int gb_http_get_init_body(struct gb_http_conn *conn, const struct gb_http_ranges *ranges)
{
    char type[sizeof(conn->request.body.type)];
    type[0] = '\0';
    if (ranges->count > 1) {
        get_content_type(&conn->request.lookup.object, type, sizeof(type));
    }
    return gb_http_body_init(conn, ranges->at, ranges->count, type);
}

/* Selects the bytes to send and prepares the body, or responds if there are none to send. */
static enum gb_http_outcome prepare_body(struct gb_http_conn *conn)
{
    struct gb_http_ranges ranges;
    if (gb_http_get_select(conn, &ranges) == GB_HTTP_RESPONDED) {
        gb_http_count_lookup(conn);
        return GB_HTTP_RESPONDED;
    }
    if (conn->request.lookup.object.info.size == 0) { /* no read will follow */
        gb_http_count_lookup(conn);
    }
    if (gb_http_get_init_body(conn, &ranges) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    return GB_HTTP_PENDING;
}

void gb_http_get_add_headers(struct gb_http_conn *conn, struct gb_http_response *response,
                             const struct gb_http_range *range)
{
    char text[96];
    gb_http_add_object(conn, response, &conn->request.lookup.object, "");
    if (conn->request.status == 206) {
        (void)snprintf(text, sizeof(text), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, range->first,
                       range->first + range->len - 1, conn->request.lookup.object.info.size);
        gb_http_add_field(response, "Content-Range", text);
    }
}

/* Adds the headers of a response with a body, which may be multipart. */
static void add_body_headers(struct gb_http_conn *conn, struct gb_http_response *response)
{
    const struct gb_http_body *body = &conn->request.body;
    char text[96];
    if (body->multipart) {
        (void)snprintf(text, sizeof(text), "multipart/byteranges; boundary=%s", body->boundary);
        gb_http_add_object(conn, response, &conn->request.lookup.object, text);
    } else {
        gb_http_get_add_headers(conn, response, &body->ranges[0]);
    }
}

enum gb_http_outcome gb_http_get_respond(struct gb_http_conn *conn)
{
    struct gb_http_response *response =
        gb_http_response_produced(conn, gb_http_body_length(conn), gb_http_body_produce);
    gb_http_body_use_hot_copy(conn);
    add_body_headers(conn, response);
    return gb_http_respond(conn, conn->request.status, response);
}

/* Resets the request after its read failed to find the version that the lookup saw. Returns false
 * if the request cannot restart: the error was another one, the attempts are used up, or the
 * lookup's read is still pending. */
static bool reset_for_restart(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    if (request->body.error != -ESTALE) {
        return false;
    }
    request->body.restarts++;
    if (request->body.restarts >= ATTEMPTS_MAX || request->lookup.reading) {
        return false;
    }
    struct gb_loop *loop = conn->http->loop;
    /* A cache reports a value that it cannot read as a miss. If the version still exists, that is
     * what happened, so continue as a miss instead of repeating the lookup. */
    bool unreadable =
        loop->context->mode == GOBLIN_MODE_CACHE &&
        gb_backend_has_version(loop, request->body.source.key, request->body.source.version);
    gb_http_body_reset(conn);
    gb_http_object_clear(&request->lookup.object);
    request->lookup.result = GOBLIN_MISS;
    request->lookup.begun = request->lookup.done = unreadable;
    return true;
}

bool gb_http_wants_body(const struct gb_http_conn *conn)
{
    return conn->request.method == GB_HTTP_GET && conn->request.fields.range.at == NULL &&
           !gb_http_has_conditions(conn);
}

/* Advances a GET or HEAD as far as it can. Called again after each wait, and then skips the stages
 * that are complete. */
static enum gb_http_outcome advance_get(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_body *body = &request->body;
    if (!gb_http_lookup(conn, gb_http_wants_body(conn))) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (request->lookup.object.kept.record.id != 0) { /* only a proxy can serve a paged object */
        request->lookup.result = GOBLIN_MISS;
    }
    if (request->lookup.result != GOBLIN_OK) {
        request->tier = GB_METRICS_TIER_miss;
        gb_http_count_lookup(conn);
        return gb_http_respond_read_error(conn, request->lookup.result);
    }
    if (body->range_count == 0 && prepare_body(conn) == GB_HTTP_RESPONDED) {
        return GB_HTTP_RESPONDED;
    }
    /* Respond when the first chunk has arrived, or at once for an empty object. */
    gb_http_body_read(conn);
    if (body->count > 0 || body->ranges[0].len == 0) {
        return gb_http_get_respond(conn);
    }
    if (body->error != 0) {
        if (!reset_for_restart(conn)) {
            if (body->error == -ESTALE) {
                return gb_http_respond_error(conn, body->error);
            }
            return gb_http_respond_read_error(conn, body->error);
        }
        if (request->origin != NULL) {
            return conn->http->hooks->repeat_lookup(conn);
        }
        return advance_get(conn);
    }
    gb_http_suspend(conn);
    return GB_HTTP_PENDING;
}

enum gb_http_outcome gb_http_get(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    return advance_get(conn);
}
