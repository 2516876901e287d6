/*
 * The command line's HTTP client: sets up libcurl for a server's address, runs one request, and
 * turns libcurl's errors into messages. See client.h.
 */
#include "cli/access/client.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/address.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/textfile.h"
#include "base/words.h"
#include "server/tls/system_trust.h"

#define TIMEOUT_S    30L
#define BUFFER_BYTES 65536L

/* Explains `rc` in `error` as "SUBJECT: reason", and returns `rc`. */
static int explain_error(struct goblin_error *error, int rc, const char *subject)
{
    return gb_explain_fail(error, rc, "%s: %s", subject,
                           rc == -EAGAIN ? "the server did not respond in time"
                                         : goblin_strerror(rc));
}

/* ---- token, address and TLS settings -------------------------------------------------------- */

/* Returns the line that holds the token, or NULL. This is the first line that is neither blank nor
 * a comment. A token may itself start with #, so if there is no such line, a first line that
 * consists of one word is taken as the token. */
static char *find_token_line(struct gb_textfile *file)
{
    char *first = gb_textfile_next(file);
    for (char *line = first; line != NULL; line = gb_textfile_next(file)) {
        if (!gb_words_at_end(line)) {
            return line;
        }
    }
    file->line = 1;
    first = first != NULL ? gb_words_trim(first) : NULL;
    return first != NULL && first[gb_words_word_len(first)] == '\0' ? first : NULL;
}

static int parse_token(struct gb_client *client, char *line, struct goblin_error *error)
{
    if (line == NULL) {
        return gb_explain_fail(error, -ENODATA, "the file has no token");
    }
    const char *token;
    if (line[0] == '\0') {
        token = line;
    } else {
        token = gb_words_cut_token(line, error);
    }
    if (token == NULL) {
        return -EINVAL;
    }
    if (strlen(token) >= sizeof(client->token)) {
        return gb_explain_fail(error, -EINVAL, "the token is longer than %zu characters",
                               sizeof(client->token) - 1);
    }
    (void)snprintf(client->token, sizeof(client->token), "%s", token);
    return GOBLIN_OK;
}

static int read_token(struct gb_client *client, const char *path, struct goblin_error *error)
{
    struct gb_textfile file;
    int result = gb_textfile_open(&file, path, error);
    if (result == 0) {
        result = parse_token(client, find_token_line(&file), error);
        if (result < 0) {
            result = gb_textfile_fail_at_line(&file, result, error);
        }
        gb_textfile_close(&file);
    }
    if (result < 0) {
        gb_explain_set(error, "--token-file %s", error->text);
    }
    return result;
}

/* Returns the rest of `address` if it begins with `scheme`, else NULL. */
static const char *strip_scheme(const char *address, const char *scheme)
{
    size_t len = strlen(scheme);
    return strncmp(address, scheme, len) == 0 ? address + len : NULL;
}

/* Sets the host and port of the URL from client->host, which is HOST:PORT. An IPv6 address may lack
 * its brackets, and PORT may be a service name. */
static int set_host(struct gb_client *client, struct goblin_error *error)
{
    const char *host_port = client->host;
    struct gb_address parts;
    if (!gb_address_split(&parts, host_port, strlen(host_port)) || parts.host_len == 0 ||
        parts.port[0] == '\0') {
        return gb_explain_option(error, "'%.200s': expected HOST:PORT or the path of a socket",
                                 host_port);
    }
    char host[GB_CLIENT_HOST + 2];
    bool is_ipv6 = parts.bracketed || gb_address_is_bare_ipv6(&parts);
    (void)snprintf(host, sizeof(host), is_ipv6 ? "[%.*s]" : "%.*s", parts.host_len, parts.host);
    char number[8];
    const char *port = parts.port;
    const struct servent *service = NULL;
    if (port[0] > '9') {
        service = getservbyname(port, "tcp");
    }
    if (service != NULL) {
        (void)snprintf(number, sizeof(number), "%u", ntohs((uint16_t)service->s_port));
        port = number;
    }
    CURLUcode code = curl_url_set(client->url, CURLUPART_HOST, host, 0);
    if (code == CURLUE_OK) {
        code = curl_url_set(client->url, CURLUPART_PORT, port, 0);
    }
    if (code == CURLUE_OK) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error, "%.200s: %s", host_port, curl_url_strerror(code));
}

static int configure_tls(struct gb_client *client, struct goblin_error *error)
{
    const char *ca_file = client->server->ca_file;
    (void)curl_easy_setopt(client->curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    if (client->server->insecure) {
        (void)curl_easy_setopt(client->curl, CURLOPT_SSL_VERIFYPEER, 0L);
        (void)curl_easy_setopt(client->curl, CURLOPT_SSL_VERIFYHOST, 0L);
    } else if (ca_file != NULL) {
        if (access(ca_file, R_OK) != 0) {
            return explain_error(error, -errno, ca_file);
        }
        (void)curl_easy_setopt(client->curl, CURLOPT_CAPATH, NULL); /* trust only `ca_file` */
        if (curl_easy_setopt(client->curl, CURLOPT_CAINFO, ca_file) != CURLE_OK) {
            return explain_error(error, -ENOMEM, ca_file);
        }
    } else {
        ca_file = gb_system_trust_file(client->curl);
        if (ca_file != NULL) {
            (void)curl_easy_setopt(client->curl, CURLOPT_CAINFO, ca_file);
        }
    }
    return GOBLIN_OK;
}

/* Configures libcurl for the server's address, which is a Unix socket or an HTTP or HTTPS host. */
static int set_address(struct gb_client *client, struct goblin_error *error)
{
    const char *address = client->server->address;
    const char *after_https = strip_scheme(address, "https://");
    const char *after_http = strip_scheme(address, "http://");
    const char *path = address[0] == '/' ? address : strip_scheme(address, "unix:");
    /* Set the scheme with a placeholder host, which set_host replaces for TCP. */
    if (curl_url_set(client->url, CURLUPART_URL,
                     after_https != NULL ? "https://localhost" : "http://localhost",
                     0) != CURLUE_OK) {
        return explain_error(error, -ENOMEM, address);
    }
    if (path != NULL) {
        client->socket_path = path;
        (void)snprintf(client->host, sizeof(client->host), "localhost");
        if (strlen(path) >= sizeof(((struct sockaddr_un){}).sun_path)) {
            return explain_error(error, -ENAMETOOLONG, path);
        }
        CURLcode code = curl_easy_setopt(client->curl, CURLOPT_UNIX_SOCKET_PATH, path);
        if (code == CURLE_OK) {
            return GOBLIN_OK;
        }
        return explain_error(error, -ENOMEM, path);
    }
    const char *host_port = address;
    if (after_https != NULL) {
        host_port = after_https;
    } else if (after_http != NULL) {
        host_port = after_http;
    }
    (void)snprintf(client->host, sizeof(client->host), "%.*s", (int)strcspn(host_port, "/"),
                   host_port);
    int result = set_host(client, error);
    if (result < 0 || after_https == NULL) {
        return result;
    }
    return configure_tls(client, error);
}

int gb_client_init(struct gb_client *client, const struct gb_client_server *server,
                   struct goblin_error *error)
{
    *client = (struct gb_client){.server = server};
    if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
        return explain_error(error, -ENOMEM, "libcurl");
    }
    client->curl = curl_easy_init();
    client->url = curl_url();
    int result = GOBLIN_OK;
    if (client->curl == NULL || client->url == NULL ||
        curl_easy_setopt(client->curl, CURLOPT_PROXY, "") != CURLE_OK) {
        result = explain_error(error, -ENOMEM, "libcurl");
    }
    if (result >= 0 && server->token_file != NULL) {
        result = read_token(client, server->token_file, error);
    }
    if (result >= 0) {
        result = set_address(client, error);
    }
    if (result < 0) {
        gb_client_fini(client);
        return result;
    }
    (void)curl_easy_setopt(client->curl, CURLOPT_CURLU, client->url);
    (void)curl_easy_setopt(client->curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    (void)curl_easy_setopt(client->curl, CURLOPT_CONNECTTIMEOUT, TIMEOUT_S);
    (void)curl_easy_setopt(client->curl, CURLOPT_BUFFERSIZE, BUFFER_BYTES);
    (void)curl_easy_setopt(client->curl, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(client->curl, CURLOPT_ERRORBUFFER, client->curl_error);
    return GOBLIN_OK;
}

void gb_client_fini(struct gb_client *client)
{
    curl_easy_cleanup(client->curl);
    curl_url_cleanup(client->url);
    curl_slist_free_all(client->response_headers);
    curl_global_cleanup();
}

/* ---- running a request ---------------------------------------------------------------------- */

struct cli_http_transfer {
    struct gb_client *client;
    const struct gb_client_request *request;
    int status;         /* of the final response, once all its headers have arrived; else 0 */
    bool canceled;      /* one of the caller's callbacks failed */
    uint64_t active_ns; /* when bytes last moved or a callback returned */
    /* Bytes sent and received, as of the last on_progress. */
    curl_off_t moved_bytes;
};

/* Keeps a header for gb_client_header. A status line discards those of the response before it.
 * Returns false if memory is exhausted. */
static bool keep_header(struct gb_client *client, const char *line, size_t len)
{
    if (len >= strlen("HTTP/") && memcmp(line, "HTTP/", strlen("HTTP/")) == 0) {
        curl_slist_free_all(client->response_headers);
        client->response_headers = NULL;
    }
    while (len > 0 && isspace((unsigned char)line[len - 1])) {
        len--;
    }
    char *text = strndup(line, len);
    struct curl_slist *longer = NULL;
    if (text != NULL) {
        longer = curl_slist_append(client->response_headers, text);
    }
    free(text);
    client->response_headers = longer != NULL ? longer : client->response_headers;
    return longer != NULL;
}

/* Records the status when the blank line after the final headers arrives. This is needed because
 * libcurl reports success even for a response that is cut off within its headers. */
/* NOLINTNEXTLINE(readability-non-const-parameter): the signature is libcurl's */
static size_t on_header(char *line, size_t size, size_t count, void *arg)
{
    struct cli_http_transfer *transfer = arg;
    long status = 0;
    if (transfer->status == 0 && !keep_header(transfer->client, line, size * count)) {
        return 0;
    }
    (void)curl_easy_getinfo(transfer->client->curl, CURLINFO_RESPONSE_CODE, &status);
    if (status >= 200 && count > 0 && (line[0] == '\r' || line[0] == '\n')) {
        transfer->status = (int)status;
    }
    transfer->active_ns = gb_clock_ns();
    return size * count;
}

static bool has_wanted_status(const struct cli_http_transfer *transfer)
{
    int wanted = transfer->request->wanted_status;
    return transfer->status == wanted || wanted == GB_CLIENT_ANY_STATUS;
}

static bool wants_body(const struct cli_http_transfer *transfer)
{
    const struct gb_client_request *request = transfer->request;
    return (has_wanted_status(transfer) ? request->write : request->write_other) != NULL;
}

/* Passes body bytes to the caller. Returning 0 makes libcurl abort the transfer, so an unwanted
 * body is not read. */
static size_t on_write(char *data, size_t size, size_t count, void *arg)
{
    struct cli_http_transfer *transfer = arg;
    const struct gb_client_request *request = transfer->request;
    if (!wants_body(transfer)) {
        return 0;
    }
    if (has_wanted_status(transfer)) {
        transfer->canceled = request->write(request->arg, data, size * count) < 0;
    } else {
        transfer->canceled = request->write_other(request->arg, data, size * count) < 0;
    }
    transfer->active_ns = gb_clock_ns();
    return transfer->canceled ? 0 : size * count;
}

static size_t on_read(char *buffer, size_t size, size_t count, void *arg)
{
    struct cli_http_transfer *transfer = arg;
    size_t got = 0;
    transfer->canceled =
        transfer->request->read(transfer->request->arg, buffer, size * count, &got) < 0;
    transfer->active_ns = gb_clock_ns();
    return transfer->canceled ? CURL_READFUNC_ABORT : got;
}

/* Aborts the transfer after TIMEOUT_S without activity. CURLOPT_LOW_SPEED_TIME is unsuitable: it
 * would also count the time that our callbacks spend waiting for a slow pipe. */
static int on_progress(void *arg, curl_off_t down_total, curl_off_t down, curl_off_t up_total,
                       curl_off_t up)
{
    struct cli_http_transfer *transfer = arg;
    (void)down_total;
    (void)up_total;
    if (down + up != transfer->moved_bytes) {
        transfer->moved_bytes = down + up;
        transfer->active_ns = gb_clock_ns();
    }
    return gb_clock_ns() - transfer->active_ns > (uint64_t)TIMEOUT_S * 1000000000;
}

static bool add_header(struct curl_slist **list, const char *name, const char *text, size_t len)
{
    char line[GB_CLIENT_TOKEN + 32];
    (void)snprintf(line, sizeof(line), "%s%.*s", name, (int)len, text);
    struct curl_slist *longer = curl_slist_append(*list, line);
    *list = longer != NULL ? longer : *list;
    return longer != NULL;
}

/* Builds the request headers from the token and the CRLF-terminated `lines`. Returns false if
 * memory is exhausted. The caller frees *list in either case. */
static bool make_headers(struct curl_slist **list, const char *token, const char *lines)
{
    bool ok = add_header(list, "Accept:", "", 0) && add_header(list, "Connection: close", "", 0);
    if (ok && token[0] != '\0') {
        ok = add_header(list, "Authorization: Bearer ", token, strlen(token));
    }
    while (ok) {
        const char *end = strstr(lines, "\r\n");
        if (end == NULL) {
            break;
        }
        ok = add_header(list, "", lines, (size_t)(end - lines));
        lines = end + 2;
    }
    return ok;
}

static CURLcode run_transfer(struct cli_http_transfer *transfer, struct curl_slist *headers)
{
    CURL *curl = transfer->client->curl;
    const struct gb_client_request *request = transfer->request;
    if (curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request->method) != CURLE_OK ||
        curl_easy_setopt(curl, CURLOPT_REQUEST_TARGET, request->target) != CURLE_OK) {
        return CURLE_OUT_OF_MEMORY;
    }
    (void)curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
    (void)curl_easy_setopt(curl, CURLOPT_NOBODY, (long)(strcmp(request->method, "HEAD") == 0));
    (void)curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, on_header);
    (void)curl_easy_setopt(curl, CURLOPT_HEADERDATA, transfer);
    (void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_write);
    (void)curl_easy_setopt(curl, CURLOPT_WRITEDATA, transfer);
    (void)curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, on_progress);
    (void)curl_easy_setopt(curl, CURLOPT_XFERINFODATA, transfer);
    (void)curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
    if (request->read != NULL) {
        curl_off_t size =
            request->size_bytes == GB_CLIENT_CHUNKED ? -1 : (curl_off_t)request->size_bytes;
        (void)curl_easy_setopt(curl, CURLOPT_UPLOAD, 1L);
        (void)curl_easy_setopt(curl, CURLOPT_INFILESIZE_LARGE, size);
        (void)curl_easy_setopt(curl, CURLOPT_READFUNCTION, on_read);
        (void)curl_easy_setopt(curl, CURLOPT_READDATA, transfer);
    }
    return curl_easy_perform(curl);
}

/* Returns why the server's certificate was rejected. libcurl has one code for all reasons, but it
 * checks the name itself. The TLS library then reports no error of the chain: 0, or OpenSSL's 1 for
 * an unspecified one. */
static const char *rejection_reason(const struct gb_client *client)
{
    long chain_error = 0;
    (void)curl_easy_getinfo(client->curl, CURLINFO_SSL_VERIFYRESULT, &chain_error);
    if (chain_error > 1) {
        return client->curl_error;
    }
    return "The name in the certificate does not match the expected";
}

/* Translates the libcurl result of a failed transfer into an explained error. */
static int explain_failure(const struct gb_client *client, CURLcode code,
                           struct goblin_error *error)
{
    long os_errno = 0;
    (void)curl_easy_getinfo(client->curl, CURLINFO_OS_ERRNO, &os_errno);
    const char *host = client->host;
    int name_len = (int)strlen(host);
    if (strrchr(host, ':') != NULL) {
        name_len = (int)(strrchr(host, ':') - host); /* TLS messages omit the port */
    }
    switch (code) {
    case CURLE_COULDNT_RESOLVE_HOST:
        return gb_explain_option(error, "%s: %s", host, gai_strerror(EAI_NONAME));
    case CURLE_COULDNT_CONNECT:
        return explain_error(error, os_errno != 0 ? (int)-os_errno : -ECONNREFUSED,
                             client->socket_path != NULL ? client->socket_path : host);
    case CURLE_OPERATION_TIMEDOUT:
    case CURLE_ABORTED_BY_CALLBACK:
        return explain_error(error, -EAGAIN, host);
    case CURLE_UNSUPPORTED_PROTOCOL:
    case CURLE_WEIRD_SERVER_REPLY:
        return gb_explain_fail(error, -EPROTONOSUPPORT, "%s: not an HTTP server", host);
    case CURLE_GOT_NOTHING: /* a memcached port behaves like this */
        return gb_explain_fail(error, -EPROTO,
                               "%s: %s: no response; stopped, or not an HTTP server", host,
                               goblin_strerror(-EPROTO));
    case CURLE_SSL_CACERT_BADFILE:
        return gb_explain_fail(error, -EINVAL, "%s: contains no certificate",
                               client->server->ca_file != NULL ? client->server->ca_file
                                                               : "the system's CA file");
    case CURLE_PEER_FAILED_VERIFICATION:
        return gb_explain_fail(
            error, -EKEYREJECTED,
            "%.*s: The certificate is NOT trusted. %s (use --ca-file to trust its CA)", name_len,
            host, rejection_reason(client));
    case CURLE_SSL_CONNECT_ERROR:
        return gb_explain_fail(error, -EPROTO, "%.*s: %s", name_len, host, client->curl_error);
    case CURLE_OUT_OF_MEMORY:
        return explain_error(error, -ENOMEM, host);
    default:
        return explain_error(error, os_errno != 0 ? (int)-os_errno : -EPROTO, host);
    }
}

int gb_client_perform(struct gb_client *client, const struct gb_client_request *request,
                      struct goblin_error *error)
{
    struct cli_http_transfer transfer = {
        .client = client, .request = request, .active_ns = gb_clock_ns()};
    struct curl_slist *headers = NULL;
    CURLcode code = CURLE_OUT_OF_MEMORY;
    if (make_headers(&headers, client->token, request->headers != NULL ? request->headers : "")) {
        code = run_transfer(&transfer, headers);
    }
    curl_slist_free_all(headers);
    if (transfer.canceled) {
        return explain_error(error, -ECANCELED, client->host);
    }
    const char *refusal = gb_client_header(client, "Goblin-Refusal");
    if (transfer.status == 403 && refusal != nullptr) {
        return gb_explain_fail(error, -EACCES, "%s: %s", client->host, refusal);
    }
    /* If the body is not needed, the status is the result even though the transfer failed. For
     * example, a server may refuse an upload and close the connection before it has read all of
     * it. */
    if (transfer.status != 0 && (code == CURLE_OK || !wants_body(&transfer))) {
        return transfer.status;
    }
    return explain_failure(client, code, error);
}

const char *gb_client_header(const struct gb_client *client, const char *name)
{
    const size_t len = strlen(name);
    for (const struct curl_slist *at = client->response_headers; at != NULL; at = at->next) {
        if (strncasecmp(at->data, name, len) == 0 && at->data[len] == ':') {
            return at->data + len + 1 + strspn(at->data + len + 1, " \t");
        }
    }
    return NULL;
}

/* ---- fetching a whole body ------------------------------------------------------------------ */

struct fetched_text {
    char *bytes;
    size_t len;
    size_t max_bytes;
};

static int append_body(void *arg, const void *data, size_t len)
{
    struct fetched_text *text = arg;
    if (len >= text->max_bytes - text->len) {
        return -EMSGSIZE;
    }
    memcpy(text->bytes + text->len, data, len);
    text->len += len;
    return 0;
}

static int fetch_into(struct fetched_text *text, struct gb_client *client, const char *target,
                      struct goblin_error *error)
{
    const struct gb_client_request request = {
        .method = "GET", .target = target, .write = append_body, .wanted_status = 200, .arg = text};
    int result = gb_client_perform(client, &request, error);
    text->bytes[text->len] = '\0';
    switch (result) {
    case 200:
        return GOBLIN_OK;
    case -ECANCELED:
        return gb_explain_option(error, "%s: the response is too long", client->host);
    case -EPROTONOSUPPORT:
        return GOBLIN_EOPTION;
    default:
        if (result < 0) {
            return result;
        }
        return gb_explain_option(error, "%s: %s: the server returned %d", client->host, target,
                                 result);
    }
}

int gb_client_fetch(char **text, const struct gb_client_server *server, const char *target,
                    size_t max_bytes, struct goblin_error *error)
{
    struct gb_client client;
    struct fetched_text body = {.bytes = malloc(max_bytes + 1), .max_bytes = max_bytes};
    *text = NULL;
    if (body.bytes == NULL) {
        return explain_error(error, -ENOMEM, server->address);
    }
    int result = gb_client_init(&client, server, error);
    if (result >= 0) {
        result = fetch_into(&body, &client, target, error);
        gb_client_fini(&client);
    }
    if (result < 0) {
        free(body.bytes);
        return result;
    }
    *text = body.bytes;
    return GOBLIN_OK;
}
