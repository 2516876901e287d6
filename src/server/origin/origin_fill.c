/* One request to the origin: its head, its bytes, its end. See origin.h. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/origin/origin_internal.h"

static struct gb_origin_fill *fill_of(void *member, size_t offset)
{
    return (struct gb_origin_fill *)(void *)((char *)member - offset);
}

/* ---- making -------------------------------------------------------------------------------- */

/* Copies to *end, and advances it. */
static struct goblin_slice append(char **end, const void *data, size_t len)
{
    const struct goblin_slice copy = {*end, len};
    if (len > 0) {
        *end = mempcpy(*end, data, len);
    }
    return copy;
}

static int copy_request(struct gb_origin_request *request, const struct gb_origin_fetch_args *ask)
{
    char *end = malloc(ask->key.len + ask->base.len + ask->lines.len + ask->meta.len + 1);
    if (end == NULL) {
        return -ENOMEM;
    }
    *request = (struct gb_origin_request){
        .memory = end,
        .old_version = ask->version,
        .control = ask->control,
        .authorized = ask->authorized,
        .with_cookie = ask->with_cookie,
    };
    request->key = append(&end, ask->key.data, ask->key.len);
    request->base = append(&end, ask->base.data, ask->base.len);
    request->lines =
        (struct gb_http_text){append(&end, ask->lines.at, ask->lines.len).data, ask->lines.len};
    request->old_meta = append(&end, ask->meta.data, ask->meta.len);
    gb_origin_kept_read(&request->old, request->old_meta.data, request->old_meta.len, 0);
    /* An object of release 0.1 lacks headers that a 304 would not bring back. */
    if (!ask->verbatim && request->old.lines.at != NULL &&
        (request->old.etag.at != NULL || request->old.modified_ms >= 0)) {
        request->conditions = GB_ORIGIN_CONDITIONS_STORED;
    } else if (ask->conditions.len > 0) {
        request->conditions = GB_ORIGIN_CONDITIONS_CLIENT;
    }
    if (gb_origin_head_find(ask->range, GB_HTTP_TEXT("If-Range")).at != NULL) {
        request->range = GB_ORIGIN_RANGE_IF;
    } else if (ask->range.len > 0) {
        request->range = GB_ORIGIN_RANGE_PLAIN;
    }
    return GOBLIN_OK;
}

int gb_origin_fill_create(struct gb_origin_fill **out, struct gb_origin_loop *at,
                          const struct gb_origin_fetch_args *ask)
{
    struct gb_origin_fill *fill = calloc(1, sizeof(*fill));
    if (fill == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_init(&fill->lock, NULL);
    fill->at = at;
    fill->loop = at->loop;
    fill->origin = at->origin;
    fill->window.mode = ask->method != NULL ? GB_ORIGIN_MODE_PASS : GB_ORIGIN_MODE_GATHER;
    fill->storing = ask->unstored ? GB_ORIGIN_STORING_FORBIDDEN : GB_ORIGIN_STORING_ALLOWED;
    fill->invalidation = ask->unsafe ? GB_ORIGIN_INVALIDATION_DUE : GB_ORIGIN_INVALIDATION_NONE;
    atomic_init(&fill->refs, 1);
    fill->response.bytes = malloc(GB_ORIGIN_HEAD_MAX);
    int rc = fill->response.bytes == NULL ? -ENOMEM : copy_request(&fill->request, ask);
    fill->transfer.orphan.object =
        gb_origin_hash(ask->role == GB_ORIGIN_ROLE_PAGE ? ask->page.base : ask->base);
    fill->request.epoch = gb_origin_epoch(fill->origin, ask->base);
    rc = rc < 0 ? rc : gb_origin_paging_init(fill, ask);
    if (rc < 0) {
        gb_origin_fill_free(fill);
        return rc;
    }
    fill->next = at->fills;
    if (fill->next != NULL) {
        fill->next->prev = fill;
    }
    at->fills = fill;
    at->refs++;
    *out = fill;
    return GOBLIN_OK;
}

void gb_origin_fill_free(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_destroy(&fill->lock);
    curl_slist_free_all(fill->transfer.fields);
    free(fill->request.memory);
    free(fill->response.bytes);
    free(fill->object.key);
    free(fill->object.kept);
    free(fill->response.vary);
    free(fill->transfer.body.bytes);
    free(fill->s3.body);
    free(fill->window.bytes);
    free(fill);
}

/* ---- its bytes ----------------------------------------------------------------------------- */

static void timed_out(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        fill_of(deadline, offsetof(struct gb_origin_fill, transfer.deadline));
    gb_origin_report(fill, CURLE_OPERATION_TIMEDOUT);
    gb_origin_fill_end(fill, -ETIMEDOUT);
}

void gb_origin_fill_progress(struct gb_origin_fill *fill)
{
    struct gb_loop *loop = fill->loop;
    const struct gb_origin_options *options = &fill->origin->options;
    bool writes = fill->transfer.attempt.once && fill->transfer.attempt.sent;
    fill->transfer.deadline.fire = timed_out;
    gb_loop_arm(loop, &fill->transfer.deadline,
                loop->now_ms + (writes ? options->write_timeout_ms : options->timeout_ms));
}

bool gb_origin_fill_allocate_window(struct gb_origin_fill *fill, size_t bytes)
{
    fill->window.bytes = malloc(bytes);
    if (fill->window.bytes == NULL) {
        gb_loop_give_bytes(fill->loop, bytes);
        return false;
    }
    fill->window.size = bytes;
    return true;
}

/* Before anybody hears of the head: who follows takes bytes of the budget too, and waits for this.
 * So a fill never waits for its window, but has a small one when bytes are short. */
bool gb_origin_fill_make_window(struct gb_origin_fill *fill)
{
    struct gb_limits *limits = fill->loop->limits;
    uint64_t length = fill->paging.role == GB_ORIGIN_ROLE_HEAD ? 0 : fill->head.length;
    size_t bytes = (size_t)gb_max(1, gb_min(length, GB_ORIGIN_WINDOW_BYTES));
    if (!gb_limits_take_spare(limits, bytes, GB_LIMITS_FOR_COPY)) {
        bytes = gb_min(bytes, GB_ORIGIN_WINDOW_LEAST);
        gb_limits_take_anyway(limits, bytes);
        gb_metrics_add(fill->loop->metrics, GB_METRICS_waits_bytes, 1);
    }
    return gb_origin_fill_allocate_window(fill, bytes);
}

/* Puts bytes into the window. 0: there is no room yet; -1: nobody wants them. */
static int put_bytes(struct gb_origin_fill *fill, const char *bytes, size_t len)
{
    int result = 1;
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->window.mode == GB_ORIGIN_MODE_PASS && fill->audience.followers == NULL &&
        !gb_origin_s3_is_pending(fill)) {
        result = -1;
    } else if (gb_origin_room_locked(fill) < len) {
        fill->window.flow = GB_ORIGIN_FLOW_PAUSED;
        result = 0;
    } else {
        size_t at = (size_t)(fill->window.received % fill->window.size);
        size_t first = gb_min(len, fill->window.size - at);
        memcpy(fill->window.bytes + at, bytes, first);
        memcpy(fill->window.bytes, bytes + first, len - first);
        fill->window.received += len;
        gb_origin_wake_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    return result;
}

/* CURLOPT_WRITEFUNCTION */
static size_t on_bytes(char *bytes, size_t size, size_t count, void *arg)
{
    struct gb_origin_fill *fill = ((struct gb_origin_handle *)arg)->fill;
    size_t len = size * count;
    if (!gb_origin_has_head(fill) || fill->paging.role == GB_ORIGIN_ROLE_RECORD) {
        return len; /* of a redirect, or the byte that a check has asked for */
    }
    const size_t skipped = gb_min(len, fill->paging.skip);
    len -= skipped;
    if (fill->paging.role == GB_ORIGIN_ROLE_PAGE) { /* taking less ends the transfer */
        len = gb_min(len, fill->head.length - fill->window.received);
    }
    switch (put_bytes(fill, bytes + skipped, len)) {
    case 1:
        fill->paging.skip -= skipped;
        len += skipped;
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_bytes, len);
        gb_origin_fill_progress(fill);
        gb_origin_store_pump(fill);
        return len;
    case 0:
        /* It is not the origin that is slow, unless it answers before it takes the body. */
        if (fill->transfer.body.bytes == NULL || fill->transfer.body.ended ||
            fill->head.cache.status >= 300) {
            gb_wheel_drop(&fill->loop->wheel, &fill->transfer.deadline);
        }
        gb_origin_pace_watch(fill);
        gb_origin_store_pump(fill);
        return CURL_WRITEFUNC_PAUSE;
    default:
        return size * count + 1; /* ends the transfer */
    }
}

/* An unsafe request that was sent whole is heard out: its answer tells when to invalidate. */
static bool is_forsaken_locked(const struct gb_origin_fill *fill)
{
    bool awaited = fill->invalidation == GB_ORIGIN_INVALIDATION_DUE &&
                   (!gb_origin_has_head(fill) || gb_origin_s3_is_pending(fill)) &&
                   fill->transfer.attempt.sent &&
                   (fill->transfer.body.bytes == NULL || fill->transfer.body.ended);
    return fill->window.mode == GB_ORIGIN_MODE_PASS && fill->audience.followers == NULL && !awaited;
}

void gb_origin_fill_go_on(struct gb_origin_fill *fill)
{
    if (fill->transfer.easy == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&fill->lock);
    bool forsaken = is_forsaken_locked(fill);
    bool goes = fill->window.flow == GB_ORIGIN_FLOW_PAUSED &&
                gb_origin_room_locked(fill) >= fill->window.size / 4;
    if (goes) {
        fill->window.flow = GB_ORIGIN_FLOW_RUNNING;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (forsaken) {
        gb_origin_fill_end(fill, -ECANCELED);
    } else if (goes) {
        gb_origin_fill_progress(fill);
        (void)curl_easy_pause(fill->transfer.easy, CURLPAUSE_CONT);
    }
}

static void poked(struct gb_post *post)
{
    struct gb_origin_fill *fill = fill_of(post, offsetof(struct gb_origin_fill, audience.post));
    struct gb_loop *loop = fill->loop;
    (void)pthread_mutex_lock(&fill->lock);
    bool over = fill->audience.mailbox == GB_ORIGIN_MAILBOX_CLOSED;
    if (!over) {
        fill->audience.mailbox = GB_ORIGIN_MAILBOX_EMPTY;
    }
    bool orphaned = fill->audience.followers == NULL && fill->window.mode != GB_ORIGIN_MODE_PASS;
    (void)pthread_mutex_unlock(&fill->lock);
    if (!over) {
        gb_origin_store_attend(fill);
        gb_origin_fill_go_on(fill);
    }
    if (orphaned && fill->transfer.easy != NULL) {
        gb_origin_orphan_watch(fill);
    }
    gb_origin_unref(fill, loop);
}

void gb_origin_fill_poke_locked(struct gb_origin_fill *fill)
{
    if (fill->audience.mailbox == GB_ORIGIN_MAILBOX_EMPTY) {
        fill->audience.mailbox = GB_ORIGIN_MAILBOX_POSTED;
        fill->audience.post.run = poked;
        gb_origin_ref(fill);
        gb_loop_post(fill->loop, &fill->audience.post);
    }
}

/* ---- its head ------------------------------------------------------------------------------ */

void gb_origin_fill_tell(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->purges == 0 && fill->audience.state == GB_ORIGIN_ASKING) {
        fill->audience.state = fill->outcome;
    }
    gb_origin_wake_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
}

void gb_origin_fill_note_use(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    struct gb_cache_control plain;
    gb_cache_control_init(&plain);
    enum gb_cache_use use = gb_cache_control_use(&head->cache, &plain, head->cache.received_s);
    /* One that comes stale may yet be made fresh by its first validation. */
    gb_origin_note_sharing(fill, use != GB_CACHE_VALIDATE || !fill->request.old.is_object ||
                                     (head->cache.status >= 400 && !head->gateway));
}

/* Whether other clients may get the response. The next requests for the key go by that too. */
static bool judge_sharing(struct gb_origin_fill *fill)
{
    bool shared = gb_origin_head_may_share(&fill->head, &fill->request.control) &&
                  fill->paging.role != GB_ORIGIN_ROLE_HEAD &&
                  (!fill->head.varies || fill->response.variant.len > 0);
    /* What is not stored moves at the pace of its slowest client. */
    shared = shared && (fill->storing == GB_ORIGIN_STORING_CHOSEN ||
                        fill->head.length <= fill->window.size || fill->head.cache.status >= 400);
    if (shared) {
        gb_origin_fill_note_use(fill, &fill->head);
    } else if (!gb_origin_is_particular(fill) && !gb_origin_is_unstored(fill) &&
               !fill->request.authorized && fill->head.cache.status < 500) {
        gb_origin_note_sharing(fill, false);
    }
    return shared;
}

/* Nobody hears of an answer while what it makes invalid can still be served. */
void gb_origin_fill_tell_head(struct gb_origin_fill *fill)
{
    bool shared = fill->paging.role == GB_ORIGIN_ROLE_PAGE ? !gb_origin_is_unstored(fill)
                                                           : judge_sharing(fill);
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN) {
        gb_origin_leave_table(fill);
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_unstored, 1);
    }
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN || fill->paging.role != GB_ORIGIN_ROLE_PAGE) {
        gb_origin_paging_release(fill); /* it may last as long as its client likes */
    }
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN) {
        fill->window.mode = GB_ORIGIN_MODE_PASS;
        fill->window.result = GB_ORIGIN_STORE_NEVER;
    }
    if (!shared) {
        gb_origin_refuse_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN && fill->head.cache.status != 304) {
        gb_origin_drop_old(fill);
    }
    gb_origin_invalidate(fill);
    fill->outcome = GB_ORIGIN_ANSWERED;
    gb_origin_fill_tell(fill);
}

void gb_origin_fill_read(const struct gb_origin_fill *fill, struct gb_origin_head *head, int status,
                         struct gb_http_text lines)
{
    gb_origin_head_read(head, status, lines, fill->request.sent_s, fill->loop->wall_ms / 1000);
    head->cache.authorized = fill->request.authorized;
    head->cache.with_cookie = fill->request.with_cookie;
    if (fill->origin->options.s3) {
        gb_origin_s3_adjust(&fill->origin->options, head);
    } else if (fill->origin->options.proxy) {
        gb_origin_head_for_gateway(head);
    }
}

bool gb_origin_fill_select(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    if (fill->origin->options.s3) {
        const struct gb_origin_representation object = gb_origin_match_head(head, GB_HTTP_TEXT(""));
        return gb_origin_grant_version(&object, &fill->response.variant);
    }
    fill->response.vary = malloc(GB_ORIGIN_VARY_MAX);
    int64_t len = fill->response.vary == NULL
                      ? -ENOMEM
                      : gb_origin_head_join(head->lines, GB_HTTP_TEXT("Vary"), fill->response.vary,
                                            GB_ORIGIN_VARY_MAX);
    fill->response.vary_len = len < 0 ? 0 : (size_t)len;
    return len >= 0 &&
           (!head->varies ||
            gb_origin_select((struct gb_http_text){fill->response.vary, fill->response.vary_len},
                             fill->request.lines, false, &fill->response.variant));
}

/* A line whose name begins with a blank is passed over. */
void gb_origin_fill_omit_lines(struct gb_origin_fill *fill, bool (*omits)(struct gb_http_text name))
{
    struct gb_http_text rest = fill->head.lines;
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&rest, &name, &value)) {
        if (omits(name)) {
            fill->response.bytes[name.at - fill->response.bytes] = ' ';
        }
    }
}

static bool is_content_range(struct gb_http_text name)
{
    return gb_http_text_same_name(name, GB_HTTP_TEXT("Content-Range"));
}

/* A range that is all of the object is stored like a 200, unless If-Range has let the origin leave
 * fields out (RFC 9110, 15.3.7). */
void gb_origin_fill_take_as_whole(struct gb_origin_fill *fill)
{
    gb_origin_fill_omit_lines(fill, is_content_range);
    fill->head.cache.status = 200;
    fill->head.partial = false;
    if (fill->request.range != GB_ORIGIN_RANGE_NONE) {
        fill->request.range = GB_ORIGIN_RANGE_WHOLE;
    }
}

/* libcurl would drop such a response's body, and pool the connection in the middle of the request.
 * So the transfer is ended at the head. */
static bool is_expectation_refused(const struct gb_origin_fill *fill)
{
    return fill->head.cache.status == 417 && fill->transfer.body.expects;
}

/* False: there is no use in going on. */
static bool take_head(struct gb_origin_fill *fill, int status)
{
    struct gb_origin_head *head = &fill->head;
    gb_origin_fill_read(fill, head, status,
                        (struct gb_http_text){fill->response.bytes, fill->response.len});
    head->length = is_expectation_refused(fill) ? 0 : head->length;
    if (gb_origin_is_renewal(fill)) {
        return true;
    }
    if (!gb_origin_is_unstored(fill) && gb_origin_head_spans_whole(head) &&
        (head->partial ||
         (fill->head.cache.status == 206 && fill->request.range == GB_ORIGIN_RANGE_PLAIN))) {
        gb_origin_fill_take_as_whole(fill);
    }
    if (head->varies && fill->paging.role != GB_ORIGIN_ROLE_PAGE &&
        !gb_origin_fill_select(fill, head)) {
        fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
    }
    enum gb_origin_paging_verdict verdict = gb_origin_paging_take_head(fill);
    if (verdict != GB_ORIGIN_PAGING_PLAIN) {
        return verdict == GB_ORIGIN_PAGING_TAKEN;
    }
    bool invited = gb_origin_is_particular(fill) || gb_origin_is_unstored(fill);
    if (head->bad || (fill->head.cache.status == 304 && !invited) ||
        !gb_origin_fill_make_window(fill)) {
        return false;
    }
    gb_origin_store_begin(fill);
    gb_origin_fill_tell_head(fill);
    return true;
}

/* libcurl follows whatever has a Location. */
static bool will_be_followed(const struct gb_origin_fill *fill, long status)
{
    const struct gb_http_text lines = {fill->response.bytes, fill->response.len};
    return fill->origin->options.redirects > 0 && status >= 300 && status <= 399 &&
           gb_origin_head_find(lines, GB_HTTP_TEXT("Location")).at != NULL;
}

static bool is_blank(const char *bytes, size_t len)
{
    return len == 0 || bytes[0] == '\n' || (len > 1 && bytes[0] == '\r' && bytes[1] == '\n');
}

/* CURLOPT_HEADERFUNCTION: a line at a time, those of answers before the last too, and of what
 * follows the body. */
static size_t on_header(char *bytes, size_t size, size_t count, void *arg)
{
    struct gb_origin_fill *fill = ((struct gb_origin_handle *)arg)->fill;
    size_t len = size * count;
    gb_origin_fill_progress(fill);
    if (gb_origin_has_head(fill)) {
        return len;
    }
    if (len > 5 && memcmp(bytes, "HTTP/", 5) == 0) {
        fill->response.len = 0;
        return len;
    }
    if (!is_blank(bytes, len)) {
        if (len + 1 > GB_ORIGIN_HEAD_MAX - fill->response.len) {
            return 0;
        }
        while ((bytes[0] == ' ' || bytes[0] == '\t') && fill->response.len > 0 &&
               is_blank(fill->response.bytes + fill->response.len - 1, 1)) {
            fill->response.len--; /* a folded line goes on where the last one ended */
            fill->response.len -=
                fill->response.len > 0 && fill->response.bytes[fill->response.len - 1] == '\r';
        }
        gb_origin_head_add(fill->response.bytes + fill->response.len, bytes, len);
        fill->response.len += len;
        return len;
    }
    long status = 0;
    (void)curl_easy_getinfo(fill->transfer.easy, CURLINFO_RESPONSE_CODE, &status);
    if (status > 101 && status < 200 && !fill->origin->options.drop_1xx) {
        gb_origin_pass_interim(fill, (int)status,
                               (struct gb_http_text){fill->response.bytes, fill->response.len});
    }
    if (status < 200 || will_be_followed(fill, status)) {
        return len;
    }
    gb_origin_ref(fill);
    bool goes_on = take_head(fill, (int)status) && !is_expectation_refused(fill);
    gb_origin_unref(fill, fill->loop);
    return goes_on ? len : 0;
}

/* ---- asking -------------------------------------------------------------------------------- */

void gb_origin_fill_attach(struct gb_origin_handle *handle)
{
    (void)curl_easy_setopt(handle->easy, CURLOPT_HEADERFUNCTION, on_header);
    (void)curl_easy_setopt(handle->easy, CURLOPT_HEADERDATA, handle);
    (void)curl_easy_setopt(handle->easy, CURLOPT_WRITEFUNCTION, on_bytes);
    (void)curl_easy_setopt(handle->easy, CURLOPT_WRITEDATA, handle);
}

int gb_origin_fill_start(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *ask)
{
    struct gb_loop *loop = fill->loop;
    int rc = gb_origin_request_prepare(fill, ask);
    if (rc < 0) {
        return rc;
    }
    gb_origin_fill_progress(fill);
    if (ask->unsafe && fill->origin->options.s3) {
        gb_origin_s3_begin_write(fill, ask);
    }
    fill->request.sent_s = loop->wall_ms / 1000;
    gb_metrics_add(loop->metrics, GB_METRICS_origin_requests, 1);
    return curl_multi_add_handle(fill->at->multi, fill->transfer.easy) == CURLM_OK ? GOBLIN_OK
                                                                                   : -ENOMEM;
}

/* ---- its end ------------------------------------------------------------------------------- */

static void close_transfer(struct gb_origin_fill *fill)
{
    struct gb_loop *loop = fill->loop;
    gb_wheel_drop(&loop->wheel, &fill->transfer.deadline);
    gb_wheel_drop(&loop->wheel, &fill->transfer.orphan.deadline);
    gb_wheel_drop(&loop->wheel, &fill->transfer.pace_deadline);
    gb_origin_paging_release(fill);
    if (fill->transfer.easy != NULL) {
        gb_origin_request_close(fill);
    }
}

void gb_origin_fill_finish(struct gb_origin_fill *fill)
{
    struct gb_origin_loop *at = fill->at;
    gb_wheel_drop(&fill->loop->wheel, &fill->stream.deadline);
    gb_origin_leave_table(fill);
    if (fill->prev != NULL) {
        fill->prev->next = fill->next;
    } else {
        at->fills = fill->next;
    }
    if (fill->next != NULL) {
        fill->next->prev = fill->prev;
    }
    (void)pthread_mutex_lock(&fill->lock);
    fill->audience.mailbox = GB_ORIGIN_MAILBOX_CLOSED;
    if (fill->window.result == GB_ORIGIN_STORE_PENDING) {
        fill->window.result = GB_ORIGIN_STORE_NEVER;
    }
    gb_origin_wake_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    if (atomic_load(&fill->loop->limits->waiters) > 0) {
        gb_origin_yield(fill, fill->loop);
    }
    gb_origin_unref(fill, fill->loop);
    gb_origin_loop_unref(at);
}

void gb_origin_fill_end(struct gb_origin_fill *fill, int fault)
{
    if (fill->phase != GB_ORIGIN_PHASE_TRANSFER && fault != GOBLIN_ECLOSED) {
        return;
    }
    bool was_ending = fill->phase != GB_ORIGIN_PHASE_TRANSFER;
    if (!was_ending) {
        fill->phase = GB_ORIGIN_PHASE_STORE;
    }
    close_transfer(fill);
    gb_origin_leave_table(fill);
    gb_origin_invalidate(fill);
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->outcome == GB_ORIGIN_ASKING) {
        fill->outcome = GB_ORIGIN_FAILED;
        fill->audience.failure = fault == -ETIMEDOUT ? 504 : 502;
    } else if (fill->window.flow != GB_ORIGIN_FLOW_COMPLETE) {
        fill->window.error = fault;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_fill_tell(fill);
    if (!was_ending && fault != -ECANCELED) {
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_failures, 1);
    }
    gb_origin_store_abort(fill);
}

void gb_origin_fill_done(struct gb_origin_fill *fill, CURLcode code)
{
    if (fill->paging.role == GB_ORIGIN_ROLE_PAGE && fill->outcome == GB_ORIGIN_ANSWERED) {
        bool full = fill->window.received == fill->head.length;
        code = full && fill->head.cache.status == 200 ? CURLE_OK
               : !full && code == CURLE_OK            ? CURLE_PARTIAL_FILE
                                                      : code;
    }
    code = is_expectation_refused(fill) ? CURLE_OK : code;
    bool renews = gb_origin_is_renewal(fill);
    (void)pthread_mutex_lock(&fill->lock);
    bool whole = code == CURLE_OK && (renews || fill->outcome == GB_ORIGIN_ANSWERED);
    bool forsaken =
        (fill->window.mode == GB_ORIGIN_MODE_PASS && fill->audience.followers == NULL) ||
        (fill->outcome == GB_ORIGIN_ASKING && fill->paging.answer != GB_ORIGIN_ANSWER_ERROR);
    if (whole && !renews) {
        fill->window.flow = GB_ORIGIN_FLOW_COMPLETE;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (!whole) {
        if (!forsaken) {
            gb_origin_report(fill, code);
        }
        int error = code == CURLE_OPERATION_TIMEDOUT ? -ETIMEDOUT : -EPIPE;
        gb_origin_fill_end(fill, forsaken ? -ECANCELED : error);
        return;
    }
    fill->phase = GB_ORIGIN_PHASE_STORE;
    close_transfer(fill);
    gb_origin_invalidate(fill);
    if (renews) {
        gb_origin_renew(fill);
        return;
    }
    (void)pthread_mutex_lock(&fill->lock);
    gb_origin_wake_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_store_pump(fill);
}
