/* Builds a response and writes it to the connection. See http_response.h. */
#include "server/http/message/http_response.h"

#include <stdio.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/spool_queue.h"
#include "server/http/message/http_conn.h"

/* The most decimal digits in a uint64_t. */
#define NUMBER_MAX         20u
#define QUEUE_BUFFER_BYTES (128 * GB_KIB)
#define FRAMING_MAX        128u /* bytes reserved for the fields that gb_http_response_send adds */

static const struct {
    int status;
    const char *text;
} reasons[] = {
    {100, "Continue"},
    {102, "Processing"},
    {103, "Early Hints"},
    {200, "OK"},
    {201, "Created"},
    {202, "Accepted"},
    {203, "Non-Authoritative Information"},
    {204, "No Content"},
    {205, "Reset Content"},
    {206, "Partial Content"},
    {207, "Multi-Status"},
    {300, "Multiple Choices"},
    {301, "Moved Permanently"},
    {302, "Found"},
    {303, "See Other"},
    {304, "Not Modified"},
    {307, "Temporary Redirect"},
    {308, "Permanent Redirect"},
    {400, "Bad Request"},
    {401, "Unauthorized"},
    {402, "Payment Required"},
    {403, "Forbidden"},
    {404, "Not Found"},
    {405, "Method Not Allowed"},
    {406, "Not Acceptable"},
    {407, "Proxy Authentication Required"},
    {408, "Request Timeout"},
    {409, "Conflict"},
    {410, "Gone"},
    {411, "Length Required"},
    {412, "Precondition Failed"},
    {413, "Content Too Large"},
    {414, "URI Too Long"},
    {415, "Unsupported Media Type"},
    {416, "Range Not Satisfiable"},
    {417, "Expectation Failed"},
    {421, "Misdirected Request"},
    {422, "Unprocessable Content"},
    {423, "Locked"},
    {424, "Failed Dependency"},
    {425, "Too Early"},
    {426, "Upgrade Required"},
    {428, "Precondition Required"},
    {429, "Too Many Requests"},
    {431, "Request Header Fields Too Large"},
    {451, "Unavailable For Legal Reasons"},
    {500, "Internal Server Error"},
    {501, "Not Implemented"},
    {502, "Bad Gateway"},
    {503, "Service Unavailable"},
    {504, "Gateway Timeout"},
    {505, "HTTP Version Not Supported"},
    {507, "Insufficient Storage"},
    {508, "Loop Detected"},
    {511, "Network Authentication Required"},
};

static struct gb_http_text reason_phrase(int status)
{
    for (size_t i = 0; i < GB_ARRAY_LEN(reasons); i++) {
        if (reasons[i].status == status) {
            return gb_http_text_of(reasons[i].text);
        }
    }
    return GB_HTTP_TEXT("Unknown");
}

/* ---- beginning a response ------------------------------------------------------------------ */

struct gb_http_response *gb_http_response_produced(struct gb_http_conn *conn, uint64_t length,
                                                   gb_http_producer_fn produce)
{
    struct gb_http_response *response = &conn->http->response;
    /* Keep the cached date, and do not spend time clearing the large field buffer. */
    memset(response, 0, offsetof(struct gb_http_response, date_s));
    response->length = length;
    response->produce = produce;
    gb_download_set_source(conn->socket, GB_BUFFER_LIMIT_FROM_SERVER);
    return response;
}

struct gb_http_response *gb_http_response_bodiless(struct gb_http_conn *conn, uint64_t length)
{
    return gb_http_response_produced(conn, length, NULL);
}

struct gb_http_response *gb_http_response_empty(struct gb_http_conn *conn)
{
    return gb_http_response_produced(conn, 0, NULL);
}

struct gb_http_response *gb_http_response_copied(struct gb_http_conn *conn,
                                                 struct gb_http_text body)
{
    struct gb_http_response *response = gb_http_response_produced(conn, body.len, NULL);
    response->body = body;
    return response;
}

/* The producer for gb_http_response_borrowed: writes directly from the caller's memory. */
static bool produce_borrowed(struct gb_http_conn *conn)
{
    struct gb_http_text *unsent = &conn->request.output.unsent;
    const struct iovec part = {(void *)(uintptr_t)unsent->at, unsent->len};
    size_t written = gb_conn_write(conn->socket, &part, 1);
    *unsent = (struct gb_http_text){unsent->at + written, unsent->len - written};
    conn->request.bytes_out += written;
    return unsent->len == 0;
}

struct gb_http_response *gb_http_response_borrowed(struct gb_http_conn *conn,
                                                   struct gb_http_text body)
{
    conn->request.output.unsent = body;
    return gb_http_response_produced(conn, body.len, produce_borrowed);
}

/* ---- fields -------------------------------------------------------------------------------- */

/* Appends to the field buffer. The caller ensures that the text fits. */
static void append_text(struct gb_http_response *response, struct gb_http_text text)
{
    if (text.len > 0) {
        memcpy(response->fields + response->fields_len, text.at, text.len);
        response->fields_len += text.len;
    }
}

static void append_field(struct gb_http_response *response, struct gb_http_text name,
                         struct gb_http_text value)
{
    append_text(response, name);
    append_text(response, GB_HTTP_TEXT(": "));
    append_text(response, value);
    append_text(response, GB_HTTP_TEXT("\r\n"));
}

void gb_http_add_line(struct gb_http_response *response, struct gb_http_text name,
                      struct gb_http_text value)
{
    if (response->fields_len + name.len + value.len + 4 > GB_HTTP_FIELDS_MAX - FRAMING_MAX) {
        response->overflow = true;
        return;
    }
    if (gb_http_text_same_name(name, GB_HTTP_TEXT("Date"))) {
        response->has_date = true;
    }
    if (gb_http_text_same_name(name, GB_HTTP_TEXT("Access-Control-Allow-Origin"))) {
        response->has_cors = true;
    }
    append_field(response, name, value);
}

void gb_http_add_field(struct gb_http_response *response, const char *name, const char *value)
{
    size_t len = strcspn(value, "\r\n");
    if (len > 0 && value[len] == '\0') {
        gb_http_add_line(response, gb_http_text_of(name), (struct gb_http_text){value, len});
    }
}

/* Formats `value` in decimal at the end of `digits`, and returns the part used. */
static struct gb_http_text format_number(uint64_t value, char digits[NUMBER_MAX])
{
    size_t at = NUMBER_MAX;
    do {
        digits[--at] = (char)('0' + value % 10);
        value /= 10;
    } while (value > 0);
    return (struct gb_http_text){digits + at, NUMBER_MAX - at};
}

void gb_http_add_number(struct gb_http_response *response, const char *name, uint64_t value)
{
    char digits[NUMBER_MAX];
    gb_http_add_line(response, gb_http_text_of(name), format_number(value, digits));
}

void gb_http_add_date(struct gb_http_response *response, const char *name, int64_t time_ms)
{
    char text[GB_HTTP_DATE_LEN + 1];
    gb_http_add_field(response, name, gb_http_date_write(time_ms / 1000, text));
}

/* ---- the head ------------------------------------------------------------------------------ */

/* Appends the status line, the fields and the empty line to the connection's output. */
static void queue_head(struct gb_http_conn *conn, int status,
                       const struct gb_http_response *response)
{
    char line[64] = "HTTP/1.1 ";
    char digits[NUMBER_MAX];
    const struct gb_http_text parts[] = {format_number((unsigned)status, digits), GB_HTTP_TEXT(" "),
                                         reason_phrase(status), GB_HTTP_TEXT("\r\n")};
    size_t len = strlen(line);
    for (size_t i = 0; i < GB_ARRAY_LEN(parts); i++) {
        memcpy(line + len, parts[i].at, parts[i].len);
        len += parts[i].len;
    }
    /* Skip the start of the line if gb_http_response_probe has sent it. */
    size_t sent = conn->request.output.sent_early;
    conn->request.output.sent_early = 0;
    gb_conn_append(conn->socket, line + sent, len - sent);
    gb_conn_append(conn->socket, response->fields, response->fields_len);
    gb_conn_append(conn->socket, "\r\n", 2);
}

static bool is_1_0(const struct gb_http_request *request)
{
    return request->head != NULL && request->head->is_1_0;
}

/* Appends the Date field. The text is formatted only once per second. */
static void append_date(struct gb_http_response *response, int64_t now_s)
{
    if (response->date[0] == '\0' || response->date_s != now_s) {
        response->date_s = now_s;
        (void)gb_http_date_write(now_s, response->date);
    }
    append_field(response, GB_HTTP_TEXT("Date"), gb_http_text_of(response->date));
}

void gb_http_response_send(struct gb_http_conn *conn, int status, struct gb_http_response *response)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_output *output = &request->output;
    bool has_body = request->method != GB_HTTP_HEAD && status != 204 && status != 304;
    char digits[NUMBER_MAX];
    if (!response->has_date) {
        append_date(response, conn->http->loop->wall_ms / 1000);
    }
    /* Choose the framing. HTTP/1.0 has no chunks, so there a body of unknown length ends when the
     * connection closes. */
    if (response->length != GB_HTTP_LENGTH_UNKNOWN && status != 204) {
        append_field(response, GB_HTTP_TEXT("Content-Length"),
                     format_number(response->length, digits));
    } else if (has_body && is_1_0(request)) {
        output->framing = GB_HTTP_FRAMING_CLOSE;
        output->closes = true;
    } else if (has_body) {
        output->framing = GB_HTTP_FRAMING_CHUNKS;
        append_text(response, GB_HTTP_TEXT("Transfer-Encoding: chunked\r\n"));
    }
    if (output->closes) {
        append_text(response, GB_HTTP_TEXT("Connection: close\r\n"));
    } else if (is_1_0(request)) {
        append_text(response, GB_HTTP_TEXT("Connection: Keep-Alive\r\n"));
    }
    queue_head(conn, status, response);
    if (has_body) {
        output->produce = response->produce;
        gb_http_response_write(conn, response->body.at, response->body.len);
    }
}

void gb_http_response_send_interim(struct gb_http_conn *conn, int status,
                                   const struct gb_http_response *response)
{
    if (!is_1_0(&conn->request) && !conn->request.responded && !response->overflow &&
        (status == 100 || !gb_conn_is_blocked(conn->socket))) {
        queue_head(conn, status, response);
    }
}

void gb_http_response_probe(struct gb_http_conn *conn)
{
    if (conn->request.output.sent_early == 0) {
        conn->request.output.sent_early = 1;
        gb_conn_append(conn->socket, "H", 1);
    }
}

/* ---- the body ------------------------------------------------------------------------------ */

static size_t find_socket_space(const struct gb_http_conn *conn, size_t max_len)
{
    uint64_t share = gb_limits_share(conn->http->loop->limits, GB_SHARE_PIECE);
    /* The request's reservation covers one short piece with its framing. */
    uint64_t min_len = gb_conn_is_short_of_memory(conn->socket) ? GB_CONN_REPLY_BYTES - NUMBER_MAX
                                                                : GB_LIMITS_BUFFER_MIN_BYTES;
    return gb_conn_is_blocked(conn->socket) ? 0 : gb_min(max_len, gb_max(share, min_len));
}

size_t gb_http_response_space(const struct gb_http_conn *conn, size_t max_len)
{
    struct gb_spool_queue *queue = conn->request.output.queue;
    if (queue != NULL) {
        return gb_min(max_len, gb_spool_queue_space(queue, QUEUE_BUFFER_BYTES));
    }
    return find_socket_space(conn, max_len);
}

bool gb_http_response_is_blocked(const struct gb_http_conn *conn)
{
    if (conn->request.output.queue != NULL) {
        return gb_http_response_space(conn, 1) == 0;
    }
    return gb_conn_is_blocked(conn->socket);
}

static void write_to_socket(struct gb_http_conn *conn, const void *data, size_t len)
{
    char size_line[NUMBER_MAX];
    char line_end[] = "\r\n";
    struct iovec parts[] = {{size_line, 0}, {(void *)(uintptr_t)data, len}, {line_end, 0}};
    if (len == 0) {
        return;
    }
    if (conn->request.output.framing == GB_HTTP_FRAMING_CHUNKS) {
        parts[0].iov_len = (size_t)snprintf(size_line, sizeof(size_line), "%zx\r\n", len);
        parts[2].iov_len = 2;
    }
    conn->request.bytes_out += len;
    /* Try to write a long part without copying it. Then append a copy of everything not yet
     * written, which is all of a short part unless memory is short. */
    bool is_direct = len > GB_HTTP_COPY_BYTES || gb_conn_is_short_of_memory(conn->socket);
    size_t written = 0;
    if (is_direct) {
        written = gb_conn_write(conn->socket, parts, 3);
    }
    for (size_t i = 0; i < 3; i++) {
        size_t skip = gb_min(written, parts[i].iov_len);
        written -= skip;
        if (skip < parts[i].iov_len) {
            gb_conn_append(conn->socket, (char *)parts[i].iov_base + skip, parts[i].iov_len - skip);
        }
    }
}

void gb_http_response_write(struct gb_http_conn *conn, const void *data, size_t len)
{
    if (conn->request.output.queue == NULL) {
        write_to_socket(conn, data, len);
    } else if (len > 0) {
        gb_spool_queue_append(conn->request.output.queue, data, len);
    }
}

size_t gb_http_response_write_parts(struct gb_http_conn *conn, const struct iovec *parts,
                                    size_t count)
{
    size_t written = 0;
    if (conn->request.output.queue == NULL) {
        written = gb_conn_write(conn->socket, parts, count);
        conn->request.bytes_out += written;
        return written;
    }
    for (size_t i = 0; i < count; i++) {
        const size_t len = gb_http_response_space(conn, parts[i].iov_len);
        gb_http_response_write(conn, parts[i].iov_base, len);
        written += len;
        if (len < parts[i].iov_len) {
            break;
        }
    }
    return written;
}

size_t gb_http_response_send_queued(struct gb_http_conn *conn, const void *data, size_t len)
{
    if (conn->request.output.framing == GB_HTTP_FRAMING_CHUNKS) {
        /* What the socket refuses of a chunk is copied, so offer little more than it will take. */
        const uint64_t space = gb_max(gb_download_space(conn->socket, len), GB_CONN_REPLY_BYTES);
        len = find_socket_space(conn, gb_min(len, space));
        write_to_socket(conn, data, len);
        return len;
    }
    const struct iovec part = {(void *)(uintptr_t)data, len};
    const size_t written = gb_conn_write(conn->socket, &part, 1);
    conn->request.bytes_out += written;
    return written;
}

void gb_http_response_end(struct gb_http_conn *conn)
{
    if (conn->request.output.framing == GB_HTTP_FRAMING_CHUNKS) {
        gb_conn_append(conn->socket, "0\r\n\r\n", 5);
    }
}
