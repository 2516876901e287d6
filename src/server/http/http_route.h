/* Routing a request, and the routes that are not about one object's bytes. Threads: the loop's. */
#ifndef GB_SERVER_HTTP_ROUTE_H
#define GB_SERVER_HTTP_ROUTE_H

#include "proto/http/http_text.h"
#include "server/http/http_response.h"

struct gb_http_conn;
struct gb_http_input;
struct gb_http_request;

/* ---- http_route.c, http_purge.c, http_dav.c ------------------------------------------------ */

/* Gives a request that is not proxied its step, or answers it. */
enum gb_http_outcome gb_http_route(struct gb_http_conn *conn);
/* Sets the request's key to the one that the rules make of a host and a path. Returns its length
 * without the rule's prefix. Errors: -ENOENT (no rule matches), -EINVAL, -ENOMEM. */
int64_t gb_http_route_key(struct gb_http_conn *conn, struct gb_http_text host,
                          struct gb_http_text whole);
enum gb_http_outcome gb_http_purge(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_purge_clean(struct gb_http_conn *conn);
/* Gives a PROPFIND or MKCOL whose key is made its step, or answers it. */
enum gb_http_outcome gb_http_dav_begin(struct gb_http_conn *conn);
enum gb_http_outcome gb_http_dav_find(struct gb_http_conn *conn, struct gb_http_input *input);

/* ---- http_backup.c ------------------------------------------------------------------------- */

/* Whether the request is GET /?backup or PUT /?restore. Neither can name a key. */
bool gb_http_backup_is_route(const struct gb_http_request *request);
enum gb_http_outcome gb_http_backup_route(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_backup_clean(struct gb_http_conn *conn);

#endif
