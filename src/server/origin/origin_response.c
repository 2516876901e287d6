/*
 * Handles the status and headers, together the *head*, of a response from the *origin*, the HTTP
 * server from which the cache fetches what it lacks.
 *
 * A *fill* is one request that the cache sends to the origin. Several clients that want the same
 * key may wait for it; they are its *followers* (origin.h). libcurl passes the head to
 * gb_origin_response_on_header line by line. Once the head is complete, on_head decides two things:
 *
 * - The body is stored whole, is cut into separately stored *pages* (origin_paging.h), or is only
 *   passed on. In each case it moves through the fill's *window*, a ring buffer.
 * - The response is *shared* with all followers, or goes only to the client whose request was sent.
 *
 * A response is not shared if it may be meant for one client only, as with `Cache-Control:
 * private`. The result also serves as a *prediction*: after an unshared response, the next requests
 * for the key do not wait for each other, because each would probably need a request of its own
 * anyway.
 *
 * A response with a Vary header is stored as a *variant* of its key, for the values of the request
 * headers that Vary names. Some responses make stored objects invalid, as a successful PUT does for
 * its URL; deleting those is a *purge*.
 *
 * Finally the fill *publishes* the result: it changes the state that followers see, and wakes them.
 * origin_fill.c has the rest of a fill's life, and origin_internal.h describes the exported
 * functions.
 *
 * Threads: the event loop that runs the fill.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "proto/cache/origin_site.h"
#include "server/origin/origin_head_reservation.h"
#include "server/origin/origin_internal.h"
#include "server/origin/origin_path_rules.h"
#include "server/origin/origin_redirects.h"

void gb_origin_fill_publish(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->lock);
    /* While a purge or a write of the headers is pending, followers must keep waiting. */
    if (fill->updates == 0 && fill->audience.state == GB_ORIGIN_REQUESTING) {
        fill->audience.state = fill->outcome;
    }
    gb_origin_wake_followers_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
}

void gb_origin_fill_predict_sharing(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    struct gb_cache_control no_directives;
    gb_cache_control_init(&no_directives);
    enum gb_cache_use use =
        gb_cache_control_use(&head->cache, &no_directives, head->cache.received_s);
    /* Later requests for the key should wait for each other, unless each would have to validate the
     * response with the origin anyway. That is predicted only if the response needs validation
     * although it replaces or confirms a stored response. A first response that arrives stale may
     * still be made fresh by its first validation. */
    gb_origin_note_sharing(fill, use != GB_CACHE_VALIDATE || !fill->request.old.is_object ||
                                     (head->cache.status >= 400 && !head->gateway));
}

/* Returns whether other clients may get the response, and records that as a prediction for the next
 * requests of the key. The response to a HEAD request or to a request for pages is never shared,
 * nor is one whose variant could not be determined. */
static bool evaluate_sharing(struct gb_origin_fill *fill)
{
    bool shared = gb_origin_head_may_share(&fill->head, &fill->request.control) &&
                  fill->paging.role != GB_ORIGIN_ROLE_HEAD &&
                  fill->paging.role != GB_ORIGIN_ROLE_PAGES &&
                  (!fill->head.varies || fill->response.variant.len > 0);
    /* A response that is not stored moves at the pace of its slowest client. So it is shared only
     * if it fits the window or is an error. */
    shared = shared && (fill->storing == GB_ORIGIN_STORING_CHOSEN ||
                        fill->head.length <= fill->window.size || fill->head.cache.status >= 400);
    /* A response that is unshared because of its own request, or is a server error, predicts
     * nothing about other requests. */
    if (shared) {
        gb_origin_fill_predict_sharing(fill, &fill->head);
    } else if (!gb_origin_is_client_specific(fill) && !gb_origin_is_unstored(fill) &&
               !fill->request.authorized && fill->head.cache.status < 500) {
        gb_origin_note_sharing(fill, false);
    }
    return shared;
}

/* Publishes a response whose head is complete. If it is not stored, the fill leaves the table in
 * which new requests find it, and its body is only passed on. The purges start before the outcome
 * is published, so no client sees the response while an object that it invalidates can still be
 * served. */
void gb_origin_fill_publish_head(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_TRANSFER && fill->outcome == GB_ORIGIN_REQUESTING);
    GB_DEV_ASSERT(fill->window.bytes != NULL || fill->paging.role == GB_ORIGIN_ROLE_RECORD);
    bool shared = evaluate_sharing(fill);
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN) {
        gb_origin_leave_table(fill);
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_unstored, 1);
    }
    (void)pthread_mutex_lock(&fill->lock);
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN) {
        fill->window.mode = GB_ORIGIN_MODE_PASS;
        fill->window.result = GB_ORIGIN_STORE_NEVER;
    }
    if (!shared) {
        gb_origin_exclude_others_locked(fill);
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (fill->storing != GB_ORIGIN_STORING_CHOSEN && fill->head.cache.status != 304) {
        gb_origin_drop_old(fill);
    }
    /* The response to a HEAD request contradicts what another fill of the key has fetched. */
    if (gb_origin_claim_is_contradicted(fill)) {
        fill->invalidation = GB_ORIGIN_INVALIDATION_DUE;
    }
    gb_origin_invalidate(fill);
    fill->outcome = GB_ORIGIN_RESPONDED;
    gb_origin_fill_publish(fill);
}

void gb_origin_fill_parse_head(const struct gb_origin_fill *fill, struct gb_origin_head *head,
                               int status, struct gb_http_text lines)
{
    gb_origin_head_read(head, status, lines, fill->request.sent_s, fill->loop->wall_ms / 1000);
    head->cache.authorized = fill->request.authorized;
    head->cache.with_cookie = fill->request.with_cookie;
    if (fill->origin->options.s3) {
        gb_origin_s3_adjust(&fill->origin->options, head);
    } else if (fill->origin->options.proxy) {
        const struct gb_http_text key = {fill->request.base.data, fill->request.base.len};
        gb_origin_head_for_gateway(head);
        gb_path_rules_apply_ttl(&fill->origin->options.path_rules, key, fill->request.lines,
                                &head->cache);
    }
}

bool gb_origin_fill_select_variant(struct gb_origin_fill *fill, const struct gb_origin_head *head)
{
    GB_DEV_ASSERT(fill->response.vary == NULL);
    /* For S3 the variant is the object's version, whatever Vary names. */
    if (fill->origin->options.s3) {
        const struct gb_origin_representation object = gb_origin_match_head(head, GB_HTTP_TEXT(""));
        return gb_origin_grant_copy_id(&object, &fill->response.variant);
    }
    fill->response.vary = malloc(GB_ORIGIN_VARY_MAX);
    int64_t len = -ENOMEM;
    if (fill->response.vary != NULL) {
        len = gb_origin_head_join(head->lines, GB_HTTP_TEXT("Vary"), fill->response.vary,
                                  GB_ORIGIN_VARY_MAX);
    }
    fill->response.vary_len = len < 0 ? 0 : (size_t)len;
    return len >= 0 && (!head->varies ||
                        gb_origin_select_variant(
                            (struct gb_http_text){fill->response.vary, fill->response.vary_len},
                            fill->request.lines, false, &fill->response.variant));
}

/* Hides a header by overwriting the first character of its name with a blank, which makes the
 * parser skip the line. */
void gb_origin_fill_omit_lines(struct gb_origin_fill *fill, bool (*omits)(struct gb_http_text name))
{
    GB_DEV_ASSERT(fill->outcome == GB_ORIGIN_REQUESTING);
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

/* A range that covers the whole object is stored like a 200. on_head does not call this function
 * after a request with If-Range, which allows the origin to omit headers (RFC 9110, 15.3.7). */
void gb_origin_fill_treat_as_whole(struct gb_origin_fill *fill)
{
    gb_origin_fill_omit_lines(fill, is_content_range);
    fill->head.cache.status = 200;
    fill->head.partial = false;
    if (fill->request.range != GB_ORIGIN_RANGE_NONE) {
        fill->request.range = GB_ORIGIN_RANGE_WHOLE;
    }
}

/* Returns whether the origin responded 417 to Expect: 100-continue. libcurl would drop the body of
 * such a response, and put the connection in its pool in the middle of the request. So the fill
 * ends the transfer after the headers. */
bool gb_origin_is_expectation_refused(const struct gb_origin_fill *fill)
{
    return fill->head.cache.status == 417 && fill->transfer.body.expects;
}

/* Returns whether a partial response holds the whole object, and can be stored as a complete
 * response. With --proxy, the cache serves no ranges from a body that has a Content-Encoding, so
 * such a 206 remains the partial response that its client requested. */
static bool holds_whole(const struct gb_origin_fill *fill)
{
    const struct gb_origin_options *options = &fill->origin->options;
    const struct gb_origin_head *head = &fill->head;
    const bool can_serve_ranges =
        !options->proxy || options->s3 || gb_origin_match_encoding(head->lines).len == 0;
    return !gb_origin_is_unstored(fill) && gb_origin_head_spans_whole(head) &&
           (head->partial || (head->cache.status == 206 &&
                              fill->request.range == GB_ORIGIN_RANGE_PLAIN && can_serve_ranges));
}

/* If the response is a stream of server-sent events, which may never end, counts it as such in the
 * admission queue (origin_queue.h). Returns false if the queue allows no more of them; the client
 * then gets a 503. A request does not always show that it asks for such a stream, so only the
 * response can decide. */
static bool admit_event_stream(struct gb_origin_fill *fill)
{
    if (!gb_origin_is_event_stream(&fill->head)) {
        return true;
    }
    fill->charge.is_event_stream = gb_origin_queue_begin_event_stream(&fill->home->queue);
    if (!fill->charge.is_event_stream) {
        fill->transfer.attempt.local_error = EBUSY;
    }
    return fill->charge.is_event_stream;
}

/* Handles the complete headers of the final response: decides how it is stored, and publishes it.
 * Returns false if the transfer should be aborted. */
static bool on_head(struct gb_origin_fill *fill, int status)
{
    if (status >= 500) {
        gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_failures, 1);
    }
    struct gb_origin_head *head = &fill->head;
    gb_origin_fill_parse_head(fill, head, status,
                              (struct gb_http_text){fill->response.bytes, fill->response.len});
    head->length = gb_origin_is_expectation_refused(fill) ? 0 : head->length;
    /* A 304 that confirms the cache's stale copy is applied when the transfer ends. */
    if (gb_origin_is_revalidated(fill)) {
        return true;
    }
    if (!admit_event_stream(fill)) {
        return false;
    }
    if (head->varies && !gb_origin_fill_select_variant(fill, head)) {
        fill->storing = GB_ORIGIN_STORING_FORBIDDEN;
    }
    /* A response that is cut into pages is published by the paging code. */
    enum gb_origin_paging_verdict verdict = gb_origin_paging_on_head(fill);
    if (verdict != GB_ORIGIN_PAGING_PLAIN) {
        return verdict == GB_ORIGIN_PAGING_FILL;
    }
    if (holds_whole(fill)) {
        gb_origin_fill_treat_as_whole(fill);
    }
    /* A 304 is valid here only if the client's request may have been conditional. */
    bool expects_304 = gb_origin_is_client_specific(fill) || gb_origin_is_unstored(fill);
    if (head->bad || (fill->head.cache.status == 304 && !expects_304) ||
        !gb_origin_window_create(fill,
                                 fill->paging.role == GB_ORIGIN_ROLE_HEAD ? 0 : head->length)) {
        return false;
    }
    gb_origin_store_begin(fill);
    gb_origin_fill_publish_head(fill);
    return true;
}

static bool is_blank(const char *bytes, size_t len)
{
    return len == 0 || bytes[0] == '\n' || (len > 1 && bytes[0] == '\r' && bytes[1] == '\n');
}

static bool append_line(struct gb_origin_fill *fill, const char *bytes, size_t len)
{
    struct gb_origin_response *response = &fill->response;
    if (!gb_origin_fill_reserve_head(fill, response->len + len)) {
        return false;
    }
    while ((bytes[0] == ' ' || bytes[0] == '\t') && response->len > 0 &&
           is_blank(response->bytes + response->len - 1, 1)) {
        response->len--; /* unfold: remove the line end before a continuation line */
        if (response->len > 0 && response->bytes[response->len - 1] == '\r') {
            response->len--;
        }
    }
    gb_origin_head_add(response->bytes + response->len, bytes, len);
    response->len += len;
    return true;
}

static bool vary_by(struct gb_origin_fill *fill, struct gb_http_text name, bool keeps_vary)
{
    const struct gb_http_text lines = {fill->response.bytes, fill->response.len};
    if (gb_origin_head_varies_by(keeps_vary ? fill->request.old.lines : lines, name)) {
        return true;
    }
    char line[48];
    const size_t len =
        (size_t)snprintf(line, sizeof(line), "Vary: %.*s\r\n", (int)name.len, name.at);
    return gb_origin_head_reservation_add_line(fill, len) && append_line(fill, line, len);
}

/* Makes a response vary by the headers with which its client has named the site, so that a forged
 * one changes no other client's page. It also varies by those of the key's other variants, which it
 * would otherwise replace. Returns false if the headers no longer fit. */
static bool vary_by_site_headers(struct gb_origin_fill *fill, int status)
{
    const struct gb_origin_options *options = &fill->origin->options;
    if (!options->proxy || options->s3 || gb_origin_is_unstored(fill)) {
        return true;
    }
    /* A 304 without Vary keeps the stored one. If that lacks a name, the added line replaces it,
     * and the stored response is then not confirmed. */
    const struct gb_http_text lines = {fill->response.bytes, fill->response.len};
    const bool keeps_vary =
        status == 304 && gb_origin_head_find(lines, GB_HTTP_TEXT("Vary")).at == nullptr;
    if (keeps_vary && fill->request.conditions != GB_ORIGIN_CONDITIONS_STORED) {
        return true; /* the 304 is for the client's own copy */
    }
    bool fits = true;
    struct gb_http_text name;
    struct gb_http_text value;
    for (unsigned set = fill->request.site_headers; gb_origin_site_next_header(&set, &name);) {
        fits = fits && vary_by(fill, name, keeps_vary);
    }
    for (struct gb_http_text rest = fill->request.lines;
         gb_origin_head_next(&rest, &name, &value);) {
        const bool is_in_key = options->preserve_host &&
                               gb_http_text_same_name(name, GB_HTTP_TEXT("X-Forwarded-Proto"));
        if (gb_origin_site_is_named_by(name) && !is_in_key) {
            fits = fits && vary_by(fill, name, keeps_vary);
        }
    }
    return fits;
}

/* Collects the response's headers, one line per call (CURLOPT_HEADERFUNCTION). libcurl also passes
 * the lines of interim responses, of redirects and of trailers. Returning 0 ends the transfer. */
size_t gb_origin_response_on_header(char *bytes, size_t size, size_t count, void *arg)
{
    struct gb_origin_fill *fill = ((struct gb_origin_handle *)arg)->fill;
    size_t len = size * count;
    gb_origin_fill_reset_timeout(fill);
    if (!gb_origin_head_reservation_add_line(fill, len)) {
        return 0;
    }
    /* Ignore trailers. */
    if (gb_origin_has_head(fill)) {
        return len;
    }
    /* A status line starts a new response. */
    if (len > 5 && memcmp(bytes, "HTTP/", 5) == 0) {
        fill->response.len = 0;
        return len;
    }
    if (!is_blank(bytes, len)) {
        if (!append_line(fill, bytes, len)) {
            return 0;
        }
        return len;
    }
    /* A blank line ends the headers. */
    long status = 0;
    (void)curl_easy_getinfo(fill->transfer.easy, CURLINFO_RESPONSE_CODE, &status);
    gb_origin_path_rules_drop_cookies(fill);
    if (status > 101 && status < 200 && !fill->origin->options.drop_1xx) {
        gb_origin_pass_interim(fill, (int)status,
                               (struct gb_http_text){fill->response.bytes, fill->response.len});
    }
    if (status < 200) {
        return len;
    }
    if (!vary_by_site_headers(fill, (int)status)) {
        return 0;
    }
    /* Positive for a redirect that is followed, and negative for an error. */
    const int followed = gb_origin_redirects_on_head(fill, (int)status);
    if (followed != 0) {
        return followed > 0 ? len : 0;
    }
    gb_origin_ref(fill);
    const bool is_accepted = on_head(fill, (int)status);
    const bool continues = is_accepted && !gb_origin_is_expectation_refused(fill);
    gb_origin_unref(fill, fill->loop);
    return continues ? len : 0;
}
