/* Serves /healthz, /readyz, /metrics and the /status page, which displays the metrics. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/stats.h>

#include "base/macros.h"
#include "server/conn/conn.h"
#include "server/http/admin/http_admin.h"
#include "server/loop/context.h"
#include "server/loop/history.h"

/* ---- health -------------------------------------------------------------------------------- */

enum gb_http_outcome gb_http_health(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    return gb_http_respond_text(conn, 200, "ok");
}

/* Returns the text for /readyz if the store's reads or writes are failing, or NULL if its drives
 * work. */
static const char *describe_outage(struct goblin *store)
{
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    if (stats.reads_failing != 0) {
        return stats.writes_failing != 0 ? "not ready: reads and writes are failing"
                                         : "not ready: reads are failing";
    }
    return stats.writes_failing != 0 ? "not ready: writes are failing" : NULL;
}

enum gb_http_outcome gb_http_readiness(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    bool ready = atomic_load(&conn->http->loop->context->ready) && !conn->http->loop->draining;
    struct gb_backend *backend = conn->http->loop->backend;
    if (ready && gb_backend_is_replicated(backend)) {
        struct gb_kv_status status;
        backend->ops->replicated->status(backend, &status);
        ready = status.ready;
    }
    const char *outage = describe_outage(conn->http->loop->store);
    if (outage != NULL) {
        return gb_http_respond_text(conn, 503, outage);
    }
    if (ready) {
        return gb_http_respond_text(conn, 200, "ready");
    }
    return gb_http_respond_text(conn, 503, "not ready");
}

/* ---- metrics, in Prometheus' text format, version 0.0.4 -------------------------------------- */

void gb_http_write_metric_header(FILE *out, const char *prefix, const char *name, const char *help,
                                 const char *type)
{
    (void)fprintf(out, "# HELP %s%s %s\n# TYPE %s%s %s\n", prefix, name, help, prefix, name, type);
}

/* Writes each field of struct goblin_stats as a metric. */
static void write_store_metrics(FILE *out, struct goblin *store)
{
    struct goblin_stats stats;
    size_t count = 0;
    const struct goblin_stats_field *fields = goblin_stats_fields(&count);
    goblin_stats(store, &stats);
    for (size_t i = 0; i < count; i++) {
        char name[128];
        uint64_t value = 0;
        memcpy(&value, (const char *)&stats + fields[i].offset, sizeof(value));
        (void)snprintf(name, sizeof(name), "%s%s", fields[i].name,
                       fields[i].counter ? "_total" : "");
        gb_http_write_metric_header(out, "goblin_", name, fields[i].help,
                                    fields[i].counter ? "counter" : "gauge");
        (void)fprintf(out, "goblin_%s %" PRIu64 "\n", name, value);
    }
}

static void write_gauges(FILE *out, const struct gb_context *context)
{
    struct gb_server_gauges gauges;
    context->read_gauges(context->server, &gauges);
#define GB_X(name, help)                                                                           \
    gb_http_write_metric_header(out, "goblin_server_", #name, help, "gauge");                      \
    (void)fprintf(out, "goblin_server_" #name " %" PRIu64 "\n", gauges.name);
    GB_SERVER_GAUGES(GB_X)
#undef GB_X
    gb_http_write_metric_header(out, "goblin_server_", "has_origin", "1 with --proxy or --origin",
                                "gauge");
    (void)fprintf(out, "goblin_server_has_origin %d\n", context->origin != NULL);
    gb_http_write_metric_header(out, "goblin_server_", "uptime_seconds",
                                "seconds since the server started", "gauge");
    (void)fprintf(out, "goblin_server_uptime_seconds %.3f\n",
                  (double)gb_context_uptime_ms(context) / 1000);
}

static void write_exposed(FILE *out, const struct gb_context *context)
{
    gb_http_write_metric_header(out, "goblin_server_", "exposed",
                                "1 for each listener that serves keys only because it is open",
                                "gauge");
    for (unsigned i = 0; i < context->listener_count; i++) {
        const struct gb_listener *listener = &context->listeners[i];
        if (listener->exposed_as != nullptr) {
            (void)fprintf(out, "goblin_server_exposed{listener=\"%s\",address=\"%s\"} 1\n",
                          listener->exposed_as, listener->address);
        }
    }
}

/* Writes the certificate's expiry time. One metric suffices, because all protocols use the same
 * --certificate files. */
static void write_certificate_expiry(FILE *out, const struct gb_certs *certs)
{
    gb_http_write_metric_header(out, "goblin_server_", "certificate_expiry_seconds",
                                "the Unix time when the first --certificate expires; 0: none",
                                "gauge");
    (void)fprintf(out, "goblin_server_certificate_expiry_seconds %" PRIu64 "\n",
                  gb_certs_expiry_s(certs));
}

static void write_counters(FILE *out, const struct gb_metrics_snapshot *snapshot)
{
    static const char *const ends[] = {
#define GB_X(name) #name,
        GB_CONN_ENDS(GB_X)
#undef GB_X
    };
    for (size_t i = 0; i < GB_METRICS_COUNTER_COUNT; i++) {
        char name[128];
        (void)snprintf(name, sizeof(name), "%s_total", gb_metrics_counter_names[i].name);
        gb_http_write_metric_header(out, "goblin_server_", name, gb_metrics_counter_names[i].help,
                                    "counter");
        (void)fprintf(out, "goblin_server_%s %" PRIu64 "\n", name, snapshot->counters[i]);
    }
    gb_http_write_metric_header(out, "goblin_server_", "closed_total",
                                "connections closed, by reason", "counter");
    for (size_t i = 0; i < GB_ARRAY_LEN(ends); i++) {
        (void)fprintf(out, "goblin_server_closed_total{why=\"%s\"} %" PRIu64 "\n", ends[i],
                      snapshot->ends[i]);
    }
}

/* Writes one histogram series with cumulative buckets. Only one bound per factor of two is written,
 * which is enough for a scraper. */
static void write_histogram(FILE *out, const char *labels, const struct gb_metrics_times *times)
{
    uint64_t cumulative = 0;
    for (unsigned i = 0; i < GB_METRICS_BUCKETS; i++) {
        uint64_t bound_ns = gb_metrics_bound_ns(i);
        cumulative += times->buckets[i];
        if (bound_ns != UINT64_MAX && i % GB_METRICS_STEPS == 0) {
            (void)fprintf(out, "goblin_request_seconds_bucket{%s,le=\"%.9g\"} %" PRIu64 "\n",
                          labels, (double)bound_ns / 1e9, cumulative);
        }
    }
    (void)fprintf(out,
                  "goblin_request_seconds_bucket{%s,le=\"+Inf\"} %" PRIu64
                  "\ngoblin_request_seconds_sum{%s} %.9f\ngoblin_request_seconds_count{%s} %" PRIu64
                  "\n",
                  labels, cumulative, labels, (double)times->sum_ns / 1e9, labels, cumulative);
}

static void write_latencies(FILE *out, const struct gb_metrics_snapshot *snapshot)
{
    gb_http_write_metric_header(out, "goblin_", "request_seconds", "request latency", "histogram");
    for (size_t op = 0; op < GB_METRICS_OP_COUNT; op++) {
        for (size_t tier = 0; tier < GB_METRICS_TIER_COUNT; tier++) {
            const struct gb_metrics_times *times = &snapshot->latency[op][tier];
            if (times->count > 0) {
                char labels[96];
                (void)snprintf(labels, sizeof(labels), "op=\"%s\",tier=\"%s\"",
                               gb_metrics_op_names[op].name, gb_metrics_tier_names[tier].name);
                write_histogram(out, labels, times);
            }
        }
    }
}

/* Formats all metrics into a new string. Returns 0, or nonzero if memory is short. The caller frees
 * *text in either case. */
static int write_metrics(const struct gb_http *http, char **text, size_t *len)
{
    const struct gb_loop *loop = http->loop;
    struct gb_metrics_snapshot *snapshot = calloc(1, sizeof(*snapshot));
    FILE *out = NULL;
    if (snapshot != NULL) {
        out = open_memstream(text, len);
    }
    if (out == NULL) {
        free(snapshot);
        return -1;
    }
    gb_context_sum_metrics(loop->context, snapshot);
    write_store_metrics(out, loop->store);
    write_gauges(out, loop->context);
    write_exposed(out, loop->context);
    write_certificate_expiry(out, gb_tls_certs(http->tls));
    write_counters(out, snapshot);
    write_latencies(out, snapshot);
    if (gb_backend_is_replicated(loop->backend)) {
        gb_http_cluster_write_metrics(out, loop);
    } else {
        gb_http_hit_ratio_write_metrics(out, loop, snapshot);
    }
    free(snapshot);
    return fclose(out);
}

/* Like write_metrics, for the samples of the last minutes. */
static int write_history(const struct gb_http *http, char **text, size_t *len)
{
    struct gb_history *history = http->loop->context->history;
    FILE *out = NULL;
    if (history != NULL) {
        out = open_memstream(text, len);
    }
    if (out == NULL) {
        return -1;
    }
    gb_history_print(history, out);
    return fclose(out);
}

enum gb_http_outcome gb_http_metrics(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    char *text = NULL;
    size_t len = 0;
    const struct gb_http_text query = conn->request.parts.query;
    int rc = 0;
    if (query.at != NULL && gb_http_text_equal(query, gb_http_text_of("history"))) {
        rc = write_history(conn->http, &text, &len);
    } else {
        rc = write_metrics(conn->http, &text, &len);
    }
    if (rc != 0) {
        free(text);
        return gb_http_respond_text(conn, 503, "no memory");
    }
    enum gb_http_outcome outcome = gb_http_respond_copy(
        conn, 200, "text/plain; version=0.0.4; charset=utf-8", (struct gb_http_text){text, len});
    free(text);
    return outcome;
}

/* ---- the status page ------------------------------------------------------------------------ */

/* Serves the static page. It contains no data: its script fetches /metrics, which may require a
 * token. */
enum gb_http_outcome gb_http_status(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    struct gb_http_response *response = gb_http_response_borrowed(
        conn, (struct gb_http_text){(const char *)gb_http_page, gb_http_page_len});
    gb_http_add_field(response, "Content-Type", "text/html; charset=utf-8");
    gb_http_add_field(response, "Cache-Control", "no-cache");
    gb_http_add_field(response, "Content-Security-Policy",
                      "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; "
                      "connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; "
                      "form-action 'none'");
    gb_http_add_field(response, "X-Content-Type-Options", "nosniff");
    return gb_http_respond(conn, 200, response);
}
