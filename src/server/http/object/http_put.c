/*
 * Serves PUT and DELETE: parses their headers, evaluates their preconditions and responds.
 * http_upload.c receives the body and changes the store.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "base/units.h"
#include "proto/http/http_meta.h"
#include "server/http/object/http_object.h"
#include "server/http/object/http_upload.h"

uint64_t gb_http_max_value_bytes(const struct gb_http_conn *conn)
{
    uint64_t bytes = conn->http->options->value_bytes;
    return bytes != 0 ? bytes : GB_GIB;
}

/* ---- request headers ------------------------------------------------------------------------ */

/* Parses Goblin-TTL: a number of seconds, however large, or a duration such as "1h30m". A duration
 * is rounded up to milliseconds, so that a tiny one does not become 0, which means no expiry.
 * Returns false if the field is malformed. */
static bool parse_ttl(struct gb_http_text field, uint64_t *ttl_ms)
{
    char text[64];
    uint64_t number = 0;
    if (gb_http_text_number(field, &number) != -EINVAL) {
        *ttl_ms = gb_min(number, UINT64_MAX / 1000) * 1000;
        return true;
    }
    if (field.len >= sizeof(text)) {
        return false;
    }
    (void)snprintf(text, sizeof(text), "%.*s", (int)field.len, field.at);
    if (gb_units_parse_duration(text, &number) != 0) {
        return false;
    }
    *ttl_ms = number / 1000000;
    if (number % 1000000 != 0) {
        *ttl_ms += 1;
    }
    return true;
}

/* Returns the TTL that s-maxage or max-age in Cache-Control implies, or 0. Those address caches. In
 * any other mode the store may hold the only copy, and only passes the header on to readers. */
static uint64_t implied_ttl_ms(const struct gb_http_conn *conn)
{
    const struct gb_cache_control *control = &conn->request.fields.cache_control;
    const int64_t age_s = control->s_maxage_s >= 0 ? control->s_maxage_s : control->max_age_s;
    if (conn->http->loop->context->mode != GOBLIN_MODE_CACHE || age_s <= 0) {
        return 0;
    }
    return (uint64_t)age_s * 1000;
}

/* Computes the expiry from Goblin-TTL, or else from Cache-Control. Returns 0, or 400 for a
 * malformed field. */
static int read_ttl(struct gb_http_conn *conn, int64_t *expires_ms)
{
    const struct gb_http_fields *fields = &conn->request.fields;
    uint64_t ttl_ms = implied_ttl_ms(conn);
    if (fields->ttl.at != NULL && !parse_ttl(fields->ttl, &ttl_ms)) {
        return 400;
    }
    /* A TTL above 300 years means no expiry. */
    *expires_ms = ttl_ms == 0 || ttl_ms > UINT64_C(9467280000000)
                      ? 0
                      : conn->http->loop->wall_ms + (int64_t)ttl_ms;
    return 0;
}

/* Parses Goblin-Durability, and leaves *durability unchanged if it is absent. Returns 0 or 400. */
static int read_durability(struct gb_http_conn *conn, enum goblin_durability *durability)
{
    static const struct {
        struct gb_http_text name;
        enum goblin_durability durability;
    } names[] = {
        {{"none", 4}, GOBLIN_DURABILITY_NONE},
        {{"written", 7}, GOBLIN_DURABILITY_WRITTEN},
        {{"synced", 6}, GOBLIN_DURABILITY_SYNCED},
    };
    const struct gb_http_text field = conn->request.fields.durability;
    if (field.at == NULL) {
        return 0;
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(names); i++) {
        if (gb_http_text_same_name(field, names[i].name)) {
            *durability = names[i].durability;
            return 0;
        }
    }
    return 400;
}

/* Encodes the current time and the headers to be stored as the object's metadata (http_meta.h).
 * Returns 0, 431 if they do not fit, or 503. */
static int encode_metadata(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = &conn->request.upload;
    struct gb_http_meta_writer writer;
    upload->meta = malloc(GOBLIN_META_MAX);
    if (upload->meta == NULL) {
        return 503;
    }
    gb_http_meta_begin(&writer, upload->meta, GOBLIN_META_MAX);
    gb_http_meta_modified(&writer, conn->http->loop->wall_ms);
    const struct gb_http_head *head = conn->request.head;
    for (size_t i = 0; i < head->count; i++) {
        (void)gb_http_meta_field_with(&writer, head->headers[i].name, head->headers[i].value,
                                      conn->http->options->stored_headers);
    }
    /* Shrink the buffer, because the upload may take a long time. */
    unsigned char *shrunk = realloc(upload->meta, gb_max(writer.len, 1));
    upload->meta = shrunk != NULL ? shrunk : upload->meta;
    upload->options.meta = (struct goblin_slice){upload->meta, writer.len};
    return writer.full ? 431 : 0;
}

/* Sets upload.length, which is unknown for a chunked body. Returns 0, 411 or 413. */
static int read_length(struct gb_http_conn *conn)
{
    const struct gb_http_fields *fields = &conn->request.fields;
    struct gb_http_upload *upload = &conn->request.upload;
    upload->length = GOBLIN_SIZE_UNKNOWN;
    if (fields->transfer_encoding.at != NULL) {
        return 0;
    }
    if (fields->content_length.at == NULL) {
        return 411;
    }
    (void)gb_http_text_number(fields->content_length, &upload->length);
    return upload->length > gb_http_max_value_bytes(conn) ? 413 : 0;
}

/* Returns the response text for a status with which the headers of a PUT or DELETE are refused. */
static const char *refusal_text(int status)
{
    switch (status) {
    case 411:
        return "Content-Length or chunked encoding is required";
    case 413:
        return "the value exceeds this server's size limit";
    case 431:
        return "the headers to be stored exceed 4096 bytes";
    case 503:
        return "no memory";
    default:
        return "Goblin-TTL must be seconds or a duration such as 1h30m, Goblin-Durability must be "
               "none, written or "
               "synced, and Content-Range is not allowed";
    }
}

/* Fills in the upload's length and options from the headers. Returns 0, or the status with which to
 * refuse the PUT. */
static int parse_put_headers(struct gb_http_conn *conn)
{
    struct goblin_put_options *options = &conn->request.upload.options;
    int status = 400;
    if (conn->request.fields.content_range.at == NULL) {
        status = read_length(conn);
    }
    if (status == 0) {
        status = read_ttl(conn, &options->expires_ms);
    }
    if (status == 0) {
        status = read_durability(conn, &options->durability);
    }
    if (status == 0) {
        return encode_metadata(conn);
    }
    return status;
}

/* ---- preconditions -------------------------------------------------------------------------- */

/* Describes the object from the index alone, after the lookup missed or could not read it. An
 * object with unreadable metadata still exists, and has an ETag. It has no date, so this does
 * nothing for a request with If-Unmodified-Since. */
static void describe_from_index(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct goblin_slice key = {request->key, request->key_len};
    struct goblin_info info;
    if (request->fields.conditions.if_unmodified_since.at == NULL &&
        gb_backend_stat(conn->http->loop, key, &info) == GOBLIN_OK) {
        gb_http_object_fill(&request->lookup.object, &info, (struct goblin_slice){NULL, 0});
        request->lookup.result = GOBLIN_OK;
    }
}

/* Evaluates the preconditions against the lookup's result, and responds if they fail. Otherwise
 * makes the write conditional on the same state, since the key may change in the meantime: the
 * object must still have the version that was seen, or still be absent. */
static enum gb_http_outcome check_preconditions(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct goblin_put_options *options = &request->upload.options;
    if (request->lookup.result == GOBLIN_MISS ||
        gb_backend_classify_read(request->lookup.result) != GB_READ_FAILURE_OTHER) {
        describe_from_index(conn);
    }
    if (request->lookup.result < 0) {
        return gb_http_respond_read_error(conn, request->lookup.result);
    }
    bool exists = request->lookup.result == GOBLIN_OK;
    if (!exists && request->method == GB_HTTP_DELETE) {
        return gb_http_respond_error(conn, GOBLIN_MISS); /* 404, whatever the preconditions */
    }
    switch (gb_http_evaluate_conditions(conn, exists ? &request->lookup.object : NULL, false)) {
    case GB_HTTP_PRECONDITION_FAILED:
        return gb_http_respond_text(conn, 412, "precondition failed");
    case GB_HTTP_BAD_CONDITION:
        return gb_http_respond_text(conn, 400, "malformed If-Match or If-None-Match header");
    case GB_HTTP_NOT_MODIFIED:
    case GB_HTTP_PROCEED:
        break;
    }
    options->condition = exists ? GOBLIN_IF_VERSION : GOBLIN_IF_ABSENT;
    options->if_version = exists ? request->lookup.object.info.version : 0;
    return GB_HTTP_PENDING;
}

/* Looks up the object and checks the preconditions, if there are any. Returns true if the write may
 * proceed. After false the step must return *result: the request has been suspended or has a
 * response. */
static bool conditions_hold(struct gb_http_conn *conn, enum gb_http_outcome *result)
{
    struct gb_http_upload *upload = &conn->request.upload;
    *result = GB_HTTP_PENDING;
    if (upload->conditions_checked || !gb_http_has_conditions(conn)) {
        return true;
    }
    if (!gb_http_lookup(conn, false)) {
        gb_http_suspend(conn);
        return false;
    }
    *result = check_preconditions(conn);
    upload->conditions_checked = true;
    return *result == GB_HTTP_PENDING;
}

/* ---- PUT ----------------------------------------------------------------------------------- */

/* Responds with the result of the upload. */
static enum gb_http_outcome respond_to_put(struct gb_http_conn *conn)
{
    const struct gb_http_upload *upload = &conn->request.upload;
    char etag[GB_HTTP_ETAG_BYTES];
    /* The object that met the preconditions has since been deleted. */
    if (upload->result == GOBLIN_MISS) {
        return gb_http_respond_text(conn, 412, "precondition failed");
    }
    if (upload->result == -EMSGSIZE) {
        return gb_http_respond_text(conn, 413, refusal_text(413));
    }
    if (gb_http_upload_can_never_fit(conn)) {
        return gb_http_respond_error(conn, GOBLIN_ETOOBIG);
    }
    if (upload->result != GOBLIN_OK) {
        return gb_http_respond_error(conn, upload->result);
    }
    struct gb_http_response *response = gb_http_response_empty(conn);
    gb_http_etag(etag, upload->version, upload->received);
    gb_http_add_field(response, "ETag", etag);
    if (conn->http->options->puts_get_200) {
        return gb_http_respond(conn, 200, response);
    }
    return gb_http_respond(conn, upload->existed ? 204 : 201, response);
}

/* The step of a PUT. Until upload.ready, it parses the headers, checks the preconditions and starts
 * the upload, all before the body is requested. It then passes on each piece of the body, and
 * finishes the upload when it is called without input. */
enum gb_http_outcome gb_http_put(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_upload *upload = &conn->request.upload;
    enum gb_http_outcome result = GB_HTTP_PENDING;
    if (upload->ready) {
        if (input->len > 0) {
            gb_http_upload_consume(conn, input);
            if (gb_http_upload_should_respond_early(conn)) {
                return respond_to_put(conn);
            }
            return GB_HTTP_PENDING;
        }
        if (gb_http_upload_finish(conn)) {
            return respond_to_put(conn);
        }
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (!upload->prepared) {
        upload->prepared = true;
        int status = parse_put_headers(conn);
        if (status != 0) {
            return gb_http_respond_text(conn, status, refusal_text(status));
        }
    }
    if (!conditions_hold(conn, &result)) {
        return result;
    }
    gb_http_upload_begin(conn);
    if (upload->busy) {
        gb_http_suspend(conn); /* this also delays 100 Continue */
        return GB_HTTP_PENDING;
    }
    if (upload->has_result) {
        return respond_to_put(conn);
    }
    upload->ready = true;
    return GB_HTTP_PENDING;
}

/* ---- DELETE -------------------------------------------------------------------------------- */

/* The step of a DELETE. It checks the preconditions, purges the key's cached variants and fills,
 * deletes the key and responds. */
enum gb_http_outcome gb_http_delete(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_upload *upload = &conn->request.upload;
    enum gb_http_outcome result = GB_HTTP_PENDING;
    (void)input;
    if (!upload->prepared) {
        upload->prepared = true;
        if (read_durability(conn, &upload->options.durability) != 0) {
            return gb_http_respond_text(conn, 400, refusal_text(400));
        }
    }
    if (!upload->has_result && !upload->busy) {
        if (!conditions_hold(conn, &result)) {
            return result;
        }
        if (!conn->http->hooks->purge_variants(conn)) {
            return GB_HTTP_PENDING;
        }
        gb_http_upload_change(conn, GB_CHANGE_DELETE);
    }
    if (upload->busy) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (upload->result != GOBLIN_OK) {
        return gb_http_respond_error(conn, upload->result);
    }
    return gb_http_respond(conn, 204, gb_http_response_empty(conn));
}
