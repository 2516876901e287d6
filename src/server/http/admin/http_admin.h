/*
 * The routes for operators: health, metrics and the status page (http_status.c, http_hit_ratio.c),
 * and the status and administration of a cluster (http_cluster.c).
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_ADMIN_H
#define GB_SERVER_HTTP_ADMIN_H

#include <stdio.h>

#include "server/http/message/http_respond.h"

/* The steps for /healthz, /readyz, /metrics and /status, in that order. */
enum gb_http_outcome gb_http_health(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_readiness(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_metrics(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_status(struct gb_http_conn *conn, struct gb_http_input *input);

/* Writes the HELP and TYPE lines of a metric. */
void gb_http_write_metric_header(FILE *out, const char *prefix, const char *name, const char *help,
                                 const char *type);
/* Writes the metrics that explain the hit ratio. They do not hold for a cluster node, whose store
 * cannot distinguish an expiry from a delete. */
void gb_http_hit_ratio_write_metrics(FILE *out, const struct gb_loop *loop,
                                     const struct gb_metrics_snapshot *snapshot);

/* The contents of status.html, embedded by the build. */
extern const unsigned char gb_http_page[];
extern const size_t gb_http_page_len;

/* Returns whether the request is for /_cluster or a path below it on a cluster node. On a
 * standalone server those paths are ordinary keys. */
bool gb_http_cluster_is_route(const struct gb_http_conn *conn);
/* The step for those paths. */
enum gb_http_outcome gb_http_cluster_route(struct gb_http_conn *conn, struct gb_http_input *input);
/* Writes the metrics of a replicated backend in Prometheus' text format. */
void gb_http_cluster_write_metrics(FILE *out, const struct gb_loop *loop);

#endif
