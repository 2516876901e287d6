/*
 * The object layer: serves requests for the objects in the store.
 *
 *     http_key.c     mapping a host and a path to a key
 *     http_lookup.c  looking up an object's metadata and validators
 *     http_get.c     GET and HEAD
 *     http_body.c    sending an object's bytes at the client's pace
 *     http_hot.c     copies of hot objects, for sendfile
 *     http_put.c     PUT and DELETE
 *     http_upload.c  the body of a PUT, buffered or streamed
 *     http_list.c    listing the keys with a prefix
 *     http_dav.c     PROPFIND and MKCOL
 *     http_backup.c  backing up and restoring the whole store
 *     http_fence.c   waiting for a fence before a read of a replicated store
 *
 * The functions that take a struct gb_http_input are steps (see http_conn.h).
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_OBJECT_H
#define GB_SERVER_HTTP_OBJECT_H

#include "server/http/message/http_respond.h"
#include "server/http/object/http_body.h"

/* Returns whether a request for this host cannot come from a stranger's web page. Such a page can
 * point its own name at 127.0.0.1 (DNS rebinding), but the browser then sends that name. */
bool gb_http_host_is_trusted(const struct gb_http_options *options, struct gb_http_text host);

/* Sets the request's rule and key from a host and a path. Returns the key's length without the
 * rule's key prefix.
 * Errors: -ENOENT (no rule matches), -EINVAL (malformed path), -ENOMEM. */
int64_t gb_http_route_key(struct gb_http_conn *conn, struct gb_http_text host,
                          struct gb_http_text full_path);

/* ---- http_lookup.c -------------------------------------------------------------------------- */

/* Starts or polls the lookup of the request's key. Returns true once request.lookup has the result;
 * after false, suspend and call again. If `with_body` is set, the same read also fetches the value,
 * and request.body has its first chunk when the lookup completes (unless the value had to be
 * verified). */
bool gb_http_lookup(struct gb_http_conn *conn, bool with_body);
/* Counts a GET that will not read the value as a hit or miss of the store, unless its lookup has
 * done so. */
void gb_http_count_lookup(struct gb_http_conn *conn);
/* Replaces *object with the description of a stored object. Copies `meta`. */
void gb_http_object_fill(struct gb_http_object *object, const struct goblin_info *info,
                         struct goblin_slice meta);
/* Frees the object's metadata, and resets the description. */
void gb_http_object_clear(struct gb_http_object *object);
/* Formats the quoted entity tag of a stored value into `etag`, a buffer of GB_HTTP_ETAG_BYTES. */
void gb_http_etag(char *etag, uint64_t version, uint64_t size);
/* Evaluates the request's preconditions against `object`, which is NULL if none exists. `reading`
 * is true for GET and HEAD. */
enum gb_http_verdict gb_http_evaluate_conditions(struct gb_http_conn *conn,
                                                 const struct gb_http_object *object, bool reading);
/* Returns whether the request has a precondition header other than If-Range. */
bool gb_http_has_conditions(const struct gb_http_conn *conn);
/* Adds the headers that describe an object: its validators, age, expiry and stored fields. `type`
 * is the Content-Type to send, "" for the object's own, or NULL for a response such as 304, which
 * describes no body. */
void gb_http_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                        const struct gb_http_object *object, const char *type);

/* ---- http_get.c, http_put.c, http_list.c, http_dav.c ---------------------------------------- */

/* Returns the size limit of a PUT's value. */
uint64_t gb_http_max_value_bytes(const struct gb_http_conn *conn);
enum gb_http_outcome gb_http_get(struct gb_http_conn *conn, struct gb_http_input *input);
/* Evaluates the preconditions and ranges for lookup.object, and responds if none of its bytes are
 * needed. Otherwise sets the request's status and `ranges`, and returns GB_HTTP_PENDING. */
enum gb_http_outcome gb_http_get_select(struct gb_http_conn *conn, struct gb_http_ranges *ranges);
/* Prepares the request's body for those ranges. Errors: -ENOMEM. */
int gb_http_get_init_body(struct gb_http_conn *conn, const struct gb_http_ranges *ranges);
/* Responds with that body, which gb_http_body_produce will send. */
enum gb_http_outcome gb_http_get_respond(struct gb_http_conn *conn);
/* Adds the object's headers and, if the status is 206, the Content-Range of the single `range`. */
void gb_http_get_add_headers(struct gb_http_conn *conn, struct gb_http_response *response,
                             const struct gb_http_range *range);
/* Returns whether the lookup should also read the value: true for a GET without ranges or
 * preconditions. */
bool gb_http_wants_body(const struct gb_http_conn *conn);
enum gb_http_outcome gb_http_put(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_delete(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_list(struct gb_http_conn *conn, struct gb_http_input *input);
/* Frees the listing's state, unless a worker is still using it. */
void gb_http_list_clean(struct gb_http_conn *conn);

struct gb_json;
struct gb_http_hottest_filter {
    struct goblin_slice prefix;
    size_t skip; /* how much of `prefix` is not shown */
    size_t limit;
    bool hides_queries;
};
/* Writes the hottest keys as the elements of an open array. Errors: -ENOMEM. Threads: any. */
int gb_http_hottest_write(struct gb_json *json, const struct gb_http_conn *conn,
                          const struct gb_http_hottest_filter *filter);

/* Sets the step of a PROPFIND or MKCOL request whose key is known, or responds with an error. */
enum gb_http_outcome gb_http_dav_begin(struct gb_http_conn *conn);
enum gb_http_outcome gb_http_dav_propfind(struct gb_http_conn *conn, struct gb_http_input *input);

/* ---- http_backup.c ------------------------------------------------------------------------- */

/* Returns whether the request is GET /?backup or PUT /?restore. Neither can name a key. */
bool gb_http_backup_is_route(const struct gb_http_request *request);
enum gb_http_outcome gb_http_backup_route(struct gb_http_conn *conn, struct gb_http_input *input);
/* Frees the state of a backup or restore, unless a worker is still using it. */
void gb_http_backup_clean(struct gb_http_conn *conn);

#endif
