/* GET and HEAD of an object. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/http/http_meta.h"
#include "server/http/object/http_object.h"
#include "server/loop/context.h"

/* How often it is begun anew when the object changes between the look and the read. */
#define TRIES_MOST 5u

static enum gb_http_outcome answer_head(struct gb_http_conn *conn)
{
    const struct gb_http_object *object = &conn->request.look.object;
    struct gb_http_response *response = gb_http_response_bodiless(conn, object->info.size);
    gb_http_add_object(conn, response, object, "");
    return gb_http_respond(conn, object->status, response);
}

static enum gb_http_outcome answer_unsatisfiable(struct gb_http_conn *conn)
{
    static const char text[] = "the range is outside the object\n";
    char range[48];
    if (gb_http_is_s3(conn)) {
        return gb_http_respond_text(conn, 416, "the range is outside the object");
    }
    (void)snprintf(range, sizeof(range), "bytes */%" PRIu64, conn->request.look.object.info.size);
    struct gb_http_response *response = gb_http_response_copied(conn, GB_HTTP_TEXT(text));
    gb_http_add_field(response, "Content-Range", range);
    gb_http_add_field(response, "Content-Type", "text/plain; charset=utf-8");
    return gb_http_respond(conn, 416, response);
}

/* A condition decides. False: none does. */
static bool judge(struct gb_http_conn *conn, enum gb_http_outcome *result)
{
    const struct gb_http_object *object = &conn->request.look.object;
    switch (object->status < 300 ? gb_http_judge(conn, object, true) : GB_HTTP_PROCEED) {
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

/* ---- with bytes ---------------------------------------------------------------------------- */

/* The Content-Type of parts. */
static void name_type(const struct gb_http_object *object, char *type, size_t size)
{
    struct gb_http_text rest = gb_http_meta_entries(object->meta, object->info.meta_len);
    struct gb_http_meta_entry entry;
    (void)snprintf(type, size, "application/octet-stream");
    while (gb_http_meta_next(&rest, &entry)) {
        struct gb_http_text value =
            entry.kind == GB_HTTP_META_CONTENT_TYPE ? entry.value
            : entry.kind == GB_HTTP_META_LINES
                ? gb_origin_head_find(entry.value, GB_HTTP_TEXT("Content-Type"))
                : (struct gb_http_text){NULL, 0};
        if (value.at != NULL && value.len < size) {
            (void)snprintf(type, size, "%.*s", (int)value.len, value.at);
        }
    }
}

enum gb_http_outcome gb_http_get_select(struct gb_http_conn *conn, struct gb_http_ranges *ranges)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_object *object = &request->look.object;
    enum gb_http_range_answer answer = GB_HTTP_RANGE_WHOLE;
    enum gb_http_outcome outcome = GB_HTTP_PENDING;
    ranges->count = 0;
    request->tier = request->look.from_disk ? GB_METRICS_TIER_disk : GB_METRICS_TIER_ram;
    if (judge(conn, &outcome)) {
        return outcome;
    }
    if (request->method == GB_HTTP_HEAD) {
        return answer_head(conn);
    }
    if (object->status == 200 &&
        gb_http_range_if(request->fields.if_range, gb_http_text_of(object->etag),
                         object->modified_ms / 1000, conn->http->loop->wall_ms / 1000)) {
        answer = gb_http_range_resolve(request->fields.range, object->info.size, ranges);
    }
    if (answer == GB_HTTP_RANGE_NONE) {
        return answer_unsatisfiable(conn);
    }
    request->status = answer == GB_HTTP_RANGE_PART ? 206 : object->status;
    if (answer == GB_HTTP_RANGE_WHOLE) {
        ranges->at[0] = (struct gb_http_range){0, object->info.size};
        ranges->count = 1;
    }
    return GB_HTTP_PENDING;
}

/* Which bytes are asked for. Sets up the body, or answers. */
static enum gb_http_outcome choose_ranges(struct gb_http_conn *conn)
{
    struct gb_http_ranges ranges;
    char type[sizeof(conn->request.body.type)];
    if (gb_http_get_select(conn, &ranges) == GB_HTTP_RESPONDED) {
        return GB_HTTP_RESPONDED;
    }
    type[0] = '\0';
    if (ranges.count > 1) {
        name_type(&conn->request.look.object, type, sizeof(type));
    }
    if (gb_http_body_init(conn, ranges.at, ranges.count, type) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    return GB_HTTP_PENDING;
}

void gb_http_get_describe(struct gb_http_conn *conn, struct gb_http_response *response,
                          const struct gb_http_range *range)
{
    char text[96];
    gb_http_add_object(conn, response, &conn->request.look.object, "");
    if (conn->request.status == 206) {
        (void)snprintf(text, sizeof(text), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, range->first,
                       range->first + range->len - 1, conn->request.look.object.info.size);
        gb_http_add_field(response, "Content-Range", text);
    }
}

static void add_range(struct gb_http_conn *conn, struct gb_http_response *response)
{
    const struct gb_http_body *body = &conn->request.body;
    char text[96];
    if (body->multipart) {
        (void)snprintf(text, sizeof(text), "multipart/byteranges; boundary=%s", body->boundary);
        gb_http_add_object(conn, response, &conn->request.look.object, text);
    } else {
        gb_http_get_describe(conn, response, &body->ranges[0]);
    }
}

static enum gb_http_outcome answer_body(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_http_response *response =
        gb_http_response_produced(conn, gb_http_body_length(conn), gb_http_body_produce);
    conn->request.tier = body->from_disk ? GB_METRICS_TIER_disk : GB_METRICS_TIER_ram;
    gb_http_body_use_hot_copy(conn);
    add_range(conn, response);
    return gb_http_respond(conn, conn->request.status, response);
}

/* The read missed the object that was looked at. If that is still there, a cache could not read it,
 * and the request goes on as a miss. */
static bool begin_again(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    if (request->body.fault != -ESTALE || ++request->body.tries >= TRIES_MOST ||
        request->look.reading) {
        return false;
    }
    struct gb_loop *loop = conn->http->loop;
    bool unreadable = loop->context->mode == GOBLIN_MODE_CACHE &&
                      gb_backend_has_version(loop, request->body.key, request->body.version);
    gb_http_body_drop(conn);
    gb_http_object_clear(&request->look.object);
    request->look.result = GOBLIN_MISS;
    request->look.begun = request->look.over = unreadable;
    return true;
}

bool gb_http_wants_body(const struct gb_http_conn *conn)
{
    return conn->request.method == GB_HTTP_GET && conn->request.fields.range.at == NULL &&
           !gb_http_has_conditions(conn);
}

static enum gb_http_outcome go_on(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_body *body = &request->body;
    if (!gb_http_look(conn, gb_http_wants_body(conn))) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (request->look.object.record.id != 0) { /* only a proxy can serve it */
        request->look.result = GOBLIN_MISS;
    }
    if (request->look.result != GOBLIN_OK) {
        request->tier = GB_METRICS_TIER_miss;
        return gb_http_respond_read_error(conn, request->look.result);
    }
    if (body->range_count == 0 && choose_ranges(conn) == GB_HTTP_RESPONDED) {
        return GB_HTTP_RESPONDED;
    }
    gb_http_body_read(conn);
    if (body->count > 0 || body->ranges[0].len == 0) {
        return answer_body(conn);
    }
    if (body->fault != 0) {
        if (!begin_again(conn)) {
            return body->fault == -ESTALE ? gb_http_respond_error(conn, body->fault)
                                          : gb_http_respond_read_error(conn, body->fault);
        }
        return request->origin != NULL ? conn->http->hooks->repeat_lookup(conn) : go_on(conn);
    }
    gb_http_suspend(conn);
    return GB_HTTP_PENDING;
}

enum gb_http_outcome gb_http_get(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    return go_on(conn);
}
