/*
 * Handles the HTTP requests that involve an origin (--origin, --proxy and --s3).
 *
 *     http_origin_state.h    the state of such a request
 *     http_origin.c          GET and HEAD: chooses between the store and the origin
 *     http_reuse.c           whether a stored or shared response may serve a request
 *     http_origin_request.c  builds the key and starts fetches
 *     http_origin_headers.c  builds the headers that are sent to the origin
 *     http_path_rules.c      applies the rules by path to the request
 *     http_origin_respond.c  relays the origin's response while it arrives
 *     http_origin_fields.c   adds the origin's headers to a response
 *     http_origin_apart.c    reads headers that are stored in a separate object
 *     http_pages.c           serves objects that are cached in pages
 *     http_page_fills.c      requests the pages that a response lacks
 *     http_repair.c          finishes a response that has lost its source
 *     http_s3.c              --s3: verifies and signs requests
 *     http_s3_rules.c        --s3: which requests are cacheable
 *     http_s3_read.c         --s3: handles cacheable requests, in place of http_origin.c
 *     http_s3_copy.c         --s3: finds and checks the stored bytes of a version
 *     http_s3_versions.c     --s3: keeps a download on one version
 *     http_proxy.c           routes a proxy's requests, and forwards the uncacheable ones
 *     http_purge.c           the admin listener's purge, by URL or prefix
 *
 * Terms that these files share:
 * - A request's *step* is the function that the session calls until the request has a response. A
 *   step that must wait suspends the request. The response's *producer* writes its body.
 * - The *request's object* is the gb_http_object that describes the response. A lookup in the store
 *   usually fills it in.
 * - The *base key* is the key of the URL. If responses have Vary, it holds a *marker* that lists
 *   the *variants*, whose keys are the base key plus a suffix (origin_keys.h).
 * - *Lines* are headers in the form "Name:value\n" (origin_head.h).
 * - A gb_origin_kept is the parsed metadata of a stored response or marker.
 * - A *follower* is a request's handle on a fill (origin.h). The fill is the request's *own* if the
 *   request started it (`first` in gb_origin_facts), and otherwise another client's.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_ORIGIN_H
#define GB_SERVER_HTTP_ORIGIN_H

#include "server/http/object/http_object.h"
#include "server/http/proxy/http_origin_state.h"
#include "server/http/proxy/http_s3.h"

/* ---- http_origin_headers.c ------------------------------------------------------------------ */

/* Builds the request's `origin->headers`, unless that has been done. Errors: -ENOMEM; GOBLIN_EMETA
 * if the headers are too long. */
int gb_http_origin_build_headers(struct gb_http_conn *conn);
/* Returns whether the client used https, to this server or to a trusted proxy in front of it. */
bool gb_http_origin_is_secure(const struct gb_http_conn *conn);

/* ---- http_origin_request.c ------------------------------------------------------------------ */

/* Appends the query to the request's key, and allocates space for a variant suffix. Errors:
 * -ENOMEM; -EINVAL for a malformed query. */
int gb_http_origin_append_query(struct gb_http_conn *conn);
/* Creates the request's `origin` state and decides how far the request may use the cache. The key
 * must be complete. Errors: -ENOMEM. */
int gb_http_origin_create(struct gb_http_conn *conn);
/* Returns whether the request may be replaced by a plain GET of the whole object. A signature that
 * covers the method, the range or the conditions can forbid that. */
bool gb_http_origin_may_fetch_whole(const struct gb_http_conn *conn);
/* Returns whether the request is a proxied GET of a range, and the whole response, whose headers
 * are `lines`, has a Content-Encoding. Only the origin can serve such a range, because it may
 * compress each range separately or ignore ranges. */
bool gb_http_origin_is_encoded_range(const struct gb_http_conn *conn, struct gb_http_text lines);
/* Starts or joins a fill for the client's request, as `use`, `scope` and `stored` of its state
 * prescribe, and sets the request's follower. Errors: as gb_http_origin_fetch. */
int gb_http_origin_start_fetch(struct gb_http_conn *conn);
/* Starts or joins the fill that `args` describes, after adding the client's path to `args`, and its
 * headers unless `args` has some. The follower in *out resumes the connection when the fill makes
 * progress.
 * Errors: those of gb_origin_follow and gb_http_origin_build_headers; -ELOOP if the request has
 * already passed through this server. */
int gb_http_origin_fetch(struct gb_http_conn *conn, struct gb_origin_fetch_args *args,
                         struct gb_origin_follower **out);
/* Handles an error of gb_http_origin_fetch: suspends a request that waits for admission, whose step
 * must then try again, and otherwise responds. */
enum gb_http_outcome gb_http_origin_handle_error(struct gb_http_conn *conn, int error);
/* Moves the request's follower to `parked`, and sends the client's request again, with `etag` as
 * If-None-Match in place of its range and conditions. The new fetch is neither shared nor stored.
 * Errors: as gb_http_origin_fetch. */
int gb_http_origin_refetch(struct gb_http_conn *conn, struct gb_http_text etag);
/* Fetches or revalidates the whole object for the store, unless the request forbids storing. The
 * client's own response is unaffected, and errors are ignored. */
void gb_http_origin_fetch_in_background(struct gb_http_conn *conn);
/* Fetches the whole object in the background for later requests, after the origin has responded to
 * the client's range or condition. Does nothing if the object has been stored meanwhile or would
 * not be stored. `facts` describe the request's follower. */
void gb_http_origin_prefetch_whole(struct gb_http_conn *conn, const struct gb_origin_facts *facts);
/* Returns whether the follower's response is a 200 with the same representation as the response of
 * the parked follower. */
bool gb_http_origin_matches_parked(const struct gb_http_conn *conn);
/* Ends the object's orphans (fills without clients) if they may have made the origin refuse the
 * follower's request as one connection too many. Returns true if the request is worth repeating,
 * which it is only once; the connection is then paused until the origin can have noticed. */
bool gb_http_origin_end_orphans(struct gb_http_conn *conn);
/* Saves the Set-Cookie headers of the follower's response, so that the client gets them even if its
 * body is served from the store or from another fill. */
void gb_http_origin_keep_cookies(struct gb_http_origin *origin);
/* Leaves the fills of the follower and of the parked follower, if there are any. */
void gb_http_origin_leave(struct gb_http_origin *origin);
/* Frees the request's `origin` state, if it has one. */
void gb_http_origin_clean(struct gb_http_conn *conn);
/* Prepares a DELETE of the request's key: deletes the variants, and stops running fills from
 * storing their responses. Returns false if a fill is already writing. The request is then
 * suspended for a moment, and the caller must call again. */
bool gb_http_origin_purge(struct gb_http_conn *conn);

/* Discards the result of the previous lookup, before a fetch or another lookup. Returns false if a
 * read from the store must end first. The request is then suspended until it has, and the caller
 * must call again. */
bool gb_http_origin_discard_lookup(struct gb_http_conn *conn);

/* ---- http_origin.c -------------------------------------------------------------------------- */

/* Sets the step of a GET or HEAD whose key is complete, or responds with an error. */
enum gb_http_outcome gb_http_origin_begin(struct gb_http_conn *conn);
/* Responds with the request's object, which is either a whole response or the record of a paged
 * one. A step calls this function until it has responded or restarted the request. */
enum gb_http_outcome gb_http_origin_serve(struct gb_http_conn *conn);
/* Responds with the request's object if that needs none of its bytes, as for a HEAD, a 304 or a
 * 412. Otherwise returns GB_HTTP_PENDING, and the request remains a miss. */
enum gb_http_outcome gb_http_origin_serve_without_body(struct gb_http_conn *conn);
/* Repeats the lookup after the object has changed between its lookup and its read. The caller has
 * already discarded the previous result. */
enum gb_http_outcome gb_http_origin_repeat_lookup(struct gb_http_conn *conn);
/* Starts the request again with a lookup, because the store has changed. */
enum gb_http_outcome gb_http_origin_start_over(struct gb_http_conn *conn);
/* Sends the client's own request in place of one for pages. The response may replace or delete the
 * record, which is the request's object. */
enum gb_http_outcome gb_http_origin_request_own(struct gb_http_conn *conn);
/* Starts an S3 request again after its paged object has changed. The second time, it forwards the
 * request instead. */
enum gb_http_outcome gb_http_origin_restart(struct gb_http_conn *conn);
/* Sends the request to the origin unchanged and relays the response, because the cache cannot serve
 * it. */
enum gb_http_outcome gb_http_origin_forward(struct gb_http_conn *conn);

/* ---- http_origin_respond.c ------------------------------------------------------------------ */

/* Responds with the follower's response. Applies the client's range and conditions if the origin
 * has not. */
enum gb_http_outcome gb_http_origin_respond(struct gb_http_conn *conn);
/* Responds with the follower's body, but with the headers and validators of the request's object,
 * which must describe the same bytes. */
enum gb_http_outcome gb_http_origin_respond_object(struct gb_http_conn *conn);
/* Writes a fill's bytes from *at up to `end` (UINT64_MAX: all) to the client, as far as they have
 * arrived and the client accepts them, and advances *at. Returns GB_ORIGIN_END after the last byte,
 * -EPIPE if the body ends before `end`, or a negative result of gb_origin_read. */
ssize_t gb_http_origin_relay(struct gb_http_conn *conn, struct gb_origin_follower *follower,
                             uint64_t *at, uint64_t end);
/* Responds with 502, 503 or 504 for a follower whose fill has failed. */
enum gb_http_outcome gb_http_origin_respond_failure(struct gb_http_conn *conn);

/* ---- http_origin_fields.c ------------------------------------------------------------------- */

/* Adds the headers of a response that is relayed from the origin. `type` is as for
 * gb_http_add_object. A negative `age_s` omits the Age header. */
void gb_http_origin_add_lines(struct gb_http_conn *conn, struct gb_http_response *response,
                              struct gb_http_text lines, const char *type, int64_t age_s);
/* Adds the origin's headers that are stored with the object, in place of those that
 * gb_http_add_object would generate. Returns false if the object has none. */
bool gb_http_origin_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                               const struct gb_http_object *object, const char *type);
/* Adds Age and Expires for an origin's object that is stored without its headers, as by release
 * 0.1. Returns false if the object is not from an origin. */
bool gb_http_origin_add_age(struct gb_http_conn *conn, struct gb_http_response *response,
                            const struct gb_http_object *object);
/* Adds Via and Cache-Status. Every response to a request with `origin` state gets them. */
void gb_http_origin_add_status(struct gb_http_conn *conn, struct gb_http_response *response);

/* ---- http_origin_apart.c -------------------------------------------------------------------- */

/* Replaces the metadata of the request's object by its separately stored headers. If those are
 * missing, the object counts as stale. Returns false while the read is pending; the caller then
 * suspends the request and calls again. */
bool gb_http_origin_load_head(struct gb_http_conn *conn);
/* Abandons a pending read of gb_http_origin_load_head, and allows a new read. */
void gb_http_origin_drop_head(struct gb_http_origin *origin);

/* ---- http_proxy.c --------------------------------------------------------------------------- */

/* Returns whether all requests on this connection belong to the proxy's origin. */
bool gb_http_is_proxied(const struct gb_http_conn *conn);
/* Sets the key and the step of such a request, or responds with an error. */
enum gb_http_outcome gb_http_proxy_begin(struct gb_http_conn *conn);

/* ---- http_purge.c --------------------------------------------------------------------------- */

/* Runs a request for /purge. This is the request's step. */
enum gb_http_outcome gb_http_purge(struct gb_http_conn *conn, struct gb_http_input *input);
/* Frees the state of the request's purge, unless the purge is still running. */
void gb_http_purge_clean(struct gb_http_conn *conn);

#endif
