/*
 * Requests that an origin answers.
 *
 *     http_origin_request.c  their keys, and starting a fetch
 *     http_origin_headers.c  the headers that go to the origin
 *     http_origin.c          GET and HEAD: the store, the origin, or both
 *     http_origin_answer.c   answers with what the origin sends
 *     http_origin_fields.c   the origin's fields in an answer
 *     http_origin_apart.c    reading a head that lies apart from its object
 *     http_pages.c           objects that are cached in pages
 *     http_rest.c            finishing a response whose pages or stored body fail
 *     http_s3.c              signatures, with --s3
 *     http_s3_rules.c        which of its requests are cached
 *     http_s3_read.c         those requests, in place of http_origin.c
 *     http_s3_versions.c     keeping their readers on one version
 *     http_proxy.c           a proxy's routes, and requests that it only passes on
 *     http_purge.c           the admin listener's purge, by URL or prefix
 */
#ifndef GB_SERVER_HTTP_ORIGIN_H
#define GB_SERVER_HTTP_ORIGIN_H

#include "server/http/object/http_object.h"
#include "server/http/proxy/http_origin_state.h"
#include "server/http/proxy/http_s3.h"

/* ---- http_origin_headers.c ------------------------------------------------------------------ */

/* Fills in `headers`, once. Errors: -ENOMEM, GOBLIN_EMETA. */
int gb_http_origin_read_fields(struct gb_http_conn *conn);
/* Whether the client used https, to this server or to a trusted proxy in front of it. */
bool gb_http_origin_is_secure(const struct gb_http_conn *conn);

/* ---- http_origin_request.c ------------------------------------------------------------------ */

/* With --origin the query belongs to the key. Errors: -ENOMEM, -EINVAL. */
int gb_http_origin_key(struct gb_http_conn *conn);
/* Gives a request whose key is made its `origin`. Errors: -ENOMEM. */
int gb_http_origin_create(struct gb_http_conn *conn);
/* Whether a plain GET of the whole object may be sent in the request's name. */
bool gb_http_origin_may_widen(const struct gb_http_conn *conn);
/* Whether a proxy is asked for a range of a whole response that has these headers and is encoded.
 * Only the origin can serve that: it may compress each range by itself, or ignore ranges. */
bool gb_http_origin_is_encoded_range(const struct gb_http_conn *conn, struct gb_http_text lines);
/* Follows a fill. Errors: also -ELOOP for a request that has been here before. */
int gb_http_origin_ask(struct gb_http_conn *conn);
/* The same for a request that the caller describes; the client's path and fields are added. */
int gb_http_origin_fetch(struct gb_http_conn *conn, struct gb_origin_fetch_args *ask,
                         struct gb_origin_follower **out);
/* Answers with what the fault of one of these means. */
enum gb_http_outcome gb_http_origin_refuse(struct gb_http_conn *conn, int fault);
/* Sends the client's request, without its range and conditions, in place of the follower's, which
 * is parked. With `etag` it is conditional on a change. Errors: as gb_http_origin_ask. */
int gb_http_origin_ask_again(struct gb_http_conn *conn, struct gb_http_text etag);
void gb_http_origin_fetch_in_background(struct gb_http_conn *conn);
void gb_http_origin_prefetch_whole(struct gb_http_conn *conn, const struct gb_origin_facts *facts);
/* Whether the follower's response is a 200 with the parked one's representation. */
bool gb_http_origin_matches_parked(const struct gb_http_conn *conn);
/* Ends abandoned fetches if the origin may have refused the follower because of them. True: the
 * request is worth repeating after a pause. */
bool gb_http_origin_make_room(struct gb_http_conn *conn);
/* The client gets the cookies of the follower's response, whichever body it is sent. */
void gb_http_origin_keep_cookies(struct gb_http_origin *origin);
/* Leaves the follower and the parked one. */
void gb_http_origin_leave(struct gb_http_origin *origin);
void gb_http_origin_clean(struct gb_http_conn *conn);
/* Right before a DELETE of the request's key: its variants go too, and its fills store nothing.
 * False: a fill is writing; the connection is suspended for a moment, and must call again. */
bool gb_http_origin_purge(struct gb_http_conn *conn);

/* ---- http_origin.c -------------------------------------------------------------------------- */

/* Prepares a GET or HEAD whose key is made, and gives it its step; or answers. */
enum gb_http_outcome gb_http_origin_begin(struct gb_http_conn *conn);
/* Forgets what was looked up, to ask or to look again. False: its read has to end first; the
 * request is suspended until then, and must call again. */
bool gb_http_origin_forget(struct gb_http_conn *conn);
/* The object is not the one any more that was looked at: it has been forgotten. */
enum gb_http_outcome gb_http_origin_again(struct gb_http_conn *conn);
/* A paged object has changed, and its record has been deleted. */
enum gb_http_outcome gb_http_origin_restart(struct gb_http_conn *conn);
/* The cache cannot serve the request: sends it as it came, and relays the response. */
enum gb_http_outcome gb_http_origin_forward(struct gb_http_conn *conn);

/* ---- http_origin_answer.c ------------------------------------------------------------------- */

/* Answers with what the follower reads. */
enum gb_http_outcome gb_http_origin_answer(struct gb_http_conn *conn);
/* The same with the headers and validators of look.object, which describes the same bytes. */
enum gb_http_outcome gb_http_origin_answer_object(struct gb_http_conn *conn);
/* Writes a fill's bytes from *at to `end` (UINT64_MAX: all) as far as they have come and the client
 * takes them. Returns GB_ORIGIN_END after the last, or a negative result of gb_origin_read. */
ssize_t gb_http_origin_relay(struct gb_http_conn *conn, struct gb_origin_follower *follower,
                             uint64_t *at, uint64_t end);
/* Answers for a follower that has failed. */
enum gb_http_outcome gb_http_origin_answer_failure(struct gb_http_conn *conn);

/* ---- http_origin_fields.c ------------------------------------------------------------------- */

/* Adds an origin's lines. `type` as for gb_http_add_object; `age_s` negative: no Age. */
void gb_http_origin_add_lines(struct gb_http_conn *conn, struct gb_http_response *response,
                              struct gb_http_text lines, const char *type, int64_t age_s);
/* What gb_http_add_object does, for an object with its origin's lines; false: it has none. */
bool gb_http_origin_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                               const struct gb_http_object *object, const char *type);
/* Adds what tells of the age of an old object that is an origin's; false: it is none. */
bool gb_http_origin_add_age(struct gb_http_conn *conn, struct gb_http_response *response,
                            const struct gb_http_object *object);
/* Via and Cache-Status, for every answer to a request that has an `origin`. */
void gb_http_origin_add_status(struct gb_http_conn *conn, struct gb_http_response *response);

/* ---- http_origin_apart.c -------------------------------------------------------------------- */

/* Replaces the metadata of the look's object by its head that lies apart, if that is there. Call it
 * until it says true, suspending in between. */
bool gb_http_origin_fetch_head(struct gb_http_conn *conn);
void gb_http_origin_drop_head(struct gb_http_origin *origin);

/* ---- http_proxy.c --------------------------------------------------------------------------- */

/* Whether every request on this connection is the origin's. */
bool gb_http_is_proxied(const struct gb_http_conn *conn);
/* Gives such a request its key and its step; or answers. */
enum gb_http_outcome gb_http_proxy_begin(struct gb_http_conn *conn);

/* ---- http_purge.c --------------------------------------------------------------------------- */

enum gb_http_outcome gb_http_purge(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_purge_clean(struct gb_http_conn *conn);

#endif
