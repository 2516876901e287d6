/* Finishing a paged response with one plain fetch: see http_rest.h. */
#include "server/http/proxy/http_rest.h"

#include <stdio.h>

#include "server/http/proxy/http_origin.h"

#define TRIES_MAX           20u /* one of three replicas is missed once in 3,000 times */
#define TRIES_UNCONDITIONAL 2u  /* for origins that refuse every If-Match */
#define WHOLE_EVERY         5u
#define ERROR_PAUSE_MS      500

static int request_rest(struct gb_http_conn *conn, const struct gb_http_rest *rest, uint64_t at,
                        uint64_t end)
{
    struct gb_http_request *request = &conn->request;
    char range[GB_HTTP_PAGES_RANGE_MAX];
    char condition[GB_HTTP_ETAG_BYTES + sizeof("If-Match:\n")] = "";
    if (rest->tries >= TRIES_UNCONDITIONAL) {
        (void)snprintf(condition, sizeof(condition), "If-Match:%s\n", request->look.object.etag);
    }
    struct gb_origin_fetch_args ask = {
        .key = {request->key, request->key_len},
        .base = {request->key, request->origin->base_len},
        .conditions = gb_http_text_of(condition),
        .afterwards = GB_ORIGIN_CLOSE_CONNECTION,
        .alone = true,
        .unstored = true,
    };
    if (rest->tries % WHOLE_EVERY != 1 || rest->first > GB_ORIGIN_SKIP_MAX_BYTES) {
        ask.range = gb_http_pages_range(range, at, end);
    }
    return gb_http_origin_fetch(conn, &ask, &request->origin->follower);
}

static enum gb_origin_answer match(const struct gb_http_conn *conn, uint64_t at, uint64_t end,
                                   bool compares_dates)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_object *object = &conn->request.look.object;
    struct gb_origin_kept record;
    gb_origin_kept_read(&record, object->meta, object->info.meta_len, 0);
    struct gb_origin_part part = {gb_origin_match_kept(&record, object->info.size), at, end,
                                  origin->headers.lines};
    part.of.modified_s = compares_dates ? part.of.modified_s : GB_CACHE_CONTROL_ABSENT;
    return gb_origin_match(gb_origin_options(conn->http->origin), &part,
                           gb_origin_head(origin->follower));
}

/* Some origins send the present time as Last-Modified. It is ignored once it has been seen to move
 * with the clock, for which the next try waits. */
static enum gb_origin_answer evaluate(struct gb_http_conn *conn, struct gb_http_rest *rest,
                                      uint64_t at, uint64_t end)
{
    const struct gb_cache_response *cache = &gb_origin_head(conn->request.origin->follower)->cache;
    const int64_t now_s =
        cache->date_s != GB_CACHE_CONTROL_ABSENT ? cache->date_s : cache->received_s;
    const enum gb_origin_answer answer = match(conn, at, end, true);
    if (answer != GB_ORIGIN_ANSWER_OTHER_VERSION || cache->modified_s + 1 < now_s) {
        return answer;
    }
    const enum gb_origin_answer undated = match(conn, at, end, false);
    if (undated == answer || (rest->modified_s != 0 && cache->modified_s > rest->modified_s)) {
        return undated;
    }
    rest->modified_s = cache->modified_s;
    return GB_ORIGIN_ANSWER_ERROR;
}

static void give_up_try(struct gb_http_conn *conn, struct gb_http_rest *rest,
                        enum gb_origin_answer answer)
{
    gb_http_origin_leave(conn->request.origin);
    rest->state = GB_HTTP_REST_IDLE;
    if (++rest->tries >= TRIES_MAX || answer == GB_ORIGIN_ANSWER_REFUSAL) {
        gb_http_cut(conn, answer == GB_ORIGIN_ANSWER_OTHER_VERSION ? GB_CONN_END_changed
                                                                   : GB_CONN_END_broken);
    } else if (answer == GB_ORIGIN_ANSWER_ERROR) {
        gb_http_resume_after(conn, ERROR_PAUSE_MS);
    }
}

/* These three return false if the request has to wait, or is over. */
static bool start_try(struct gb_http_conn *conn, struct gb_http_rest *rest, uint64_t at,
                      uint64_t end)
{
    if (gb_http_is_paused(conn)) {
        return false;
    }
    gb_http_origin_leave(conn->request.origin);
    rest->state = GB_HTTP_REST_REQUESTED;
    if (request_rest(conn, rest, at, end) < 0) {
        give_up_try(conn, rest, GB_ORIGIN_ANSWER_ERROR);
    }
    return true;
}

static bool check_response(struct gb_http_conn *conn, struct gb_http_rest *rest, uint64_t at,
                           uint64_t end)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const enum gb_origin_state state = gb_origin_state(origin->follower);
    if (state == GB_ORIGIN_ASKING) {
        return false;
    }
    const enum gb_origin_answer answer =
        state == GB_ORIGIN_ANSWERED ? evaluate(conn, rest, at, end) : GB_ORIGIN_ANSWER_ERROR;
    if (answer != GB_ORIGIN_ANSWER_PART && answer != GB_ORIGIN_ANSWER_WHOLE) {
        give_up_try(conn, rest, answer);
        return true;
    }
    if (origin->pages != NULL) { /* the object has not changed, so they would fail again */
        gb_origin_stop_paging(conn->http->origin,
                              (struct goblin_slice){conn->request.key, origin->base_len},
                              conn->http->loop->now_ms);
    }
    rest->offset = answer == GB_ORIGIN_ANSWER_PART ? at : 0;
    rest->state = GB_HTTP_REST_RELAYING;
    return true;
}

static bool relay(struct gb_http_conn *conn, struct gb_http_rest *rest, uint64_t *at, uint64_t end)
{
    uint64_t position = *at - rest->offset;
    ssize_t rc =
        gb_http_origin_relay(conn, conn->request.origin->follower, &position, end - rest->offset);
    rest->tries = rest->offset + position > *at ? 0 : rest->tries;
    *at = rest->offset + position;
    if (rc == GB_ORIGIN_WAIT || rc == GB_ORIGIN_END) {
        return false;
    }
    give_up_try(conn, rest, GB_ORIGIN_ANSWER_ERROR);
    return true;
}

void gb_http_rest_send(struct gb_http_conn *conn, struct gb_http_rest *rest, uint64_t *at,
                       uint64_t end)
{
    for (bool advances = true; advances && !gb_conn_is_closed(conn->socket);) {
        switch (rest->state) {
        case GB_HTTP_REST_IDLE:
            advances = start_try(conn, rest, *at, end);
            break;
        case GB_HTTP_REST_REQUESTED:
            advances = check_response(conn, rest, *at, end);
            break;
        case GB_HTTP_REST_RELAYING:
            advances = relay(conn, rest, at, end);
            break;
        }
    }
}

static bool produce(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    gb_http_rest_send(conn, &origin->rest, &origin->relay.at, origin->relay.end);
    return origin->relay.at == origin->relay.end;
}

bool gb_http_rest_take_over(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    const struct gb_http_object *object = &request->look.object;
    const struct gb_http_body *body = &request->body;
    if (!object->is_origins || object->status != 200 || object->etag[0] != '"' || body->multipart ||
        origin->client.signs >= GB_ORIGIN_SIGNED_FIELDS) {
        return false;
    }
    origin->rest.first = body->ranges[0].first;
    origin->relay.at = body->gone;
    origin->relay.end = body->ranges[0].first + body->ranges[0].len;
    request->output.produce = produce;
    gb_http_resume_after(conn, 0);
    return true;
}
