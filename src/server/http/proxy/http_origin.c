/*
 * GET and HEAD where an origin stands behind the store: is what the store has good enough, and if
 * not, what is the origin asked. docs/http-cache-rules.md says it in a client's words.
 *
 *     look up -> fresh -> answer from the store (http_get.c)
 *             -> stale, but it may be used -> validate behind the client, answer from the store
 *             -> none, or stale -> ask, or follow who asks
 *                                  -> answer with what comes (http_origin_answer.c)
 *                                  -> unchanged, or failed and stale will do: look up again
 */
#include "server/http/proxy/http_origin.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "proto/cache/origin_url.h"
#include "server/http/proxy/http_reuse.h"
#include "server/loop/context.h"

/* How often what it finds may send a request back to the start before it asks for itself alone. */
#define TRIES_MOST 4u

/* For abandoned fetches to end, and the origin to notice; four times as long with each try. */
#define CLOSE_PAUSE_MS 100

static enum gb_http_outcome step(struct gb_http_conn *conn, struct gb_http_input *input);

enum gb_http_outcome gb_http_origin_begin(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    /* An origin may take it for a way out of the path that it was given. */
    if (!gb_origin_is_proxy(conn->http->origin) && gb_origin_url_has_parent(request->parts.path)) {
        request->step = gb_http_get;
        return GB_HTTP_PENDING;
    }
    int rc = gb_http_origin_create(conn);
    request->step = step;
    if (rc < 0) {
        return gb_http_respond_error(conn, rc);
    }
    if (request->s3 == NULL) {
        return GB_HTTP_PENDING;
    }
    if (request->origin->use == GB_HTTP_CACHE_SHARED) {
        return gb_http_s3_read_begin(conn);
    }
    gb_http_origin_restrict(request->origin, GB_HTTP_CACHE_BYPASS);
    return GB_HTTP_PENDING;
}

/* ---- asking -------------------------------------------------------------------------------- */

bool gb_http_origin_forget(struct gb_http_conn *conn)
{
    struct gb_http_look *look = &conn->request.look;
    struct gb_http_body *body = &conn->request.body;
    if (look->reading) {
        goblin_cancel(conn->http->loop->reader, &look->request);
    }
    gb_http_body_clean(conn); /* a page may have been opened */
    if (look->reading || body->active != NULL) {
        gb_http_suspend(conn);
        return false;
    }
    gb_http_origin_drop_head(conn->request.origin);
    gb_http_body_drop(conn);
    gb_http_object_clear(&look->object);
    look->begun = look->over = false;
    return true;
}

static enum gb_http_outcome again(struct gb_http_conn *conn)
{
    return step(conn, NULL);
}

static enum gb_http_outcome begin_asking(struct gb_http_conn *conn)
{
    if (conn->request.look.over && !gb_http_origin_forget(conn)) {
        return GB_HTTP_PENDING;
    }
    struct gb_http_origin *origin = conn->request.origin;
    const struct goblin_slice base = {conn->request.key, origin->base_len};
    bool has_record =
        origin->stored.state == GB_HTTP_STORED_STALE && origin->stored.kept.record.id != 0;
    if (!has_record && gb_http_pages_are_usable(conn) &&
        gb_origin_is_unpaged(conn->http->origin, base, conn->http->loop->now_ms)) {
        origin->paging = GB_HTTP_PAGING_OFF;
    }
    if (conn->request.method == GB_HTTP_HEAD && gb_origin_is_proxy(conn->http->origin) &&
        (origin->stored.state != GB_HTTP_STORED_STALE || !gb_http_origin_may_widen(conn))) {
        origin->stored.state = GB_HTTP_STORED_NONE;
        origin->scope = GB_HTTP_SCOPE_CLIENT;
        origin->use = GB_HTTP_CACHE_PASS;
    }
    int rc = gb_http_origin_ask(conn);
    if (rc == -EAGAIN) {
        origin->scope = GB_HTTP_SCOPE_CLIENT;
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    return rc < 0 ? gb_http_origin_refuse(conn, rc) : again(conn);
}

static enum gb_http_outcome miss(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    conn->request.tier = GB_METRICS_TIER_miss;
    origin->stored.state = GB_HTTP_STORED_NONE;
    if (conn->request.fields.cache_control.only_if_cached) {
        return gb_http_respond_text(conn, 504, "not in the cache");
    }
    origin->status.forward = origin->use >= GB_HTTP_CACHE_BYPASS ? "bypass"
                             : origin->variant.len > 0           ? "vary-miss"
                                                                 : "uri-miss";
    return begin_asking(conn);
}

/* ---- what the store has -------------------------------------------------------------------- */

static int remember(struct gb_http_origin *origin, struct goblin_slice meta, int64_t expires_ms)
{
    free(origin->stored.meta);
    origin->stored.state = GB_HTTP_STORED_NONE;
    origin->stored.meta_len = meta.len;
    origin->stored.meta = malloc(meta.len + 1);
    if (origin->stored.meta == NULL) {
        return -ENOMEM;
    }
    memcpy(origin->stored.meta, meta.data, meta.len);
    gb_origin_kept_read(&origin->stored.kept, origin->stored.meta, meta.len, expires_ms);
    origin->stored.state = GB_HTTP_STORED_STALE;
    return GOBLIN_OK;
}

static int remember_stale(struct gb_http_conn *conn)
{
    const struct gb_http_object *object = &conn->request.look.object;
    return remember(conn->request.origin,
                    (struct goblin_slice){object->meta, object->info.meta_len},
                    object->info.expires_ms);
}

static enum gb_http_outcome serve(struct gb_http_conn *conn)
{
    conn->request.origin->phase = GB_HTTP_ORIGIN_SERVE;
    return conn->request.look.object.record.id != 0 ? gb_http_pages_serve(conn)
                                                    : gb_http_get(conn, NULL);
}

static enum gb_http_outcome serve_stale(struct gb_http_conn *conn)
{
    gb_metrics_add(conn->http->loop->metrics, GB_METRICS_origin_stale, 1);
    return serve(conn);
}

/* Which object is meant depends on the request. `marker` may be NULL: then it is not stored. */
static enum gb_http_outcome choose_variant(struct gb_http_conn *conn, struct gb_http_text vary,
                                           const struct gb_origin_kept *marker)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    bool old = marker != NULL && marker->is_old;
    int rc = gb_http_origin_read_fields(conn);
    if (rc < 0) {
        return gb_http_respond_error(conn, rc);
    }
    request->key_len = origin->base_len;
    if (!gb_origin_select(vary, origin->headers.lines, old, &origin->variant)) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_ALONE);
        return miss(conn);
    }
    request->key_len =
        old ? gb_origin_old_variant_key(request->key, origin->base_len, &origin->variant)
            : gb_origin_variant_key(request->key, origin->base_len, origin->variant.bytes);
    origin->stored.version = 0;
    bool listed = old || (marker != NULL && gb_origin_kept_lists(marker, origin->variant.bytes));
    origin->phase = listed ? GB_HTTP_ORIGIN_DISCARD : GB_HTTP_ORIGIN_UNLISTED;
    return again(conn);
}

static bool is_variant(const struct gb_http_origin *origin, struct gb_http_text variant)
{
    return gb_http_text_equal(variant,
                              (struct gb_http_text){origin->variant.bytes, origin->variant.len});
}

static enum gb_http_outcome judge(struct gb_http_conn *conn, const struct gb_origin_kept *kept)
{
    struct gb_http_origin *origin = conn->request.origin;
    int64_t now_s = conn->http->loop->wall_ms / 1000;
    if (origin->stored.stand_in == origin->stored.version) {
        return serve_stale(conn);
    }
    switch (gb_cache_control_use(&kept->cache, &conn->request.fields.cache_control, now_s)) {
    case GB_CACHE_FRESH:
        return serve(conn);
    case GB_CACHE_BEHIND:
        if (!gb_http_origin_may_widen(conn)) {
            break;
        }
        if (remember_stale(conn) >= 0) {
            gb_http_origin_fetch_in_background(conn);
        }
        return serve_stale(conn);
    case GB_CACHE_IMPOSSIBLE:
        return gb_http_respond_text(conn, 504, "the cached response is stale");
    case GB_CACHE_VALIDATE:
        break;
    }
    conn->request.tier = GB_METRICS_TIER_miss;
    origin->status.forward = gb_cache_control_age(&kept->cache, now_s) < kept->lifetime_s &&
                                     !kept->cache.control.no_cache
                                 ? "request"
                                 : "stale";
    if (remember_stale(conn) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    return begin_asking(conn);
}

/* With the fields that the 304 has updated, whether or not the store has taken them. */
static enum gb_http_outcome serve_validated(struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_object *object = &conn->request.look.object;
    struct goblin_info info = object->info;
    info.expires_ms = (origin->stored.kept.birth_s + origin->stored.kept.kept_s) * 1000;
    gb_http_object_fill(object, &info,
                        (struct goblin_slice){origin->stored.meta, origin->stored.meta_len});
    return object->meta != NULL ? serve(conn) : gb_http_respond_error(conn, -ENOMEM);
}

/* A cache asks the origin whatever keeps it from answering. Store mode may hold the only copy. */
static enum gb_http_outcome decide(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_object *object = &conn->request.look.object;
    struct gb_origin_kept kept;
    if (gb_backend_classify_read(conn->request.look.result) != GB_READ_FAILURE_OTHER &&
        conn->http->loop->context->mode == GOBLIN_MODE_STORE) {
        return gb_http_respond_read_error(conn, conn->request.look.result);
    }
    if (conn->request.look.result != GOBLIN_OK) {
        origin->stored.version = 0;
        return miss(conn);
    }
    if (origin->stored.state == GB_HTTP_STORED_VALIDATED &&
        object->info.version == origin->stored.version) {
        return serve_validated(conn);
    }
    if (origin->stored.state == GB_HTTP_STORED_VALIDATED) {
        origin->stored.state = GB_HTTP_STORED_NONE;
    }
    if (object->is_origins && (object->info.flags & GB_ORIGIN_HEAD_APART) != 0 &&
        !gb_http_origin_fetch_head(conn)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    gb_origin_kept_read(&kept, object->meta, object->info.meta_len, object->info.expires_ms);
    origin->stored.version = object->info.version;
    if (kept.is_vary && origin->variant.len == 0) {
        return choose_variant(conn, kept.vary, &kept);
    }
    if (!kept.is_object) {
        bool own =
            !kept.is_vary && origin->variant.len == 0 && !gb_origin_is_proxy(conn->http->origin);
        return own ? serve(conn) : miss(conn);
    }
    if (!is_variant(origin, kept.variant) || (!kept.is_old && kept.lines.at == NULL) ||
        !gb_http_reuse_applies(conn, &kept)) {
        return miss(conn);
    }
    if (kept.record.id != 0 && !gb_http_pages_are_usable(conn)) {
        /* The pages stay for other requests, unless paging is off altogether. */
        if (gb_origin_options(conn->http->origin)->page_bytes > 0) {
            gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        }
        return miss(conn);
    }
    if (kept.record.id != 0 ? !gb_http_pages_suit(conn, kept.lines)
                            : gb_http_origin_is_encoded_range(conn, kept.lines)) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        return miss(conn);
    }
    return judge(conn, &kept);
}

/* ---- what the origin says ------------------------------------------------------------------ */

static enum gb_http_outcome look_again(struct gb_http_conn *conn)
{
    gb_http_origin_leave(conn->request.origin);
    return again(conn);
}

static enum gb_http_outcome ask_alone(struct gb_http_conn *conn)
{
    gb_http_origin_leave(conn->request.origin);
    gb_http_origin_restrict(conn->request.origin, GB_HTTP_CACHE_ALONE);
    conn->request.origin->scope = GB_HTTP_SCOPE_CLIENT;
    return begin_asking(conn);
}

static void count_try(struct gb_http_origin *origin)
{
    if (++origin->tries >= TRIES_MOST) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_ALONE);
    }
}

/* From the key without a variant. */
static enum gb_http_outcome start_over(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    count_try(origin);
    origin->variant.len = 0;
    origin->phase = GB_HTTP_ORIGIN_DISCARD;
    conn->request.key_len = origin->base_len;
    return look_again(conn);
}

static enum gb_http_outcome reset(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    origin->scope = GB_HTTP_SCOPE_CLIENT;
    origin->stored.state = GB_HTTP_STORED_NONE;
    origin->status = (struct gb_http_cache_status){0};
    free(origin->stored.cookies);
    origin->stored.cookies = NULL;
    conn->request.status = 0;
    conn->request.step = step;
    return start_over(conn);
}

/* Another response may have taken the stale one's place by the time that it is looked up. */
static enum gb_http_outcome fall_back(struct gb_http_conn *conn)
{
    conn->request.origin->stored.stand_in = conn->request.origin->stored.version;
    return look_again(conn);
}

static bool is_error(int status)
{
    return status == 500 || status == 502 || status == 503 || status == 504;
}

/* It is as good as stored, and revalidating it costs less than fetching it again. */
static enum gb_http_outcome await_stored(struct gb_http_conn *conn)
{
    if (!gb_origin_is_over(conn->request.origin->follower)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    return start_over(conn);
}

/* The response has become a record, which may not be in the store yet. */
static enum gb_http_outcome serve_record(struct gb_http_conn *conn,
                                         const struct gb_origin_facts *facts)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    if (!facts->keeps || !gb_http_pages_are_usable(conn) ||
        (!facts->first && !gb_http_pages_suit(conn, gb_origin_head(origin->follower)->lines))) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        origin->stored.state = GB_HTTP_STORED_NONE;
        return ask_alone(conn);
    }
    /* Then the client's next request finds it, and a change can delete it. */
    if (!gb_origin_is_over(origin->follower)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    request->key_len =
        facts->variant.len == 0
            ? origin->base_len
            : gb_origin_variant_key(request->key, origin->base_len, facts->variant.at);
    const struct goblin_info info = {.expires_ms = facts->expires_ms,
                                     .version = gb_origin_facts(origin->follower).version};
    gb_http_object_fill(&request->look.object, &info, facts->meta);
    origin->status.stored = true;
    origin->status.collapsed = !facts->first;
    gb_http_origin_leave(origin);
    return request->look.object.meta != NULL ? serve(conn) : gb_http_respond_error(conn, -ENOMEM);
}

/* Whether a request that was made for paging has brought something else than the client wants. */
static bool is_unusable(const struct gb_http_conn *conn, const struct gb_origin_facts *facts)
{
    const struct gb_origin_head *head = gb_origin_head(conn->request.origin->follower);
    return (facts->role == GB_ORIGIN_ROLE_PROBE || facts->role == GB_ORIGIN_ROLE_CHECK) &&
           (head->cache.status == 206 || head->cache.status == 416 || head->partial);
}

/* The response to another client's request must be validated before this one may have it. */
static enum gb_http_outcome validate_shared(struct gb_http_conn *conn,
                                            const struct gb_origin_facts *facts)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (facts->keeps && facts->whole) {
        return await_stored(conn);
    }
    if (!gb_http_reuse_may_confirm(conn, facts) ||
        gb_http_origin_ask_again(conn, gb_origin_head(origin->follower)->etag) < 0) {
        return ask_alone(conn);
    }
    origin->confirmation = GB_HTTP_CONFIRMING;
    return again(conn);
}

/* The client reads along with `shared`, and gets only the cookies of its own response. */
static enum gb_http_outcome switch_to(struct gb_http_conn *conn, struct gb_origin_follower *shared)
{
    struct gb_http_origin *origin = conn->request.origin;
    gb_http_origin_keep_cookies(origin);
    origin->parked = NULL;
    gb_http_origin_leave(origin);
    origin->follower = shared;
    origin->confirmation = GB_HTTP_CONFIRMED;
    return again(conn);
}

/* A fill that brings the same bytes as the response to the client's own request; or NULL. */
static struct gb_origin_follower *find_confirmed(struct gb_http_conn *conn,
                                                 const struct gb_origin_facts *facts)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->confirmation != GB_HTTP_CONFIRMING) {
        return facts->yielded && origin->tries++ < TRIES_MOST
                   ? gb_origin_follow_rival(origin->follower)
                   : NULL;
    }
    const struct gb_origin_head *own = gb_origin_head(origin->follower);
    bool is_same = own->cache.status != 304
                       ? gb_http_origin_matches_parked(conn)
                       : own->etag.len == 0 ||
                             gb_http_text_equal(own->etag, gb_origin_head(origin->parked)->etag);
    return is_same ? origin->parked : NULL;
}

static enum gb_http_outcome answered(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    int status = gb_origin_head(origin->follower)->cache.status;
    origin->status.forward_status = status;
    if (is_error(status) && gb_http_reuse_allows_stale(conn, false)) {
        return fall_back(conn);
    }
    if (origin->tries + 1 < TRIES_MOST && gb_http_origin_make_room(conn)) {
        gb_http_resume_after(conn, (int64_t)CLOSE_PAUSE_MS << 2 * origin->tries);
        return reset(conn);
    }
    if (!facts.first && !gb_http_reuse_matches_variant(origin, &facts)) {
        struct gb_origin_follower *others = origin->follower;
        origin->follower = NULL;
        count_try(origin);
        enum gb_http_outcome result = choose_variant(conn, facts.vary, NULL);
        gb_origin_leave(others);
        return result;
    }
    struct gb_origin_follower *shared = find_confirmed(conn, &facts);
    if (shared != NULL) {
        return switch_to(conn, shared);
    }
    if (origin->confirmation == GB_HTTP_CONFIRMING) {
        return ask_alone(conn); /* the object has changed again, or is not this client's */
    }
    if (!facts.first && origin->confirmation != GB_HTTP_CONFIRMED &&
        !gb_http_reuse_may_share(conn, &facts)) {
        return validate_shared(conn, &facts);
    }
    if (facts.role == GB_ORIGIN_ROLE_RECORD) {
        return serve_record(conn, &facts);
    }
    if (is_unusable(conn, &facts)) {
        origin->paging = GB_HTTP_PAGING_OFF;
        origin->stored.state = GB_HTTP_STORED_NONE;
        return ask_alone(conn);
    }
    if ((!facts.first || origin->scope == GB_HTTP_SCOPE_WHOLE) &&
        gb_http_reuse_needs_own_range(conn, &facts)) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        origin->stored.state = GB_HTTP_STORED_NONE;
        return ask_alone(conn);
    }
    if (status == 206 || status == 304 || gb_origin_head(origin->follower)->partial) {
        gb_http_origin_prefetch_whole(conn, &facts);
    }
    return gb_http_origin_answer(conn);
}

static enum gb_http_outcome validated(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, facts.meta.data, facts.meta.len, facts.expires_ms);
    if (kept.record.id != 0 &&
        !(gb_http_pages_are_usable(conn) && gb_http_pages_suit(conn, kept.lines))) {
        return start_over(conn);
    }
    if (!facts.first &&
        !(gb_http_reuse_matches_variant(origin, &facts) && gb_http_reuse_applies(conn, &kept) &&
          gb_http_reuse_is_usable(conn, &kept.cache))) {
        return ask_alone(conn);
    }
    if (remember(origin, facts.meta, facts.expires_ms) >= 0) {
        origin->stored.state = GB_HTTP_STORED_VALIDATED;
    }
    origin->stored.version = facts.version;
    origin->status.forward_status = 304;
    origin->status.collapsed = !facts.first;
    count_try(origin);
    origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    if (facts.first) {
        gb_http_origin_keep_cookies(origin);
    }
    return look_again(conn);
}

/* Those who regroup ask for the whole, or the next range or condition would part them again. */
static enum gb_http_outcome refused(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (gb_origin_has_left_record(origin->follower)) {
        return start_over(conn);
    }
    if (!gb_origin_may_regroup(origin->follower, origin->client.has_cookie)) {
        return ask_alone(conn);
    }
    origin->scope = gb_http_origin_may_widen(conn) ? GB_HTTP_SCOPE_WHOLE : GB_HTTP_SCOPE_CLIENT;
    return start_over(conn);
}

static enum gb_http_outcome follow(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    switch (gb_origin_state(origin->follower)) {
    case GB_ORIGIN_ASKING:
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    case GB_ORIGIN_ANSWERED:
        return answered(conn);
    case GB_ORIGIN_GONE:
        origin->stored.state = GB_HTTP_STORED_NONE;
        origin->stored.version = 0;
        return ask_alone(conn);
    case GB_ORIGIN_REFUSED:
        return refused(conn);
    case GB_ORIGIN_SAME:
        return validated(conn);
    case GB_ORIGIN_FAILED:
        break;
    }
    if (gb_http_reuse_allows_stale(conn, true)) {
        return fall_back(conn);
    }
    return gb_http_origin_answer_failure(conn);
}

static enum gb_http_outcome step(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_origin *origin = conn->request.origin;
    (void)input;
    if (origin->phase == GB_HTTP_ORIGIN_SERVE) {
        return serve(conn);
    }
    if (gb_http_is_paused(conn)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (origin->phase == GB_HTTP_ORIGIN_DISCARD) {
        if (!gb_http_origin_forget(conn)) {
            return GB_HTTP_PENDING;
        }
        origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    }
    if (origin->follower != NULL) {
        return follow(conn);
    }
    if (origin->use >= GB_HTTP_CACHE_BYPASS || origin->phase == GB_HTTP_ORIGIN_UNLISTED) {
        return miss(conn);
    }
    if (!gb_http_look(conn, gb_http_wants_body(conn))) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    return decide(conn);
}

enum gb_http_outcome gb_http_origin_again(struct gb_http_conn *conn)
{
    conn->request.origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    gb_http_origin_drop_head(conn->request.origin);
    return conn->request.s3 != NULL ? gb_http_s3_read_again(conn) : again(conn);
}

enum gb_http_outcome gb_http_origin_forward(struct gb_http_conn *conn)
{
    conn->request.origin->paging = GB_HTTP_PAGING_OFF;
    gb_http_origin_restrict(conn->request.origin, GB_HTTP_CACHE_BYPASS);
    return reset(conn);
}

enum gb_http_outcome gb_http_origin_restart(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->paging != GB_HTTP_PAGING_ON) {
        return gb_http_origin_forward(conn);
    }
    origin->paging = GB_HTTP_PAGING_RESTARTED;
    origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    return conn->request.s3 != NULL ? gb_http_s3_read_restart(conn) : reset(conn);
}
