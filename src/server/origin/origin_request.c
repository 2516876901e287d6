/* The request of a fill, as libcurl sends it: fields, options, and a body if it has one. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/cache/origin_url.h"
#include "proto/http/http_date.h"
#include "server/origin/origin_internal.h"

#define BODY_BYTES 65536u /* on their way from the client */
#define BODY_LEAST 4096u

/* What libcurl receives at once. It copies as much when a full window pauses it, which never
 * happens to a page whose window was reserved. */
#define RECEIVE_BYTES      32768L
#define PAGE_RECEIVE_BYTES 65536L

/* ---- fields -------------------------------------------------------------------------------- */

static int add_text(struct gb_origin_fill *fill, const char *text)
{
    struct curl_slist *fields = curl_slist_append(fill->transfer.fields, text);
    if (fields == NULL) {
        return -ENOMEM;
    }
    fill->transfer.fields = fields;
    return GOBLIN_OK;
}

/* To libcurl "Name:" means no such field, and "Name;" an empty one. */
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

/* The date goes back as it came: some origins compare the text. Pages go by the ETag alone,
 * since a date misses a second change within its second. */
static int add_validators(struct gb_origin_fill *fill)
{
    const struct gb_http_text date =
        gb_origin_head_find(fill->request.old.lines, GB_HTTP_TEXT("Last-Modified"));
    int rc = GOBLIN_OK;
    if (fill->request.old.etag.at != NULL) {
        rc = add_field(fill, GB_HTTP_TEXT("If-None-Match"), fill->request.old.etag);
    }
    bool by_etag = fill->request.old.etag.at != NULL && fill->request.old.record.id != 0;
    if (rc >= 0 && !by_etag && fill->request.old.modified_ms >= 0 && date.len > 0) {
        rc = add_field(fill, GB_HTTP_TEXT("If-Modified-Since"), date);
    }
    return rc;
}

static int add_fields(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *ask)
{
    int rc = add_lines(fill, ask->lines);
    rc = rc < 0 ? rc : add_lines(fill, ask->extra);
    rc = rc < 0 ? rc : add_lines(fill, ask->range);
    if (rc >= 0) {
        rc = fill->request.conditions == GB_ORIGIN_CONDITIONS_STORED
                 ? add_validators(fill)
                 : add_lines(fill, ask->conditions);
    }
    if (rc >= 0 && fill->origin->options.proxy &&
        gb_origin_head_find(ask->lines, GB_HTTP_TEXT("Accept")).at == NULL) {
        rc = add_text(fill, "Accept:");
    }
    bool expects = gb_origin_head_find(ask->lines, GB_HTTP_TEXT("Expect")).at != NULL;
    fill->transfer.body.expects = expects && ask->has_body;
    return rc < 0 || expects ? rc : add_text(fill, "Expect:");
}

/* ---- the body ------------------------------------------------------------------------------ */

/* CURLOPT_READFUNCTION */
static size_t give_body(char *to, size_t size, size_t count, void *arg)
{
    struct gb_origin_fill *fill = arg;
    struct gb_origin_body *body = &fill->transfer.body;
    size_t len = gb_min(size * count, body->len - body->at);
    if (len == 0 && !body->ended) {
        body->starved = true;
        gb_wheel_drop(&fill->loop->wheel,
                      &fill->transfer.deadline); /* it is not the origin that is slow */
        return CURL_READFUNC_PAUSE;
    }
    memcpy(to, body->bytes + body->at, len);
    body->at += len;
    gb_origin_fill_progress(fill);
    if (body->at == body->len) {
        body->at = body->len = 0;
        (void)pthread_mutex_lock(&fill->lock);
        gb_origin_wake_locked(fill);
        (void)pthread_mutex_unlock(&fill->lock);
    }
    return len;
}

static int prepare_body(struct gb_origin_fill *fill, uint64_t length)
{
    struct gb_limits *limits = fill->loop->limits;
    size_t bytes = (size_t)gb_max(1, gb_min(length, BODY_BYTES));
    if (!gb_limits_take_spare(limits, bytes, GB_LIMITS_FOR_SPEED)) {
        bytes = gb_min(bytes, BODY_LEAST);
        gb_limits_take_anyway(limits, bytes);
    }
    fill->transfer.body.bytes = malloc(bytes);
    fill->transfer.body.capacity = bytes;
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_UPLOAD, 1L);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_UPLOAD_BUFFERSIZE, (long)bytes);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_INFILESIZE_LARGE,
                           length > INT64_MAX ? (curl_off_t)-1 : (curl_off_t)length);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_READFUNCTION, give_body);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_READDATA, fill);
    fill->transfer.body.ended = length == 0;
    return fill->transfer.body.bytes != NULL ? GOBLIN_OK : -ENOMEM;
}

static void feed(struct gb_origin_fill *fill)
{
    if (fill->transfer.body.starved && fill->transfer.easy != NULL) {
        fill->transfer.body.starved = false;
        gb_origin_fill_progress(fill);
        (void)curl_easy_pause(fill->transfer.easy, CURLPAUSE_CONT);
    }
}

bool gb_origin_refuses_body(const struct gb_origin_follower *follower)
{
    return gb_origin_has_head(follower->fill) && follower->fill->head.cache.status >= 300;
}

size_t gb_origin_send(struct gb_origin_follower *follower, const void *data, size_t len)
{
    struct gb_origin_fill *fill = follower->fill;
    struct gb_origin_body *body = &fill->transfer.body;
    /* After a refusal libcurl sends no more. */
    if (fill->transfer.easy == NULL || gb_origin_refuses_body(follower)) {
        return len;
    }
    len = gb_min(len, body->capacity - body->len);
    memcpy(body->bytes + body->len, data, len);
    body->len += len;
    gb_origin_s3_note_body(fill, data, len);
    if (len == 0) {
        (void)pthread_mutex_lock(&fill->lock);
        follower->waits = true;
        (void)pthread_mutex_unlock(&fill->lock);
    }
    feed(fill);
    return len;
}

void gb_origin_send_end(struct gb_origin_follower *follower)
{
    follower->fill->transfer.body.ended = true;
    feed(follower->fill);
}

/* ---- options ------------------------------------------------------------------------------- */

/* CURLOPT_PREREQFUNCTION: the request is about to be sent. When a kept connection closes without an
 * answer libcurl sends it again, whatever its method, though the origin may have carried it out.
 * libcurl 7.88 and 8.22 also pick idle connections that are already closed. The transfer is then
 * stopped before it has sent anything, and the loop restarts it on a new connection. */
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
    if (attempt->sent) {
        long sent_bytes = 1;
        attempt->plain = false;
        (void)curl_easy_getinfo(handle->easy, CURLINFO_REQUEST_SIZE, &sent_bytes);
        if (sent_bytes > 0 && attempt->once) {
            return CURL_PREREQFUNC_ABORT;
        }
    }
    bool may_restart = handle->connection == GB_ORIGIN_CONNECTION_ANY &&
                       (!attempt->sent || fill->transfer.body.bytes == NULL);
    if (may_restart && gb_origin_loop_is_dead(fill->at, local_port)) {
        handle->connection = GB_ORIGIN_CONNECTION_DEAD;
        attempt->plain = false;
        return CURL_PREREQFUNC_ABORT;
    }
    attempt->sent = true;
    if (attempt->once) {
        gb_origin_fill_progress(fill); /* a write may have a longer time limit from now on */
    }
    return CURL_PREREQFUNC_OK;
}

/* libcurl keeps the certificates of a file for a loop's later connections, but only if it is given
 * no directory beside the file. */
static void set_authorities(CURL *easy, const char *file)
{
    char *bundle = NULL;
    if (file != NULL) {
        (void)curl_easy_setopt(easy, CURLOPT_CAINFO, file);
    } else if (curl_easy_getinfo(easy, CURLINFO_CAINFO, &bundle) != CURLE_OK || bundle == NULL) {
        return;
    }
    (void)curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
}

/* Those that all requests share. */
static void set_options(const struct gb_origin_options *options, struct gb_origin_handle *handle)
{
    CURL *easy = handle->easy;
    (void)curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
    (void)curl_easy_setopt(easy, CURLOPT_PROXY, ""); /* whatever the environment says */
    (void)curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1);
    if (options->redirects > 0) { /* otherwise the scheme is the origin's, which was checked */
        (void)curl_easy_setopt(easy, CURLOPT_REDIR_PROTOCOLS_STR, "http,https");
        (void)curl_easy_setopt(easy, CURLOPT_FOLLOWLOCATION, 1L);
    }
    (void)curl_easy_setopt(easy, CURLOPT_MAXREDIRS, (long)options->redirects);
    (void)curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, (long)options->timeout_ms);
#if LIBCURL_VERSION_NUM >= 0x075700
    /* Without it, ending a transfer waits for the thread that resolves its name. */
    (void)curl_easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L);
#endif
    (void)curl_easy_setopt(easy, CURLOPT_EXPECT_100_TIMEOUT_MS, 1L); /* the body is coming anyway */
    (void)curl_easy_setopt(easy, CURLOPT_PREREQFUNCTION, before_sending);
    (void)curl_easy_setopt(easy, CURLOPT_PREREQDATA, handle);
    set_authorities(easy, options->ca_file);
    gb_origin_fill_attach(handle);
}

/* libcurl would escape or refuse some targets that a proxy has to pass on as they came. */
static int set_target(struct gb_origin_fill *fill, const char *path)
{
    const struct gb_origin *origin = fill->origin;
    const char *front = origin->base;
    CURLoption option = CURLOPT_URL;
    if (origin->options.proxy) {
        if (curl_easy_setopt(fill->transfer.easy, CURLOPT_URL, origin->base) != CURLE_OK) {
            return -ENOMEM;
        }
        front = strcmp(path, "*") == 0 ? "" : gb_origin_url_path(gb_origin_base(origin)).at;
        option = CURLOPT_REQUEST_TARGET;
    }
    char *text = NULL;
    if (asprintf(&text, "%s%s", front, path) < 0) {
        return -ENOMEM;
    }
    CURLcode code = curl_easy_setopt(fill->transfer.easy, option, text);
    free(text);
    return code == CURLE_OK ? GOBLIN_OK : -ENOMEM;
}

const char *gb_origin_method(const struct gb_origin_fetch_args *ask)
{
    return ask->method != NULL ? ask->method : ask->role == GB_ORIGIN_ROLE_HEAD ? "HEAD" : "GET";
}

/* Returns NULL if memory is short. */
static CURL *take_handle(struct gb_origin_fill *fill)
{
    struct gb_origin_loop *at = fill->at;
    struct gb_origin_handle *handle = NULL;
    if (at->spare.count > 0) {
        handle = at->spare.handles[--at->spare.count];
    } else if ((handle = gb_origin_loop_create_handle(at)) != NULL) {
        set_options(&at->origin->options, handle);
    } else {
        return NULL;
    }
    handle->fill = fill;
    return handle->easy;
}

int gb_origin_request_prepare(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *ask)
{
    fill->transfer.easy = take_handle(fill);
    int rc = fill->transfer.easy == NULL ? -ENOMEM : add_fields(fill, ask);
    rc = rc < 0 ? rc : set_target(fill, ask->path);
    if (rc >= 0 && ask->has_body) {
        rc = prepare_body(fill, ask->body_bytes);
    }
    if (rc < 0) {
        return rc;
    }
    fill->transfer.attempt.once = ask->unsafe;
    fill->transfer.attempt.socket = CURL_SOCKET_BAD;
    fill->transfer.attempt.plain = ask->method == NULL && ask->role != GB_ORIGIN_ROLE_HEAD;
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_FORBID_REUSE,
                           (long)(ask->afterwards == GB_ORIGIN_CLOSE_CONNECTION));
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_HTTPHEADER, fill->transfer.fields);
    (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_BUFFERSIZE,
                           fill->window.bytes != NULL ? PAGE_RECEIVE_BYTES : RECEIVE_BYTES);
    if (strcmp(gb_origin_method(ask), "HEAD") == 0) {
        (void)curl_easy_setopt(fill->transfer.easy, CURLOPT_NOBODY, 1L);
    } else if (ask->method != NULL && curl_easy_setopt(fill->transfer.easy, CURLOPT_CUSTOMREQUEST,
                                                       ask->method) != CURLE_OK) {
        return -ENOMEM;
    }
    return GOBLIN_OK;
}

void gb_origin_request_close(struct gb_origin_fill *fill)
{
    struct gb_origin_spare_handles *spare = &fill->at->spare;
    struct gb_origin_handle *handle = gb_origin_loop_handle(fill->transfer.easy);
    (void)curl_multi_remove_handle(fill->at->multi, fill->transfer.easy);
    if (fill->transfer.attempt.plain && fill->window.flow == GB_ORIGIN_FLOW_COMPLETE &&
        spare->count < sizeof(spare->handles) / sizeof(struct gb_origin_handle *)) {
        handle->fill = NULL;
        spare->handles[spare->count++] = handle;
    } else {
        gb_origin_loop_destroy_handle(handle);
    }
    fill->transfer.easy = NULL;
    gb_origin_loop_watch_idle(fill->at, fill->transfer.attempt.socket);
}

void gb_origin_request_move(struct gb_origin_fill *to, struct gb_origin_fill *from)
{
    to->transfer.easy = from->transfer.easy;
    to->transfer.fields = from->transfer.fields;
    to->transfer.attempt.socket = from->transfer.attempt.socket;
    from->transfer.easy = NULL;
    from->transfer.fields = NULL;
    gb_origin_loop_handle(to->transfer.easy)->fill = to;
    gb_origin_fill_progress(to);
}
