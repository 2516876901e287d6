/*
 * Requests for the store's own objects.
 *
 *     http_key.c     the key that a host and a path name
 *     http_look.c    looking up an object's metadata and validators
 *     http_get.c     GET and HEAD
 *     http_body.c    sending an object's bytes at the client's pace
 *     http_hot.c     copies of hot objects, for sendfile
 *     http_put.c     PUT and DELETE
 *     http_upload.c  the body of a PUT, gathered or streamed
 *     http_list.c    the keys of a prefix
 *     http_dav.c     PROPFIND and MKCOL
 *     http_backup.c  backing up and restoring the whole store
 *     http_fence.c   the fence before a read of a replicated store
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_OBJECT_H
#define GB_SERVER_HTTP_OBJECT_H

#include "server/http/message/http_respond.h"
#include "server/http/object/http_body.h"

/* Sets the request's key to the one that the rules make of a host and a path. Returns its length
 * without the rule's prefix. Errors: -ENOENT (no rule matches), -EINVAL, -ENOMEM. */
int64_t gb_http_route_key(struct gb_http_conn *conn, struct gb_http_text host,
                          struct gb_http_text whole);

/* ---- http_look.c --------------------------------------------------------------------------- */

/* Looks for the request's key: call it until it says true, suspending in between; look.result is
 * then what was found. With `body` the object's bytes are asked for in the same breath; the first
 * of them have come when it says true, and belong to the body. */
bool gb_http_look(struct gb_http_conn *conn, bool body);
void gb_http_object_fill(struct gb_http_object *object, const struct goblin_info *info,
                         struct goblin_slice meta);
void gb_http_object_clear(struct gb_http_object *object);
/* `etag` has room for GB_HTTP_ETAG_BYTES. */
void gb_http_etag(char *etag, uint64_t version, uint64_t size);
enum gb_http_verdict gb_http_judge(struct gb_http_conn *conn, const struct gb_http_object *object,
                                   bool reading);
bool gb_http_has_conditions(const struct gb_http_conn *conn);
/* What tells of an object: validators, age, expiry, and its metadata. `type`: Content-Type, "" for
 * the object's own, NULL for an answer that has no body of it. */
void gb_http_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                        const struct gb_http_object *object, const char *type);

/* ---- http_get.c, http_put.c, http_list.c, http_dav.c ---------------------------------------- */

/* The largest value that a PUT may bring. */
uint64_t gb_http_value_bytes(const struct gb_http_conn *conn);
enum gb_http_outcome gb_http_get(struct gb_http_conn *conn, struct gb_http_input *input);
/* Evaluates the conditions and ranges for look.object, and responds if none of its bytes are
 * needed. Otherwise it sets the request's status and `ranges`. */
enum gb_http_outcome gb_http_get_select(struct gb_http_conn *conn, struct gb_http_ranges *ranges);
/* Adds the fields of a response with one such range. */
void gb_http_get_describe(struct gb_http_conn *conn, struct gb_http_response *response,
                          const struct gb_http_range *range);
/* Whether a look may bring the first bytes along: all of the object is asked for. */
bool gb_http_wants_body(const struct gb_http_conn *conn);
enum gb_http_outcome gb_http_put(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_delete(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_list(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_list_clean(struct gb_http_conn *conn);
/* Gives a PROPFIND or MKCOL whose key is made its step, or answers it. */
enum gb_http_outcome gb_http_dav_begin(struct gb_http_conn *conn);
enum gb_http_outcome gb_http_dav_find(struct gb_http_conn *conn, struct gb_http_input *input);

/* ---- http_backup.c ------------------------------------------------------------------------- */

/* Whether the request is GET /?backup or PUT /?restore. Neither can name a key. */
bool gb_http_backup_is_route(const struct gb_http_request *request);
enum gb_http_outcome gb_http_backup_route(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_backup_clean(struct gb_http_conn *conn);

#endif
