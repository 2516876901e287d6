/* The HTTP requests behind get, put, load, rm, stat, stats and ls with --server; see remote.h. */
#include "cli/access/remote.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/fd.h"
#include "base/macros.h"
#include "cli/util/sink.h"
#include "cli/util/stream.h"

#define TARGET_BYTES  (3u * GOBLIN_KEY_MAX + 2u)
#define HEADERS_BYTES 512u
#define RESPONSE_MAX  (16u << 20) /* a page of a listing is about a megabyte */

const struct gb_option gb_remote_options[] = {
    {.name = "server",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct gb_client_server, address),
     .value = "ADDRESS",
     .help = "use the server at HOST:PORT (HTTP), https://HOST:PORT or /SOCKET"},
    GB_CLIENT_OPTIONS(0),
    {},
};

enum gb_exit gb_remote_reject_option(const char *verb, const char *option)
{
    return gb_print_error(GB_EXIT_USAGE, "%s: --%s cannot be used with --server", verb, option);
}

/* ---- a request for one key ------------------------------------------------------------------ */

/* The HTTP client and the request target for one key. */
struct exchange {
    struct gb_client client;
    struct goblin_slice key;
    char target[TARGET_BYTES];
};

/* Percent-encodes `key` for a path or a query, and appends a NUL. The first `always_escaped` bytes
 * are encoded even if they would not need it. Returns a pointer to the NUL. */
static char *write_escaped(char *out, struct goblin_slice key, size_t always_escaped)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_~/";
    static const char digits[] = "0123456789ABCDEF";
    const unsigned char *bytes = key.data;
    for (size_t i = 0; i < key.len; i++) {
        if (i >= always_escaped && bytes[i] != '\0' && strchr(plain, bytes[i]) != NULL) {
            *out++ = (char)bytes[i];
        } else {
            *out++ = '%';
            *out++ = digits[bytes[i] >> 4];
            *out++ = digits[bytes[i] & 15];
        }
    }
    *out = '\0';
    return out;
}

static enum gb_exit report_error(const struct goblin_error *error, int rc)
{
    return gb_print_error(rc == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "%s", error->text);
}

static int init_exchange(struct exchange *exchange, const struct gb_client_server *remote,
                         struct goblin_slice key, struct goblin_error *error)
{
    if (key.len > GOBLIN_KEY_MAX) {
        (void)gb_explain_fail(error, GOBLIN_EKEY, "%s", goblin_strerror(GOBLIN_EKEY));
        return GOBLIN_EKEY;
    }
    exchange->key = key;
    exchange->target[0] = '/';
    /* Escape the first byte, so that the target cannot match one of the server's own paths. */
    (void)write_escaped(exchange->target + 1, key, 1);
    return gb_client_init(&exchange->client, remote, error);
}

/* Allocates and initializes an exchange. On failure, prints the error, sets *code and returns
 * NULL. */
static struct exchange *open_exchange(const struct gb_client_server *remote,
                                      struct goblin_slice key, enum gb_exit *code)
{
    struct goblin_error error;
    struct exchange *exchange = malloc(sizeof(*exchange));
    if (exchange == NULL) {
        *code = gb_print_error(GB_EXIT_ERROR, "%s", goblin_strerror(-ENOMEM));
        return NULL;
    }
    int result = init_exchange(exchange, remote, key, &error);
    if (result < 0) {
        free(exchange);
        *code = report_error(&error, result);
        return NULL;
    }
    return exchange;
}

static void close_exchange(struct exchange *exchange)
{
    gb_client_fini(&exchange->client);
    free(exchange);
}

/* Returns an explanation of an error status, with a leading colon, or "" if it needs none. */
static const char *status_hint(int status)
{
    switch (status) {
    case 401:
    case 403:
        return ": pass an authorized token with --token-file";
    case 405:
        return ": it is read-only";
    case 413:
        return ": the value is larger than it accepts";
    case 507:
        return ": it has no room";
    default:
        return "";
    }
}

/* Prints the message for an unsuccessful HTTP status, and returns the matching exit code. */
static enum gb_exit report_status(const struct exchange *exchange, int status)
{
    char text[GB_TEXT_KEY];
    (void)gb_text_format_key(text, exchange->key, false);
    const char *error = status == 500 ? gb_client_header(&exchange->client, "Goblin-Error") : NULL;
    if (error != NULL) {
        if (strcmp(error, "damaged") == 0) {
            return gb_print_error(GB_EXIT_DAMAGED, "'%s': the value is damaged", text);
        }
        return gb_print_error(GB_EXIT_ERROR, "'%s': the value could not be read", text);
    }
    switch (status) {
    case 404:
        return gb_print_error(GB_EXIT_MISS, "'%s': no such object", text);
    case 412:
        return gb_print_error(GB_EXIT_MISS, "'%s': not stored: the condition was not met", text);
    case 416:
        return gb_print_error(GB_EXIT_MISS, "'%s': the range is outside the object", text);
    default:
        return gb_print_error(GB_EXIT_ERROR, "'%s': the server returned %d%s", text, status,
                              status_hint(status));
    }
}

/* Sends `request` for the key of the exchange. Returns the HTTP status, or -1 with *code set. An
 * error is printed unless a callback caused it. */
static int send_request(struct exchange *exchange, struct gb_client_request request,
                        enum gb_exit *code)
{
    struct goblin_error error;
    request.target = exchange->target;
    int result = gb_client_perform(&exchange->client, &request, &error);
    if (result < 0) {
        if (result == -ECANCELED) {
            *code = GB_EXIT_ERROR;
        } else {
            *code = report_error(&error, result);
        }
        return -1;
    }
    return result;
}

/* ---- get ----------------------------------------------------------------------------------- */

static void format_range_header(char out[HEADERS_BYTES], const struct gb_text_range *range)
{
    out[0] = '\0';
    if (range == NULL) {
        return;
    }
    if (range->suffix) {
        (void)snprintf(out, HEADERS_BYTES, "Range: bytes=-%" PRIu64 "\r\n", range->last);
    } else if (range->last == UINT64_MAX) {
        (void)snprintf(out, HEADERS_BYTES, "Range: bytes=%" PRIu64 "-\r\n", range->first);
    } else {
        (void)snprintf(out, HEADERS_BYTES, "Range: bytes=%" PRIu64 "-%" PRIu64 "\r\n", range->first,
                       range->last);
    }
}

struct download {
    struct gb_sink sink; /* opened only once the server has accepted the request */
    bool is_open;
    int io_error;
};

static void open_download(struct download *download)
{
    if (!download->is_open) {
        download->is_open = true;
        download->io_error = gb_sink_open(&download->sink);
    }
}

static int write_download(void *arg, const void *data, size_t len)
{
    struct download *download = arg;
    open_download(download);
    if (download->io_error == 0) {
        download->io_error = gb_sink_write(&download->sink, data, len);
    }
    return download->io_error;
}

/* Closes the output and returns the final exit code. `code` is the outcome of the transfer; the
 * output is kept only if the transfer and all writes succeeded. */
static enum gb_exit finish_download(struct download *download, enum gb_exit code)
{
    if (code == GB_EXIT_OK) {
        open_download(download); /* no write has opened it if the value is empty */
    }
    int close_rc = gb_sink_close(&download->sink, code == GB_EXIT_OK && download->io_error == 0);
    int rc = download->io_error != 0 ? download->io_error : close_rc;
    if (rc == -EPIPE) {
        return GB_EXIT_OK; /* the reader of the pipe stopped early */
    }
    if (rc != 0) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s", gb_sink_name(&download->sink),
                              strerror(-rc));
    }
    return code;
}

/* Finds out why a download broke off. A server that cannot read the rest of a value closes the
 * connection and reports the cause to the next request, so this repeats the request. Returns `code`
 * if the second response shows no such error. */
static enum gb_exit explain_broken_download(struct exchange *exchange, enum gb_exit code)
{
    const struct gb_client_request retry = {.method = "GET", .target = exchange->target};
    struct goblin_error ignored;
    int status = gb_client_perform(&exchange->client, &retry, &ignored);
    if (status == 500) {
        return report_status(exchange, status);
    }
    return code;
}

enum gb_exit gb_remote_get(const struct gb_client_server *remote, struct goblin_slice key,
                           const struct gb_text_range *range, const char *output)
{
    char headers[HEADERS_BYTES];
    enum gb_exit code = GB_EXIT_OK;
    struct exchange *exchange = open_exchange(remote, key, &code);
    if (exchange == NULL) {
        return code;
    }
    format_range_header(headers, range);
    struct download download = {};
    gb_sink_init(&download.sink, output);
    const struct gb_client_request request = {
        .method = "GET",
        .headers = headers,
        .write = write_download,
        .wanted_status = range == NULL ? 200 : 206,
        .arg = &download,
    };
    int status = send_request(exchange, request, &code);
    if (status >= 0 && status != request.wanted_status) {
        code = report_status(exchange, status);
    } else if (status < 0 && download.is_open && download.io_error == 0) {
        code = explain_broken_download(exchange, code);
    }
    code = finish_download(&download, code);
    close_exchange(exchange);
    return code;
}

/* ---- put ----------------------------------------------------------------------------------- */

static void format_put_headers(char out[HEADERS_BYTES], const struct gb_remote_put *put)
{
    static const char *const durabilities[] = {"", "Goblin-Durability: written\r\n",
                                               "Goblin-Durability: synced\r\n"};
    char ttl[64] = "";
    if (put->ttl_ms != 0) {
        (void)snprintf(ttl, sizeof(ttl), "Goblin-TTL: %" PRId64 "\r\n", (put->ttl_ms + 999) / 1000);
    }
    (void)snprintf(out, HEADERS_BYTES, "%s%s%s%s", ttl, durabilities[put->durability],
                   put->if_absent ? "If-None-Match: *\r\n" : "",
                   put->if_present ? "If-Match: *\r\n" : "");
}

struct remote_upload {
    int fd;
    uint64_t left_bytes; /* bytes still to send, or GB_CLIENT_CHUNKED */
    int io_error;
};

static int read_upload(void *arg, void *buffer, size_t len, size_t *got)
{
    struct remote_upload *upload = arg;
    len = upload->left_bytes < len ? (size_t)upload->left_bytes : len;
    upload->io_error = gb_read_all(upload->fd, buffer, len, got);
    if (upload->io_error == 0 && upload->left_bytes != GB_CLIENT_CHUNKED) {
        upload->left_bytes -= *got;
        upload->io_error = *got < len ? GOBLIN_ESIZE : 0; /* the file has shrunk */
    }
    return upload->io_error;
}

/* Uploads put->fd. Returns the HTTP status or an explained error: -ECANCELED if the file could not
 * be read. */
static int send_file(struct exchange *exchange, const struct gb_remote_put *put,
                     struct goblin_error *error)
{
    char headers[HEADERS_BYTES];
    const uint64_t size = gb_stream_size(put->fd);
    struct remote_upload upload = {
        .fd = put->fd,
        .left_bytes = size == GOBLIN_SIZE_UNKNOWN ? GB_CLIENT_CHUNKED : size,
    };
    format_put_headers(headers, put);
    const struct gb_client_request request = {
        .method = "PUT",
        .target = exchange->target,
        .headers = headers,
        .read = read_upload,
        .size_bytes = upload.left_bytes,
        .arg = &upload,
    };
    int result = gb_client_perform(&exchange->client, &request, error);
    if (upload.io_error == 0) {
        return result;
    }
    return gb_explain_fail(error, -ECANCELED, "%s: %s", put->path,
                           goblin_strerror(upload.io_error));
}

enum gb_exit gb_remote_put(const struct gb_client_server *remote, struct goblin_slice key,
                           const struct gb_remote_put *put)
{
    struct goblin_error error;
    enum gb_exit code = GB_EXIT_OK;
    struct exchange *exchange = open_exchange(remote, key, &code);
    if (exchange == NULL) {
        return code;
    }
    int result = send_file(exchange, put, &error);
    if (result < 0) {
        code = report_error(&error, result);
    } else if (result != 200 && result != 201 && result != 204) {
        code = report_status(exchange, result);
    }
    close_exchange(exchange);
    return code;
}

int gb_remote_store(const struct gb_client_server *remote, struct goblin_slice key,
                    const struct gb_remote_put *put, struct goblin_error *error)
{
    struct exchange exchange;
    int result = init_exchange(&exchange, remote, key, error);
    if (result < 0) {
        return result;
    }
    result = send_file(&exchange, put, error);
    gb_client_fini(&exchange.client);
    switch (result) {
    case 200:
    case 201:
    case 204:
        return GOBLIN_OK;
    case 412:
        return GOBLIN_EXISTS;
    case 401:
    case 403:
    case 405:
        return gb_explain_fail(error, -EACCES, "the server returned %d%s", result,
                               status_hint(result));
    case 503:
    case 507:
        return gb_explain_fail(error, -ENOSPC, "the server returned %d%s", result,
                               result == 503 ? ": it is busy" : status_hint(result));
    case -ECONNREFUSED:
    case -ENOENT:
    case -EAGAIN:
    case -EKEYREJECTED:
    case GOBLIN_EOPTION:
        return -ENOTCONN;
    default:
        if (result < 0) {
            return result;
        }
        return gb_explain_fail(error, -EIO, "the server returned %d%s", result,
                               status_hint(result));
    }
}

int gb_remote_find(const struct gb_client_server *remote, struct goblin_slice key)
{
    struct exchange exchange;
    int result = init_exchange(&exchange, remote, key, NULL);
    if (result < 0) {
        return result;
    }
    /* With only-if-cached, a proxy responds to a miss with 504 instead of contacting its origin
     * (RFC 9111, section 5.2.1.7). */
    const struct gb_client_request request = {.method = "HEAD",
                                              .target = exchange.target,
                                              .headers = "Cache-Control: only-if-cached\r\n"};
    result = gb_client_perform(&exchange.client, &request, NULL);
    gb_client_fini(&exchange.client);
    if (result == 200) {
        return GOBLIN_OK;
    }
    return result == 404 || result == 504 ? GOBLIN_MISS : -EIO;
}

/* ---- stats --------------------------------------------------------------------------------- */

bool gb_remote_parse_metrics(const char *text, struct goblin_stats *stats)
{
    size_t count;
    const struct goblin_stats_field *fields = goblin_stats_fields(&count);
    for (size_t i = 0; i < count; i++) {
        char name[128];
        int len = snprintf(name, sizeof(name), "\ngoblin_%s%s ", fields[i].name,
                           fields[i].counter ? "_total" : "");
        const char *at = strstr(text, name);
        uint64_t value = at != NULL ? strtoull(at + len, NULL, 10) : 0;
        memcpy((char *)stats + fields[i].offset, &value, sizeof(value));
    }
    return strstr(text, "\ngoblin_objects ") != NULL;
}

enum gb_exit gb_remote_stats(const struct gb_client_server *remote, struct goblin_stats *stats,
                             char **text)
{
    struct goblin_error error;
    if (gb_client_fetch(text, remote, "/metrics", RESPONSE_MAX, &error) < 0) {
        return report_error(&error, GOBLIN_OK);
    }
    bool is_goblin = gb_remote_parse_metrics(*text, stats);
    if (is_goblin) {
        return GB_EXIT_OK;
    }
    return gb_print_error(GB_EXIT_ERROR, "%s: not a Goblin server", remote->address);
}

/* ---- rm, stat ------------------------------------------------------------------------------ */

enum gb_exit gb_remote_rm(const struct gb_client_server *remote, struct goblin_slice key)
{
    enum gb_exit code = GB_EXIT_OK;
    struct exchange *exchange = open_exchange(remote, key, &code);
    if (exchange == NULL) {
        return code;
    }
    int status = send_request(exchange, (struct gb_client_request){.method = "DELETE"}, &code);
    if (status >= 0 && status != 204) {
        code = report_status(exchange, status);
    }
    close_exchange(exchange);
    return code;
}

enum gb_exit gb_remote_stat(const struct gb_client_server *remote, struct goblin_slice key)
{
    static const struct {
        const char *name;
        const char *label;
        const char *fallback; /* shown if the header is absent; NULL: omit the line */
    } fields[] = {
        {"Content-Length", "size", "unknown"}, {"ETag", "tag", NULL},
        {"Last-Modified", "modified", NULL},   {"Expires", "expires", "never"},
        {"Content-Type", "type", NULL},
    };
    char text[GB_TEXT_KEY];
    enum gb_exit code = GB_EXIT_OK;
    struct exchange *exchange = open_exchange(remote, key, &code);
    if (exchange == NULL) {
        return code;
    }
    int status = send_request(exchange, (struct gb_client_request){.method = "HEAD"}, &code);
    if (status >= 0 && status != 200) {
        code = report_status(exchange, status);
    } else if (status == 200) {
        (void)printf("key       %s\n", gb_text_format_key(text, key, false));
        for (size_t i = 0; i < GB_ARRAY_LEN(fields); i++) {
            const char *value = gb_client_header(&exchange->client, fields[i].name);
            value = value != NULL ? value : fields[i].fallback;
            if (value != NULL) {
                (void)printf("%-9s %s\n", fields[i].label, value);
            }
        }
    }
    close_exchange(exchange);
    return code;
}

/* ---- ls ------------------------------------------------------------------------------------ */

static int hex_digit(char digit)
{
    if (digit >= '0' && digit <= '9') {
        return digit - '0';
    }
    if (digit >= 'a' && digit <= 'f') {
        return digit - 'a' + 10;
    }
    return digit >= 'A' && digit <= 'F' ? digit - 'A' + 10 : -1;
}

/* Decodes a percent-encoded key that starts at `text` and ends at the closing quote. Returns its
 * length, or -EPROTO. */
static int parse_escaped_key(const char *text, unsigned char out[GOBLIN_KEY_MAX])
{
    int len = 0;
    while (*text != '"') {
        int high = *text == '%' ? hex_digit(text[1]) : 0;
        int low = *text == '%' && high >= 0 ? hex_digit(text[2]) : 0;
        if (*text == '\0' || high < 0 || low < 0 || len == GOBLIN_KEY_MAX) {
            return -EPROTO;
        }
        out[len++] = *text == '%' ? (unsigned char)(high << 4 | low) : (unsigned char)*text;
        text += *text == '%' ? 3 : 1;
    }
    return len;
}

/* Returns the numeric member `name` of a listing entry, or 0 if it is absent. The search runs from
 * `at`, the entry's key, to the closing brace. */
static uint64_t parse_member(const char *at, const char *name)
{
    const char *found = memmem(at, strcspn(at, "}"), name, strlen(name));
    return found != NULL ? strtoull(found + strlen(name), NULL, 10) : 0;
}

static struct goblin_info parse_info(const char *at)
{
    return (struct goblin_info){
        .size = parse_member(at, "\"size\":"),
        .version = parse_member(at, "\"version\":"),
        .expires_ms = (int64_t)parse_member(at, "\"expires_ms\":"),
        .resident = parse_member(at, "\"resident\":"),
        .flags = (uint32_t)parse_member(at, "\"flags\":"),
        .meta_len = (uint16_t)parse_member(at, "\"metadata\":"),
        .marks = (uint8_t)parse_member(at, "\"marks\":"),
    };
}

/* Searches the text instead of parsing the JSON. This is safe because quotes inside JSON strings
 * are escaped, so "path":" can only be the start of that member. */
int gb_remote_parse_page(struct gb_remote_list *list, const char *page)
{
    static const char path[] = "\"path\":\"";
    static const char next[] = "\"next\":\"";
    unsigned char key[GOBLIN_KEY_MAX];
    int len;
    for (const char *at = page; (at = strstr(at, path)) != NULL;) {
        at += sizeof(path) - 1;
        len = parse_escaped_key(at, key);
        if (len <= 0) {
            return -EPROTO;
        }
        const struct goblin_info info = parse_info(at);
        if (list->visit(list->arg, (struct goblin_slice){key, (size_t)len}, &info) != 0) {
            return 0;
        }
    }
    const char *next_member = strstr(page, next);
    if (next_member == NULL) {
        return strncmp(page, "{\"objects\":[", 12) == 0 ? 0 : -EPROTO;
    }
    len = parse_escaped_key(next_member + sizeof(next) - 1, list->after);
    if (len <= 0) {
        return -EPROTO;
    }
    list->after_len = (size_t)len;
    return 1;
}

/* Fetches and visits the next page of the listing. Sets *more to the result of
 * gb_remote_parse_page. */
static enum gb_exit fetch_page(struct gb_remote_list *list, int *more)
{
    struct goblin_error error;
    char target[2 * TARGET_BYTES + 48];
    char *page;
    char *end = write_escaped(stpcpy(target, list->details ? "/?details&prefix=" : "/?prefix="),
                              list->prefix, 0);
    if (list->after_len > 0) {
        /* A long listing takes the largest pages, because each may cost a walk of all keys. */
        end = stpcpy(end, "&limit=10000&after=");
        (void)write_escaped(end, (struct goblin_slice){list->after, list->after_len}, 0);
    }
    int result = gb_client_fetch(&page, list->remote, target, RESPONSE_MAX, &error);
    if (result < 0) {
        return report_error(&error, GOBLIN_OK);
    }
    *more = gb_remote_parse_page(list, page);
    free(page);
    if (*more < 0) {
        return gb_print_error(GB_EXIT_ERROR, "%s: the response is not a list of keys",
                              list->remote->address);
    }
    return GB_EXIT_OK;
}

enum gb_exit gb_remote_ls(const struct gb_client_server *remote, struct goblin_slice prefix,
                          bool details, goblin_iterate_fn visit, void *arg)
{
    struct gb_remote_list list = {
        .remote = remote, .prefix = prefix, .details = details, .visit = visit, .arg = arg};
    enum gb_exit code = GB_EXIT_OK;
    int more = 1;
    while (code == GB_EXIT_OK && more > 0) {
        code = fetch_page(&list, &more);
    }
    return code;
}
