/*
 * Handles a GET or HEAD when the store caches an origin. docs/reference/http-cache-rules.md has the
 * rules from a client's point of view, and http_origin.h the terms.
 *
 * Problem: a request must get a response that a shared cache may give it (RFC 9111), with as few
 * requests to the origin as possible. Concurrent misses should share one fill, but only the
 * response's headers show whether it can be shared. The event loop must not block.
 *
 * Method: origin_step is a state machine that runs whenever the request is resumed. Without a
 * follower it looks up the key (handle_lookup). With a follower it acts on the state of the fill
 * (follow_fill).
 *
 *     lookup -> marker             -> select the variant, look it up
 *            -> fresh              -> serve from the store (http_get.c, http_pages.c)
 *            -> stale, but usable  -> serve from the store, revalidate in the background
 *            -> missing or stale   -> start or join a fill
 *     fill   -> usable response    -> relay it (http_origin_respond.c)
 *            -> 304, or an error that allows a stale response -> look up again and serve
 *            -> not usable for this client -> start over, or fetch without sharing
 *
 * Invariants: a request follows at most one fill, plus a parked one while two responses are
 * compared. Its key always begins with the base key. After RESTARTS_MAX restarts it no longer
 * shares fills, so other clients cannot keep it restarting.
 */
#include "server/http/proxy/http_origin.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "proto/cache/origin_site.h"
#include "proto/cache/origin_url.h"
#include "server/http/proxy/http_reuse.h"
#include "server/loop/context.h"
#include "server/origin/origin_page_fill.h"

/* After this many restarts, a request makes a fetch of its own that is not shared. */
#define RESTARTS_MAX 4u

static enum gb_http_outcome origin_step(struct gb_http_conn *conn, struct gb_http_input *input);
static enum gb_http_outcome fall_back_to_stale(struct gb_http_conn *conn);

enum gb_http_outcome gb_http_origin_begin(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    /* An origin could resolve ".." to a path outside its configured URL, so only the store serves
     * such a path. */
    if (!gb_origin_is_proxy(conn->http->origin) && gb_origin_url_has_parent(request->parts.path)) {
        request->step = gb_http_get;
        return GB_HTTP_PENDING;
    }
    int rc = gb_http_origin_create(conn);
    request->step = origin_step;
    request->tier = GB_METRICS_TIER_miss; /* until the store serves it */
    if (rc < 0) {
        return gb_http_respond_error(conn, rc);
    }
    if (request->s3 == NULL) {
        return GB_HTTP_PENDING;
    }
    /* An S3 request uses the cache fully or not at all. */
    if (request->origin->use == GB_HTTP_CACHE_SHARED) {
        return gb_http_s3_read_begin(conn);
    }
    gb_http_origin_restrict(request->origin, GB_HTTP_CACHE_BYPASS);
    return GB_HTTP_PENDING;
}

/* ---- starting a fetch ----------------------------------------------------------------------- */

/* Runs the state machine again after a change of state. */
static enum gb_http_outcome run_step(struct gb_http_conn *conn)
{
    return origin_step(conn, NULL);
}

/* Starts or joins a fill for a response that is missing or stale. */
static enum gb_http_outcome begin_fetch(struct gb_http_conn *conn)
{
    if (conn->request.lookup.done) {
        const bool is_discarded = gb_http_origin_discard_lookup(conn);
        if (!is_discarded) {
            return GB_HTTP_PENDING;
        }
    }
    struct gb_http_origin *origin = conn->request.origin;
    /* A proxy forwards a HEAD unchanged, unless a GET can revalidate a whole response for it. */
    const bool is_stale = origin->stored.state == GB_HTTP_STORED_STALE;
    if (conn->request.method == GB_HTTP_HEAD && gb_origin_is_proxy(conn->http->origin) &&
        (!is_stale || !gb_http_origin_may_fetch_whole(conn))) {
        origin->stored.state = is_stale ? GB_HTTP_STORED_NONE : origin->stored.state;
        origin->scope = GB_HTTP_SCOPE_CLIENT;
        origin->use = GB_HTTP_CACHE_PASS;
    }
    int rc = gb_http_origin_start_fetch(conn);
    if (rc == -EEXIST) {
        return gb_http_origin_start_over(conn);
    }
    if (rc == -EBUSY && gb_http_reuse_allows_stale(conn, true)) {
        origin->phase = GB_HTTP_ORIGIN_RESOLVE;
        return fall_back_to_stale(conn);
    }
    /* A request that has waited for admission repeats its lookup, unless its fetch is its own. */
    if (rc == -EAGAIN && origin->use < GB_HTTP_CACHE_UNSHARED) {
        origin->phase = GB_HTTP_ORIGIN_RESOLVE;
        origin->variant.len = 0;
        conn->request.key_len = origin->base_len;
    } else if (rc == -EAGAIN || origin->phase == GB_HTTP_ORIGIN_OWN) {
        origin->phase = rc == -EAGAIN ? GB_HTTP_ORIGIN_OWN : GB_HTTP_ORIGIN_RESOLVE;
    }
    if (rc < 0) {
        return gb_http_origin_handle_error(conn, rc);
    }
    return run_step(conn);
}

/* Fetches the response when the store has none that the request could use or revalidate. */
static enum gb_http_outcome handle_miss(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    origin->stored.state = GB_HTTP_STORED_NONE;
    if (conn->request.fields.cache_control.only_if_cached) {
        return gb_http_respond_text(conn, 504, "not in the cache");
    }
    if (origin->use >= GB_HTTP_CACHE_BYPASS) {
        origin->status.forward = "bypass";
    } else {
        origin->status.forward = origin->variant.len > 0 ? "vary-miss" : "uri-miss";
    }
    return begin_fetch(conn);
}

/* ---- evaluating the stored response --------------------------------------------------------- */

/* Copies a response's metadata to `origin->stored` and marks the response as stale, so that the
 * next fetch revalidates it. Errors: -ENOMEM. */
static int save_meta(struct gb_http_origin *origin, struct goblin_slice meta, int64_t expires_ms)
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

static int save_stale_meta(struct gb_http_conn *conn)
{
    const struct gb_http_object *object = &conn->request.lookup.object;
    return save_meta(conn->request.origin,
                     (struct goblin_slice){object->meta, object->info.meta_len},
                     object->info.expires_ms);
}

enum gb_http_outcome gb_http_origin_serve(struct gb_http_conn *conn)
{
    conn->request.origin->phase = GB_HTTP_ORIGIN_SERVE;
    if (conn->request.lookup.object.kept.record.id != 0) {
        return gb_http_pages_serve(conn);
    }
    return gb_http_get(conn, NULL);
}

enum gb_http_outcome gb_http_origin_serve_without_body(struct gb_http_conn *conn)
{
    struct gb_http_ranges ranges;
    conn->request.origin->phase = GB_HTTP_ORIGIN_SERVE; /* so that Cache-Status can report a hit */
    if (gb_http_get_select(conn, &ranges) == GB_HTTP_RESPONDED) {
        return GB_HTTP_RESPONDED;
    }
    conn->request.origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    conn->request.status = 0;
    conn->request.tier = GB_METRICS_TIER_miss;
    return GB_HTTP_PENDING;
}

/* Serves the request's object. Only a paged one may still need admission to the origin. */
static enum gb_http_outcome serve_object(struct gb_http_conn *conn)
{
    if (conn->request.lookup.object.kept.record.id == 0) {
        gb_origin_queue_entry_cancel(&conn->request.origin->queue_entry);
    }
    return gb_http_origin_serve(conn);
}

static enum gb_http_outcome serve_stale(struct gb_http_conn *conn)
{
    gb_metrics_add(conn->http->loop->metrics, GB_METRICS_origin_stale, 1);
    return serve_object(conn);
}

/* Sets the request's key to the variant that its headers select under `vary`, and continues with
 * that key. `marker` is NULL if `vary` came from a fill rather than from the store; the variant is
 * then a miss. */
static enum gb_http_outcome choose_variant(struct gb_http_conn *conn, struct gb_http_text vary,
                                           const struct gb_origin_kept *marker)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    bool old = marker != NULL && marker->is_old;
    int rc = gb_http_origin_build_headers(conn);
    if (rc < 0) {
        return gb_http_respond_error(conn, rc);
    }
    request->key_len = origin->base_len;
    origin->site_headers = gb_origin_site_headers_in(vary);
    if (!gb_origin_select_variant(vary, origin->headers.lines, old, &origin->variant)) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSHARED);
        return handle_miss(conn);
    }
    if (old) {
        request->key_len =
            gb_origin_old_variant_key(request->key, origin->base_len, &origin->variant);
    } else {
        request->key_len =
            gb_origin_variant_key(request->key, origin->base_len, origin->variant.bytes);
    }
    origin->stored.version = 0;
    /* A variant is valid only while the marker lists it. Markers of release 0.1 have no list. */
    bool listed = old || (marker != NULL && gb_origin_kept_lists(marker, origin->variant.bytes));
    origin->phase = listed ? GB_HTTP_ORIGIN_DISCARD : GB_HTTP_ORIGIN_UNLISTED;
    return run_step(conn);
}

/* Returns whether `variant` is the one that the request has selected. Both are empty without
 * Vary. */
static bool is_variant(const struct gb_http_origin *origin, struct gb_http_text variant)
{
    return gb_http_text_equal(variant,
                              (struct gb_http_text){origin->variant.bytes, origin->variant.len});
}

/* Serves the stored response if it is fresh enough for the request, and otherwise revalidates
 * it. */
static enum gb_http_outcome check_freshness(struct gb_http_conn *conn,
                                            const struct gb_origin_kept *kept)
{
    struct gb_http_origin *origin = conn->request.origin;
    int64_t now_s = conn->http->loop->wall_ms / 1000;
    /* The origin has already failed, and this version was chosen as the fallback. */
    if (origin->stored.fallback_version == origin->stored.version) {
        return serve_stale(conn);
    }
    const struct gb_cache_control *control = &conn->request.fields.cache_control;
    const enum gb_cache_use use = gb_http_reuse_evaluate(conn, &kept->cache, kept->lines);
    /* A client that --path-ttl excludes leaves the response in the store for the others. */
    if (use != GB_CACHE_FRESH &&
        gb_cache_control_use(&kept->cache, control, now_s) == GB_CACHE_FRESH) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        return handle_miss(conn);
    }
    const bool is_head = conn->request.method == GB_HTTP_HEAD;
    /* Without its pages, a record can neither be served stale nor be confirmed by a 304. Nor does
     * it respond to a HEAD: the ranges that follow would show the origin's present version. */
    if (kept->record.id != 0 && !control->only_if_cached && (use != GB_CACHE_FRESH || is_head) &&
        gb_http_pages_are_missing(conn)) {
        origin->status.forward = use == GB_CACHE_FRESH ? "partial" : "stale";
        /* A HEAD revalidates nothing, and many origins refuse it. */
        origin->stored.state = use == GB_CACHE_FRESH || is_head ? GB_HTTP_STORED_PARTIAL
                                                                : GB_HTTP_STORED_PARTIAL_STALE;
        if (is_head) {
            return gb_http_origin_request_own(conn);
        }
        return serve_object(conn);
    }
    origin->stored.state = GB_HTTP_STORED_NONE;
    switch (use) {
    case GB_CACHE_FRESH:
        return serve_object(conn);
    /* Within stale-while-revalidate (RFC 5861). */
    case GB_CACHE_BEHIND:
        if (!gb_http_origin_may_fetch_whole(conn)) {
            break;
        }
        if (save_stale_meta(conn) >= 0) {
            gb_http_origin_fetch_in_background(conn);
        }
        return serve_stale(conn);
    case GB_CACHE_IMPOSSIBLE:
        return gb_http_respond_text(conn, 504, "the cached response is stale");
    case GB_CACHE_VALIDATE:
        break;
    }
    /* Cache-Status reports "request" if only the client's directives demand the validation. */
    origin->status.forward = gb_cache_control_age(&kept->cache, now_s) < kept->lifetime_s &&
                                     !kept->cache.control.no_cache
                                 ? "request"
                                 : "stale";
    if (save_stale_meta(conn) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    return begin_fetch(conn);
}

/* Serves an object that a 304 has just confirmed. Uses the headers as the 304 has updated them,
 * whether or not the store has accepted that update. */
static enum gb_http_outcome serve_validated(struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_object *object = &conn->request.lookup.object;
    struct goblin_info info = object->info;
    info.expires_ms = (origin->stored.kept.birth_s + origin->stored.kept.kept_s) * 1000;
    gb_http_object_fill(object, &info,
                        (struct goblin_slice){origin->stored.meta, origin->stored.meta_len});
    if (object->meta != NULL) {
        return serve_object(conn);
    }
    return gb_http_respond_error(conn, -ENOMEM);
}

/* Returns whether a 304 has confirmed this version of the object. A page fill may have renewed a
 * record since then. */
static bool is_validated(const struct gb_http_origin *origin, const struct gb_http_object *object)
{
    return origin->stored.state == GB_HTTP_STORED_VALIDATED &&
           (object->info.version == origin->stored.version ||
            (object->kept.record.id != 0 &&
             object->kept.record.id == origin->stored.kept.record.id));
}

/* Acts on a finished lookup: serves the object, selects a variant, revalidates, or fetches. */
static enum gb_http_outcome handle_lookup(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_http_object *object = &conn->request.lookup.object;
    /* A cache treats any failed lookup as a miss. Store mode reports a read error, since the store
     * may hold the only copy. */
    if (gb_backend_classify_read(conn->request.lookup.result) != GB_READ_FAILURE_OTHER &&
        conn->http->loop->context->mode != GOBLIN_MODE_CACHE) {
        return gb_http_respond_read_error(conn, conn->request.lookup.result);
    }
    if (conn->request.lookup.result != GOBLIN_OK) {
        origin->stored.version = 0;
        return handle_miss(conn);
    }
    if (is_validated(origin, object)) {
        return serve_validated(conn);
    }
    if (origin->stored.state == GB_HTTP_STORED_VALIDATED) {
        origin->stored.state = GB_HTTP_STORED_NONE;
    }
    if (object->kept.is_object && (object->info.flags & GB_ORIGIN_HEAD_APART) != 0 &&
        !gb_http_origin_load_head(conn)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    const struct gb_origin_kept kept = object->kept; /* a new lookup clears the original */
    origin->stored.version = object->info.version;
    if (kept.is_vary && origin->variant.len == 0) {
        return choose_variant(conn, kept.vary, &kept);
    }
    /* The object is not from an origin. With --origin, an object that a client has put is
     * served. */
    if (!kept.is_object) {
        bool was_put =
            !kept.is_vary && origin->variant.len == 0 && !gb_origin_is_proxy(conn->http->origin);
        if (was_put) {
            return serve_object(conn);
        }
        return handle_miss(conn);
    }
    /* The response belongs to another variant, has lost its separate headers, or does not apply. */
    if (!is_variant(origin, kept.variant) || (!kept.is_old && kept.lines.at == NULL) ||
        !gb_http_reuse_applies(conn, &kept)) {
        return handle_miss(conn);
    }
    if (kept.record.id != 0 && !gb_http_pages_are_usable(conn)) {
        /* Do not replace the record, which other requests can use, unless paging is disabled. */
        if (gb_origin_options(conn->http->origin)->page_bytes > 0) {
            gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        }
        return handle_miss(conn);
    }
    /* The stored encoding cannot serve this request, but stays in the store for others. */
    if (kept.record.id != 0 ? !gb_http_pages_accepts_encoding(conn, kept.lines)
                            : gb_http_origin_is_encoded_range(conn, kept.lines)) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        return handle_miss(conn);
    }
    return check_freshness(conn, &kept);
}

/* ---- evaluating the origin's response ------------------------------------------------------- */

/* Leaves the fill and continues with a lookup in the store. */
static enum gb_http_outcome leave_and_resolve(struct gb_http_conn *conn)
{
    gb_http_origin_leave(conn->request.origin);
    return run_step(conn);
}

/* Leaves the fill and sends the client's range and conditions in a fetch that is not shared. */
static enum gb_http_outcome fetch_unshared(struct gb_http_conn *conn)
{
    gb_http_origin_leave(conn->request.origin);
    gb_http_origin_restrict(conn->request.origin, GB_HTTP_CACHE_UNSHARED);
    conn->request.origin->scope = GB_HTTP_SCOPE_CLIENT;
    return begin_fetch(conn);
}

static void count_restart(struct gb_http_origin *origin)
{
    if (++origin->restarts >= RESTARTS_MAX) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSHARED);
    }
}

/* Leaves the fill and starts over with a lookup of the base key. */
static enum gb_http_outcome start_over(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    count_restart(origin);
    origin->variant.len = 0;
    origin->phase = GB_HTTP_ORIGIN_DISCARD;
    conn->request.key_len = origin->base_len;
    return leave_and_resolve(conn);
}

enum gb_http_outcome gb_http_origin_start_over(struct gb_http_conn *conn)
{
    GB_DEV_ASSERT(!conn->request.responded);
    struct gb_http_origin *origin = conn->request.origin;
    origin->scope = GB_HTTP_SCOPE_CLIENT;
    origin->stored.state = GB_HTTP_STORED_NONE;
    origin->status = (struct gb_http_cache_status){};
    free(origin->stored.cookies);
    origin->stored.cookies = NULL;
    conn->request.status = 0;
    conn->request.tier = GB_METRICS_TIER_miss;
    conn->request.step = origin_step;
    return start_over(conn);
}

/* Serves the stale response because the origin has failed. Only its version is marked as the
 * fallback, since another response may replace it before the next lookup. */
static enum gb_http_outcome fall_back_to_stale(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    origin->stored.fallback_version = origin->stored.version;
    if (origin->use == GB_HTTP_CACHE_PASS) { /* the HEAD of an incomplete object */
        origin->use = GB_HTTP_CACHE_UNSHARED;
    }
    return leave_and_resolve(conn);
}

static bool is_server_error(int status)
{
    return status == 500 || status == 502 || status == 503 || status == 504;
}

/* Waits until the fill has stored its response, then starts over. The body has fully arrived, so
 * revalidating it costs less than fetching it again. */
static enum gb_http_outcome await_stored(struct gb_http_conn *conn)
{
    if (!gb_origin_is_finished(conn->request.origin->follower)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    return start_over(conn);
}

/* Serves a paged object from the page fill that has just made its record. The store may have
 * refused the record, so the request's object is built from the page fill. */
static enum gb_http_outcome serve_record(struct gb_http_conn *conn,
                                         const struct gb_origin_facts *facts)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    if (!facts->first &&
        !(gb_http_pages_are_usable(conn) &&
          gb_http_pages_accepts_encoding(conn, gb_origin_head(origin->follower)->lines))) {
        return start_over(conn);
    }
    request->key_len = origin->base_len;
    if (facts->variant.len > 0) {
        request->key_len = gb_origin_variant_key(request->key, origin->base_len, facts->variant.at);
    }
    const struct goblin_info info = {.expires_ms = facts->expires_ms, .version = facts->version};
    gb_http_object_fill(&request->lookup.object, &info, facts->meta);
    request->fetched = true;
    origin->stored.state = GB_HTTP_STORED_NONE;
    origin->status.forward_status = gb_page_fill_status(origin->follower);
    origin->status.stored = facts->version != 0;
    origin->status.collapsed = !facts->first;
    if (request->lookup.object.kept.record.id != 0) {
        return serve_object(conn);
    }
    return gb_http_respond_error(conn, -ENOMEM);
}

/* Handles another client's response that this client may use only after validation. Sends a
 * conditional request if that can work, and otherwise makes a fetch of its own. */
static enum gb_http_outcome validate_shared(struct gb_http_conn *conn,
                                            const struct gb_origin_facts *facts)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (facts->role == GB_ORIGIN_ROLE_PAGE_FILL) {
        return start_over(conn);
    }
    if (facts->storing && facts->complete) {
        return await_stored(conn);
    }
    if (!gb_http_reuse_may_confirm(conn, facts)) {
        return fetch_unshared(conn);
    }
    if (gb_http_origin_refetch(conn, gb_origin_head(origin->follower)->etag) < 0) {
        return fetch_unshared(conn);
    }
    origin->confirmation = GB_HTTP_CONFIRMING;
    return run_step(conn);
}

/* Makes `shared` the request's follower. Of its own response, the client gets only the cookies. */
static enum gb_http_outcome switch_to_shared(struct gb_http_conn *conn,
                                             struct gb_origin_follower *shared)
{
    struct gb_http_origin *origin = conn->request.origin;
    gb_http_origin_keep_cookies(origin);
    origin->parked = NULL;
    gb_http_origin_leave(origin);
    origin->follower = shared;
    origin->confirmation = GB_HTTP_CONFIRMED;
    return run_step(conn);
}

/* Returns a follower of another fill that carries the same bytes as the response to the client's
 * own request, or NULL. */
static struct gb_origin_follower *find_confirmed(struct gb_http_conn *conn,
                                                 const struct gb_origin_facts *facts)
{
    struct gb_http_origin *origin = conn->request.origin;
    /* If this response is not stored because another fill stores the key, follow that fill. */
    if (origin->confirmation != GB_HTTP_CONFIRMING) {
        if (!facts->yielded) {
            return NULL;
        }
        const bool may_restart = origin->restarts < RESTARTS_MAX;
        origin->restarts++;
        if (!may_restart) {
            return NULL;
        }
        return gb_origin_follow_duplicate(origin->follower);
    }
    /* The conditional request confirms the parked fill by a 304 or by an identical 200. */
    const struct gb_origin_head *own = gb_origin_head(origin->follower);
    bool is_same = own->cache.status != 304
                       ? gb_http_origin_matches_parked(conn)
                       : own->etag.len == 0 ||
                             gb_http_text_equal(own->etag, gb_origin_head(origin->parked)->etag);
    return is_same ? origin->parked : NULL;
}

/* Acts on the headers of the fill's response. Each check handles one reason not to relay that
 * response to this client. */
static enum gb_http_outcome handle_response(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    int status = gb_origin_head(origin->follower)->cache.status;
    origin->status.forward_status = status;
    if (is_server_error(status) && gb_http_reuse_allows_stale(conn, false)) {
        return fall_back_to_stale(conn);
    }
    /* The origin may have refused because orphans use up its connection limit: retry later. */
    if (gb_http_origin_end_orphans(conn)) {
        return gb_http_origin_start_over(conn);
    }
    /* The shared response is another variant. Stay in its fill meanwhile: facts.vary points into
     * it. */
    if (!facts.first && !gb_http_reuse_matches_variant(origin, &facts)) {
        struct gb_origin_follower *other_fill = origin->follower;
        origin->follower = NULL;
        count_restart(origin);
        enum gb_http_outcome result = choose_variant(conn, facts.vary, NULL);
        gb_origin_leave(other_fill);
        return result;
    }
    struct gb_origin_follower *shared = find_confirmed(conn, &facts);
    if (shared != NULL) {
        return switch_to_shared(conn, shared);
    }
    if (origin->confirmation == GB_HTTP_CONFIRMING) {
        return fetch_unshared(conn); /* the object changed again, or differs for this client */
    }
    if (!facts.first && origin->confirmation != GB_HTTP_CONFIRMED &&
        !gb_http_reuse_may_share(conn, &facts)) {
        return validate_shared(conn, &facts);
    }
    if (facts.role == GB_ORIGIN_ROLE_PAGE_FILL) {
        return serve_record(conn, &facts);
    }
    /* The fill is for the whole object, and cannot supply the client's range soon or at all. */
    if ((!facts.first || origin->scope == GB_HTTP_SCOPE_WHOLE) &&
        gb_http_reuse_needs_own_range(conn, &facts)) {
        gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSTORED);
        origin->stored.state = GB_HTTP_STORED_NONE;
        return fetch_unshared(conn);
    }
    if (status == 206 || status == 304 || gb_origin_head(origin->follower)->partial) {
        gb_http_origin_prefetch_whole(conn, &facts);
    }
    return gb_http_origin_respond(conn);
}

/* Handles a 304 for the stale response: saves the updated metadata and repeats the lookup, which
 * then leads to serve_validated. */
static enum gb_http_outcome handle_not_modified(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, facts.meta.data, facts.meta.len, facts.expires_ms);
    if (kept.record.id != 0 &&
        !(gb_http_pages_are_usable(conn) && gb_http_pages_accepts_encoding(conn, kept.lines))) {
        return start_over(conn);
    }
    /* A 304 to another client counts only if the updated response needs no validation for this
     * one. */
    if (!facts.first &&
        !(gb_http_reuse_matches_variant(origin, &facts) && gb_http_reuse_applies(conn, &kept) &&
          gb_http_reuse_is_usable(conn, &kept.cache, kept.lines))) {
        return fetch_unshared(conn);
    }
    if (save_meta(origin, facts.meta, facts.expires_ms) >= 0) {
        origin->stored.state = GB_HTTP_STORED_VALIDATED;
    }
    origin->stored.version = facts.version;
    origin->status.forward_status = 304;
    origin->status.collapsed = !facts.first;
    count_restart(origin);
    origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    if (facts.first) {
        gb_http_origin_keep_cookies(origin);
    }
    return leave_and_resolve(conn);
}

/* Handles a response that only the client who started the fill may have. If the cause was that
 * client's range, conditions or cookies, the other clients start over and share a new fill. They
 * request the whole object, or the next range or condition would separate them again. */
static enum gb_http_outcome handle_not_shared(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    if (gb_origin_created_record(origin->follower)) {
        return start_over(conn);
    }
    if (!gb_origin_may_regroup(origin->follower, origin->client.has_cookie)) {
        return fetch_unshared(conn);
    }
    /* A range stays a range, unless the response has shown that the object is not paged. */
    const bool may_be_paged = gb_http_pages_are_usable(conn) &&
                              conn->request.fields.range.at != NULL &&
                              (gb_origin_head(origin->follower)->cache.status != 206 ||
                               !gb_origin_head_has_range(gb_origin_head(origin->follower)->lines));
    origin->scope = !may_be_paged && gb_http_origin_may_fetch_whole(conn) ? GB_HTTP_SCOPE_WHOLE
                                                                          : GB_HTTP_SCOPE_CLIENT;
    return start_over(conn);
}

/* Acts on the state of the fill that the request follows. */
static enum gb_http_outcome follow_fill(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    switch (gb_origin_state(origin->follower)) {
    case GB_ORIGIN_REQUESTING:
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    case GB_ORIGIN_RESPONDED:
        return handle_response(conn);
    /* The stale response is unchanged but may no longer be stored: fetch it unconditionally. */
    case GB_ORIGIN_DISCARDED:
        origin->stored.state = GB_HTTP_STORED_NONE;
        origin->stored.version = 0;
        return fetch_unshared(conn);
    case GB_ORIGIN_NOT_SHARED:
        return handle_not_shared(conn);
    case GB_ORIGIN_REVALIDATED:
        return handle_not_modified(conn);
    case GB_ORIGIN_FAILED:
        break;
    }
    if (gb_http_reuse_allows_stale(conn, true)) {
        return fall_back_to_stale(conn);
    }
    return gb_http_origin_respond_failure(conn);
}

/* Advances the request as far as it can go without waiting. This is the request's step. */
static enum gb_http_outcome origin_step(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_origin *origin = conn->request.origin;
    (void)input;
    GB_DEV_ASSERT(conn->request.key_len >= origin->base_len);
    GB_DEV_ASSERT((origin->parked != NULL) == (origin->confirmation == GB_HTTP_CONFIRMING));
    if (origin->phase == GB_HTTP_ORIGIN_SERVE) {
        return serve_object(conn);
    }
    if (gb_http_is_paused(conn)) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (origin->phase == GB_HTTP_ORIGIN_DISCARD) {
        if (!gb_http_origin_discard_lookup(conn)) {
            return GB_HTTP_PENDING;
        }
        origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    }
    if (origin->follower != NULL) {
        return follow_fill(conn);
    }
    if (origin->phase == GB_HTTP_ORIGIN_OWN) {
        return begin_fetch(conn);
    }
    if (origin->phase == GB_HTTP_ORIGIN_UNLISTED) {
        gb_http_count_lookup(conn);
    }
    if (origin->use >= GB_HTTP_CACHE_BYPASS || origin->phase == GB_HTTP_ORIGIN_UNLISTED) {
        return handle_miss(conn);
    }
    if (!conn->request.lookup.begun && origin->variant.len == 0) {
        origin->stamp = gb_origin_stamp(conn->http->origin);
    }
    if (!gb_http_lookup(conn, gb_http_wants_body(conn))) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (conn->request.lookup.result == GOBLIN_MISS) {
        gb_http_count_lookup(conn);
    }
    return handle_lookup(conn);
}

enum gb_http_outcome gb_http_origin_repeat_lookup(struct gb_http_conn *conn)
{
    conn->request.tier = GB_METRICS_TIER_miss;
    conn->request.origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    gb_http_origin_drop_head(conn->request.origin);
    if (conn->request.s3 == NULL) {
        return run_step(conn);
    }
    conn->request.status = 0;
    return gb_http_s3_read_repeat_lookup(conn);
}

enum gb_http_outcome gb_http_origin_forward(struct gb_http_conn *conn)
{
    gb_http_origin_restrict(conn->request.origin, GB_HTTP_CACHE_BYPASS);
    return gb_http_origin_start_over(conn);
}

enum gb_http_outcome gb_http_origin_request_own(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const bool is_stale = origin->stored.state == GB_HTTP_STORED_PARTIAL_STALE;
    if (conn->request.fields.cache_control.only_if_cached) {
        return gb_http_respond_text(conn, 504, "not in the cache");
    }
    if (save_stale_meta(conn) < 0) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    gb_http_origin_leave(origin);
    gb_http_origin_restrict(origin, GB_HTTP_CACHE_UNSHARED);
    origin->stored.state = is_stale ? GB_HTTP_STORED_PARTIAL_STALE : GB_HTTP_STORED_PARTIAL;
    origin->stored.version = conn->request.lookup.object.info.version;
    origin->scope = GB_HTTP_SCOPE_CLIENT;
    origin->paging = GB_HTTP_PAGING_RESTARTED;
    origin->phase = GB_HTTP_ORIGIN_OWN;
    origin->status = (struct gb_http_cache_status){.forward = is_stale ? "stale" : "partial"};
    conn->request.lookup.done = true; /* so that begin_fetch discards the object and any read */
    conn->request.status = 0;
    conn->request.tier = GB_METRICS_TIER_miss;
    return run_step(conn);
}

enum gb_http_outcome gb_http_origin_restart(struct gb_http_conn *conn)
{
    GB_DEV_ASSERT(conn->request.origin->pages == NULL && conn->request.s3 != NULL);
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->paging != GB_HTTP_PAGING_ON) {
        return gb_http_origin_forward(conn);
    }
    origin->paging = GB_HTTP_PAGING_RESTARTED;
    origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    origin->status = (struct gb_http_cache_status){};
    conn->request.status = 0;
    return gb_http_s3_read_restart(conn);
}
