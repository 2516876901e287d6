/*
 * Implements the minimum of WebDAV (RFC 4918) for clients that check for directories before they
 * write.
 *
 * A store has no directories, so every path that ends in a slash is a collection that exists, and
 * MKCOL does nothing. A request to list a collection's members is refused, because a client would
 * believe an empty list. PROPFIND ignores its body, and always returns the same few properties.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/http/http_date.h"
#include "server/conn/conn.h"
#include "server/http/object/http_object.h"

#define BODY_MAX       65536u
#define BODY_TOO_LARGE "the body of a PROPFIND is at most 64 KiB"

/* Returns whether the path ends in a slash or is exactly the path of its rule. */
static bool is_collection(const struct gb_http_request *request)
{
    const struct gb_http_text path = request->parts.path;
    return path.at[path.len - 1] == '/' || path.len == strlen(request->rule->path);
}

/* Writes a path as XML text, percent-encoding the bytes that are unsafe there. */
static void write_href(FILE *out, struct gb_http_text path)
{
    for (size_t i = 0; i < path.len; i++) {
        unsigned char c = (unsigned char)path.at[i];
        if (c <= ' ' || c >= 0x7f || strchr("<>&\"'", c) != NULL) {
            (void)fprintf(out, "%%%02X", c);
        } else {
            (void)fputc(c, out);
        }
    }
}

/* Responds with 207 and the properties of `object`, or those of a collection if `object` is
 * NULL. */
static enum gb_http_outcome respond_properties(struct gb_http_conn *conn,
                                               const struct gb_http_object *object)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    if (out == NULL) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    (void)fputs("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"
                "<D:multistatus xmlns:D=\"DAV:\"><D:response><D:href>",
                out);
    write_href(out, conn->request.parts.path);
    (void)fputs("</D:href><D:propstat><D:prop>", out);
    if (object == NULL) {
        (void)fputs("<D:resourcetype><D:collection/></D:resourcetype>", out);
    } else {
        (void)fprintf(out, "<D:resourcetype/><D:getcontentlength>%" PRIu64 "</D:getcontentlength>",
                      object->info.size);
    }
    int64_t modified_ms = object == NULL ? conn->http->loop->wall_ms : object->modified_ms;
    if (modified_ms >= 0) {
        char date[GB_HTTP_DATE_LEN + 1];
        (void)fprintf(out, "<D:getlastmodified>%s</D:getlastmodified>",
                      gb_http_date_write(modified_ms / 1000, date));
    }
    (void)fputs("</D:prop><D:status>HTTP/1.1 200 OK</D:status></D:propstat></D:response>"
                "</D:multistatus>\n",
                out);
    bool failed = ferror(out) != 0;
    failed = fclose(out) != 0 || failed || text == NULL;
    enum gb_http_outcome result;
    if (failed) {
        result = gb_http_respond_error(conn, -ENOMEM);
    } else {
        result = gb_http_respond_copy(conn, 207, "application/xml; charset=utf-8",
                                      (struct gb_http_text){text, len});
    }
    free(text);
    return result;
}

enum gb_http_outcome gb_http_dav_propfind(struct gb_http_conn *conn, struct gb_http_input *input)
{
    const struct gb_http_request *request = &conn->request;
    /* Discard the body. */
    if (input->len > 0) {
        if (request->bytes_in + input->len > BODY_MAX) {
            return gb_http_respond_text(conn, 413, BODY_TOO_LARGE);
        }
        input->len = 0;
        return GB_HTTP_PENDING;
    }
    if (is_collection(request)) {
        if (gb_http_text_equal(gb_http_parse_find(request->head, GB_HTTP_TEXT("Depth")),
                               GB_HTTP_TEXT("0"))) {
            return respond_properties(conn, NULL);
        }
        return gb_http_respond_text(conn, 403, "PROPFIND of a collection needs Depth: 0");
    }
    if (!gb_http_lookup(conn, false)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (request->lookup.result != GOBLIN_OK) {
        return gb_http_respond_read_error(conn, request->lookup.result);
    }
    if (request->lookup.object.kept.cache.status == 200) {
        return respond_properties(conn, &request->lookup.object);
    }
    return gb_http_respond_error(conn, GOBLIN_MISS);
}

static enum gb_http_outcome make_collection(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    return gb_http_respond(conn, 201, gb_http_response_empty(conn));
}

enum gb_http_outcome gb_http_dav_begin(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    uint64_t length = 0;
    if (request->fields.content_length.at != NULL &&
        gb_http_text_number(request->fields.content_length, &length) == 0 && length > BODY_MAX) {
        return gb_http_respond_text(conn, 413, BODY_TOO_LARGE);
    }
    request->step = request->method == GB_HTTP_MKCOL ? make_collection : gb_http_dav_propfind;
    return GB_HTTP_PENDING;
}
