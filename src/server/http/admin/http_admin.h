/*
 * Routes for operators: health, metrics and the page that draws them (http_status.c), and the
 * status and administration of a cluster (http_cluster.c).
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_ADMIN_H
#define GB_SERVER_HTTP_ADMIN_H

#include <stdio.h>

#include "server/http/message/http_respond.h"

enum gb_http_outcome gb_http_health(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_readiness(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_metrics(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_status(struct gb_http_conn *conn, struct gb_http_input *input);

/* status.html, from the build. */
extern const unsigned char gb_http_page[];
extern const size_t gb_http_page_len;

/* Whether the request is for /_cluster or below. On a standalone server those are keys. */
bool gb_http_cluster_is_route(const struct gb_http_conn *conn);
enum gb_http_outcome gb_http_cluster_route(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_cluster_write_metrics(FILE *out, struct gb_backend *backend);

#endif
