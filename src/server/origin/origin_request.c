/*
 * Builds a fill's request for libcurl: its headers, its options and its body, if it has one. Also
 * recycles libcurl's handles.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "proto/http/http_date.h"
#include "server/origin/origin_internal.h"
#include "server/tls/system_trust.h"

#define BODY_BYTES   65536u /* the buffer for a request body; BODY_MIN if memory is short */
#define BODY_MIN     4096u
#define UPLOAD_BYTES 16384u /* the smallest buffer from which libcurl sends */

/* The size of libcurl's receive buffer. When a transfer pauses, libcurl copies that buffer into one
 * whose size is the next power of two. The first transfers of a loop get more from spare memory. */
#define RECEIVE_BYTES       8000u
#define LARGE_RECEIVE_BYTES 65000u
#define LARGE_RECEIVERS     16u /* twice as many get half of that */

/* ---- headers -------------------------------------------------------------------------------- */

static int add_text(struct gb_origin_fill *fill, const char *text)
{
    struct curl_slist *fields = curl_slist_append(fill->transfer.fields, text);
    if (fields == NULL) {
        return -ENOMEM;
    }
    fill->transfer.fields = fields;
    return GOBLIN_OK;
}

/* Adds one header. To libcurl, "Name:" means to omit the header, and "Name;" to send it empty. */
static int add_field(struct gb_origin_fill *fill, struct gb_http_text name,
                     struct gb_http_text value)
{
    char *line = NULL;
    if (asprintf(&line, "%.*s%s%.*s", (int)name.len, name.at, value.len > 0 ? ": " : ";",
                 (int)value.len, value.at) < 0) {
        return -ENOMEM;
    }
    int rc = add_text(fill, line);
    free(line);
    return rc;
}

/* Adds all headers in `lines`, except the internal one with an S3 client's access key. */
static int add_lines(struct gb_origin_fill *fill, struct gb_http_text lines)
{
    struct gb_http_text name;
    struct gb_http_text value;
    int rc = GOBLIN_OK;
    while (rc >= 0 && gb_origin_head_next(&lines, &name, &value)) {
        if (!fill->origin->options.s3 ||
            !gb_http_text_equal(name, GB_HTTP_TEXT(GB_ORIGIN_S3_IDENTITY))) {
            rc = add_field(fill, name, value);
        }
    }
    return rc;
}

/* Adds the conditions that revalidate the stale response. The date is sent exactly as it was
 * received, because some origins compare the text. A record is validated by its ETag alone, since a
 * date misses a second change within the same second. */
static int add_validators(struct gb_origin_fill *fill)
{
    const struct gb_http_text date =
        gb_origin_head_find(fill->request.old.lines, GB_HTTP_TEXT("Last-Modified"));
    int rc = GOBLIN_OK;
    if (fill->request.old.etag.at != NULL) {
        rc = add_field(fill, GB_HTTP_TEXT("If-None-Match"), fill->request.old.etag);
    }
    bool by_etag = fill->request.old.etag.at != NULL && fill->request.old.record.id != 0;
    if (rc >= 0 && !by_etag && date.len > 0 &&
        gb_origin_kept_is_dated_for(&fill->request.old, fill->request.lines)) {
        rc = add_field(fill, GB_HTTP_TEXT("If-Modified-Since"), date);
    }
    return rc;
}

static int add_fields(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args)
{
    int rc = add_lines(fill, args->lines);
    if (rc >= 0) {
        rc = add_lines(fill, args->extra);
    }
    if (rc >= 0) {
        rc = add_lines(fill, args->range);
    }
    if (rc >= 0) {
        if (fill->request.conditions == GB_ORIGIN_CONDITIONS_STORED) {
            rc = add_validators(fill);
        } else {
            rc = add_lines(fill, args->conditions);
        }
    }
    /* Suppress the Accept and Expect headers that libcurl would add by itself. */
    if (rc >= 0 && fill->origin->options.proxy &&
        gb_origin_head_find(args->lines, GB_HTTP_TEXT("Accept")).at == NULL) {
        rc = add_text(fill, "Accept:");
    }
    bool expects = gb_origin_head_find(args->lines, GB_HTTP_TEXT("Expect")).at != NULL;
    fill->transfer.body.expects = expects && args->has_body;
    if (rc < 0 || expects) {
        return rc;
    }
    return add_text(fill, "Expect:");
}

/* ---- the body ------------------------------------------------------------------------------ */

/* Gives buffered body bytes to libcurl, or pauses the upload until the client sends more
 * (CURLOPT_READFUNCTION). */
static size_t on_read_body(char *to, size_t size, size_t count, void *arg)
{
    struct gb_origin_fill *fill = arg;
    struct gb_origin_body *body = &fill->transfer.body;
    GB_DEV_ASSERT(body->offset <= body->len && body->len <= body->capacity);
    size_t len = gb_min(size * count, body->len - body->offset);
    if (len == 0 && !body->ended) {
        body->starved = true;
        /* The delay is due to the client, so stop the origin's timeout. */
        gb_wheel_drop(&fill->loop->wheel, &fill->transfer.deadline);
        return CURL_READFUNC_PAUSE;
    }
    len = gb_origin_buffers_send(&fill->home->buffers,
                                 gb_origin_loop_handle(fill->transfer.easy)->polled_fd, len);
    memcpy(to, body->bytes + body->offset, len);
    body->offset += len;
    gb_origin_fill_reset_timeout(fill);
    /* The buffer is empty again: wake the client to refill it. */
    if (body->offset == body->len) {
        body->offset = body->len = 0;
        (void)pthread_mutex_lock(&fill->lock);
        gb_origin_wake_followers_locked(fill);
        (void)pthread_mutex_unlock(&fill->lock);
    }
    return len;
}

/* Takes spare memory for buffers until the transfer ends. Returns whether there is any. */
static bool take_buffers(struct gb_origin_fill *fill, size_t bytes)
{
    const bool taken = gb_origin_share_take_buffer(&fill->origin->share, fill->loop, bytes);
    fill->charge.buffers += taken ? bytes : 0;
    return taken;
}

/* Allocates the buffer for a request body of `length` bytes, and makes libcurl upload from it. */
static int prepare_body(struct gb_origin_fill *fill, uint64_t length)
{
    size_t bytes = (size_t)gb_max(1, gb_min(length, BODY_BYTES));
    if (bytes > BODY_MIN && !take_buffers(fill, 2 * bytes)) {
        bytes = BODY_MIN;
    }
    fill->transfer.body.bytes = malloc(bytes);
    fill->transfer.body.capacity = bytes;
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_UPLOAD, 1L);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_UPLOAD_BUFFERSIZE, (long)bytes);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_INFILESIZE_LARGE,
                           length > INT64_MAX ? (curl_off_t)-1 : (curl_off_t)length);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_READFUNCTION, on_read_body);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_READDATA, fill);
    fill->transfer.body.ended = length == 0;
    return fill->transfer.body.bytes != NULL ? GOBLIN_OK : -ENOMEM;
}

void gb_origin_request_unpause(struct gb_origin_fill *fill)
{
    gb_origin_fill_reset_timeout(fill);
    /* libcurl 7.88 delivers the held bytes during this call. If the callback then ends the
     * transfer, this result is the only report of it. */
    CURLcode code = curl_easy_pause(fill->transfer.easy, CURLPAUSE_CONT);
    if (code != CURLE_OK && fill->transfer.easy != NULL) {
        gb_origin_fill_transfer_done(fill, code);
    }
}

/* Resumes an upload that was paused for lack of body bytes. */
static void resume_upload(struct gb_origin_fill *fill)
{
    if (fill->transfer.body.starved && fill->transfer.easy != NULL) {
        fill->transfer.body.starved = false;
        gb_origin_request_unpause(fill);
    }
}

bool gb_origin_refuses_body(const struct gb_origin_follower *follower)
{
    return gb_origin_has_head(follower->fill) && follower->fill->head.cache.status >= 300;
}

bool gb_origin_takes_body(const struct gb_origin_follower *follower)
{
    return follower->fill->transfer.easy != NULL && !gb_origin_refuses_body(follower);
}

size_t gb_origin_send(struct gb_origin_follower *follower, const void *data, size_t len)
{
    struct gb_origin_fill *fill = follower->fill;
    struct gb_origin_body *body = &fill->transfer.body;
    GB_DEV_ASSERT(follower->loop == fill->loop);
    if (!gb_origin_takes_body(follower)) {
        return len;
    }
    len = gb_min(len, body->capacity - body->len);
    memcpy(body->bytes + body->len, data, len);
    body->len += len;
    gb_origin_s3_note_body(fill, data, len);
    if (len == 0) {
        (void)pthread_mutex_lock(&fill->lock);
        follower->wants_wake = true;
        (void)pthread_mutex_unlock(&fill->lock);
    }
    resume_upload(fill);
    return len;
}

bool gb_origin_has_unsent_body(const struct gb_origin_follower *follower)
{
    const struct gb_origin_fill *fill = follower->fill;
    return follower->loop == fill->loop && fill->transfer.body.len > 0 &&
           gb_origin_takes_body(follower);
}

void gb_origin_send_end(struct gb_origin_follower *follower)
{
    follower->fill->transfer.body.ended = true;
    resume_upload(follower->fill);
}

/* ---- options ------------------------------------------------------------------------------- */

/* Returns whether libcurl is about to repeat an unanswered request on another idle connection. */
static bool is_retry_on_idle_connection(const struct gb_origin_fill *fill)
{
    long new_connections = 0;
    if (!fill->transfer.attempt.sent || fill->response.len > 0) { /* headers: it is a redirect */
        return false;
    }
    (void)curl_easy_getinfo(fill->transfer.easy, CURLINFO_NUM_CONNECTS, &new_connections);
    return new_connections == 0;
}

/* Until a request is sent, libcurl may also poll a resolver's socket, or another address's. */
static bool is_bound_to(curl_socket_t fd, int port)
{
    struct sockaddr_in6 address = {}; /* IPv4 has the port at the same offset */
    return fd != CURL_SOCKET_BAD &&
           getsockname(fd, (struct sockaddr *)&address, &(socklen_t){sizeof(address)}) == 0 &&
           ntohs(address.sin6_port) == port;
}

/*
 * Runs just before each attempt to send the request (CURLOPT_PREREQFUNCTION), and aborts the
 * attempt in three cases:
 *
 * - When a reused connection closes without a response, libcurl sends the request again, whatever
 *   its method, although the origin may have executed it. An unsafe request fails instead.
 * - libcurl 7.88 and 8.22 also pick idle connections that are already closed. The transfer is then
 *   stopped before it has sent anything, and the loop restarts it on a new connection.
 * - libcurl repeats a request on the next idle connection, and gives up after five. But when the
 *   origin's host has restarted, all of them are dead. So that transfer is restarted likewise.
 */
/* NOLINTNEXTLINE(readability-non-const-parameter): the signature is libcurl's */
static int before_sending(void *arg, char *peer, char *local, int peer_port, int local_port)
{
    struct gb_origin_handle *handle = arg;
    struct gb_origin_fill *fill = handle->fill;
    struct gb_origin_attempt *attempt = &fill->transfer.attempt;
    (void)peer;
    (void)local;
    (void)peer_port;
    handle->local_port = local_port;
    if (!is_bound_to(handle->polled_fd, local_port)) {
        handle->polled_fd = CURL_SOCKET_BAD;
    }
    if (attempt->sent) {
        long sent_bytes = 1;
        attempt->reusable = false;
        (void)curl_easy_getinfo(handle->easy, CURLINFO_REQUEST_SIZE, &sent_bytes);
        if (sent_bytes > 0 && attempt->no_retry) {
            return CURL_PREREQFUNC_ABORT;
        }
    }
    /* Restart only once, and not if an earlier attempt may have consumed part of the body. */
    bool may_restart = handle->connection == GB_ORIGIN_CONNECTION_ANY &&
                       (!attempt->sent || fill->transfer.body.bytes == NULL);
    if (may_restart &&
        (is_retry_on_idle_connection(fill) || gb_origin_loop_is_dead(fill->home, local_port))) {
        handle->connection = GB_ORIGIN_CONNECTION_DEAD;
        attempt->reusable = false;
        return CURL_PREREQFUNC_ABORT;
    }
    attempt->sent = true;
    if (attempt->no_retry) {
        gb_origin_fill_reset_timeout(fill); /* a write may have a longer timeout from now on */
    }
    return CURL_PREREQFUNC_OK;
}

static void watch_sending(struct gb_origin_handle *handle)
{
    (void)curl_easy_setopt(handle->easy, CURLOPT_PREREQFUNCTION, before_sending);
    (void)curl_easy_setopt(handle->easy, CURLOPT_PREREQDATA, handle);
}

/* Sets the certificates to trust: `file`, or the system's bundle. libcurl caches a file's
 * certificates for the loop's later connections only if no certificate directory is set, so the
 * directory is cleared whenever there is a file. */
static void set_trusted_certificates(CURL *easy, const char *file)
{
    file = file != NULL ? file : gb_system_trust_file(easy);
    if (file != NULL) {
        (void)curl_easy_setopt(easy, CURLOPT_CAINFO, file);
        (void)curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
    }
}

/* Sets the options that all requests share. */
static void set_options(const struct gb_origin_options *options, struct gb_origin_handle *handle)
{
    CURL *easy = handle->easy;
    (void)curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(easy, CURLOPT_UPLOAD_BUFFERSIZE, (long)UPLOAD_BYTES);
    (void)curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
    (void)curl_easy_setopt(easy, CURLOPT_PROXY, ""); /* ignore proxy variables in the environment */
    (void)curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1);
    if (options->redirects > 0) { /* otherwise only the origin's checked scheme is used */
        (void)curl_easy_setopt(easy, CURLOPT_REDIR_PROTOCOLS_STR, "http,https");
        (void)curl_easy_setopt(easy, CURLOPT_FOLLOWLOCATION, 1L);
    }
    (void)curl_easy_setopt(easy, CURLOPT_MAXREDIRS, (long)options->redirects);
    (void)curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, (long)options->timeout_ms);
    /* Without this option, ending a transfer waits for the thread that resolves its host name. */
    (void)curl_easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L);
    /* Do not wait for a 100 Continue: the client is sending the body anyway. */
    (void)curl_easy_setopt(easy, CURLOPT_EXPECT_100_TIMEOUT_MS, 1L);
    watch_sending(handle);
    set_trusted_certificates(easy, options->ca_file);
    gb_origin_fill_attach(handle);
}

/* Sets the request's URL. A proxy sets the request target separately, because libcurl would escape
 * or refuse some targets that a proxy must forward unchanged. */
static int set_target(struct gb_origin_fill *fill, const char *path)
{
    const struct gb_origin *origin = fill->origin;
    const char *prefix = origin->base;
    CURLoption option = CURLOPT_URL;
    if (origin->options.proxy) {
        if (curl_easy_setopt(fill->transfer.easy, CURLOPT_URL, origin->base) != CURLE_OK) {
            return -ENOMEM;
        }
        prefix = strcmp(path, "*") == 0 ? "" : origin->path.at;
        option = CURLOPT_REQUEST_TARGET;
    }
    char *text = NULL;
    if (asprintf(&text, "%s%s", prefix, path) < 0) {
        return -ENOMEM;
    }
    CURLcode code = curl_easy_setopt(fill->transfer.easy, option, text);
    free(text);
    return code == CURLE_OK ? GOBLIN_OK : -ENOMEM;
}

const char *gb_origin_method(const struct gb_origin_fetch_args *args)
{
    if (args->method != NULL) {
        return args->method;
    }
    return args->role == GB_ORIGIN_ROLE_HEAD ? "HEAD" : "GET";
}

/* Assigns a spare or new handle to the fill. Returns its easy handle, or NULL if out of memory. */
static CURL *acquire_handle(struct gb_origin_fill *fill)
{
    struct gb_origin_loop *home = fill->home;
    struct gb_origin_handle *handle = NULL;
    if (home->spare.count > 0) {
        handle = home->spare.handles[--home->spare.count];
    } else {
        handle = gb_origin_loop_create_handle(home);
        if (handle == NULL) {
            return NULL;
        }
        set_options(&home->origin->options, handle);
    }
    GB_DEV_ASSERT(handle->fill == NULL);
    handle->fill = fill;
    handle->polled_fd = CURL_SOCKET_BAD;
    return handle->easy;
}

/* libcurl holds the headers as a list, and again as the text that it sends. */
uint64_t gb_origin_request_reservation(const struct gb_origin_fetch_args *args)
{
    const uint64_t head = strlen(args->path) + args->lines.len + args->extra.len + args->range.len +
                          args->conditions.len;
    return 2 * (uint64_t)RECEIVE_BYTES + 4 * head + (args->has_body ? BODY_MIN + UPLOAD_BYTES : 0);
}

/* Lets the request use a connection of the loop, that of its login, or one that serves only it. */
static int choose_connection(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args)
{
    /* Behind a load balancer, another connection may reach another replica. */
    const long is_alone = args->purpose == GB_ORIGIN_FOR_REPAIR;
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_FRESH_CONNECT, is_alone);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_FORBID_REUSE, is_alone);
    if (args->login == NULL) {
        gb_origin_loop_limit_connections(fill->home, !is_alone);
        return GOBLIN_OK;
    }
    GB_ASSERT(args->unshared && args->unstored);
    fill->transfer.attempt.reusable = false;
    const int rc = gb_origin_login_begin_transfer(args->login, fill->home, fill->transfer.easy);
    if (rc >= 0) {
        fill->transfer.login = args->login;
        gb_origin_loop_limit_connections(fill->home, false);
    }
    return rc;
}

int gb_origin_request_prepare(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args)
{
    fill->transfer.easy = acquire_handle(fill);
    int rc = -ENOMEM;
    if (fill->transfer.easy != NULL) {
        rc = add_fields(fill, args);
    }
    if (rc >= 0) {
        rc = set_target(fill, args->path);
    }
    if (rc >= 0 && args->has_body) {
        rc = prepare_body(fill, args->body_bytes);
    }
    if (rc < 0) {
        return rc;
    }
    fill->transfer.attempt.no_retry = args->unsafe;
    fill->transfer.attempt.socket = CURL_SOCKET_BAD;
    fill->transfer.attempt.reusable = args->method == NULL && args->role != GB_ORIGIN_ROLE_HEAD;
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_HTTPHEADER, fill->transfer.fields);
    const unsigned running = fill->home->queue.running;
    size_t receive_bytes = LARGE_RECEIVE_BYTES / (running <= LARGE_RECEIVERS ? 1 : 2);
    const uint64_t most = gb_origin_share_relay_bytes(&fill->origin->share, fill->loop);
    while (receive_bytes > most) {
        receive_bytes /= 2;
    }
    const bool is_spare = running <= 2 * LARGE_RECEIVERS && receive_bytes > RECEIVE_BYTES &&
                          take_buffers(fill, 2 * (receive_bytes - RECEIVE_BYTES));
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_BUFFERSIZE,
                           (long)(is_spare ? receive_bytes : RECEIVE_BYTES));
    if (strcmp(gb_origin_method(args), "HEAD") == 0) {
        (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_NOBODY, 1L);
    } else if (args->method != NULL && curl_easy_setopt(fill->transfer.easy, CURLOPT_CUSTOMREQUEST,
                                                        args->method) != CURLE_OK) {
        return -ENOMEM;
    }
    return choose_connection(fill, args);
}

void gb_origin_request_close(struct gb_origin_fill *fill)
{
    struct gb_origin_spare_handles *spare = &fill->home->spare;
    struct gb_origin_handle *handle = gb_origin_loop_handle(fill->transfer.easy);
    GB_DEV_ASSERT(handle->fill == fill);
    (void)curl_multi_remove_handle(fill->home->multi, handle->easy);
    if (fill->transfer.login != NULL) {
        gb_origin_login_end_transfer(fill->transfer.login, handle->easy);
        fill->transfer.login = NULL;
    }
    /* Reuse the handle only after a plain GET that completed. */
    if (fill->transfer.attempt.reusable && fill->window.flow == GB_ORIGIN_FLOW_COMPLETE &&
        spare->count < gb_min(GB_ORIGIN_SPARE_HANDLES, fill->home->queue.idle_max)) {
        handle->fill = NULL;
        spare->handles[spare->count++] = handle;
    } else {
        gb_origin_loop_destroy_handle(handle);
    }
    fill->transfer.easy = NULL;
    gb_origin_buffers_end_response(&fill->home->buffers, fill->transfer.attempt.socket);
    gb_origin_loop_watch_idle(fill->home, fill->transfer.attempt.socket);
}
