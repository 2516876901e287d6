/*
 * Computes rates and latency quantiles from Prometheus metrics text, and formats them for `goblin
 * top`.
 */
#include "cli/commands/topview.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/units.h"
#include "cli/util/text.h"

#define BAR_CELLS    24
#define SERIES_BYTES 160u

#define GETS_FROM(tier) "goblin_request_seconds_count{op=\"get\",tier=\"" tier "\"}"

struct top_view {
    FILE *out;
    const char *now;
    const char *before; /* the older sample; NULL: counters are measured from zero */
    double seconds;
};

/* Like gb_topview_value, but returns NAN for an absent series. */
static double find_value(const char *text, const char *series)
{
    const size_t len = strlen(series);
    for (const char *line = text; line != NULL && *line != '\0';) {
        if (strncmp(line, series, len) == 0 && line[len] == ' ') {
            return strtod(line + len + 1, NULL);
        }
        line = strchr(line, '\n');
        line = line == NULL ? NULL : line + 1;
    }
    return NAN;
}

double gb_topview_value(const char *text, const char *series)
{
    double value = find_value(text, series);
    return isnan(value) ? 0 : value;
}

/* Returns the increase of a counter since the older sample. */
static double increase(const struct top_view *view, const char *series)
{
    double before = view->before == NULL ? 0 : gb_topview_value(view->before, series);
    double now = gb_topview_value(view->now, series);
    return now > before ? now - before : 0; /* a restarted server counts from zero */
}

static double rate(const struct top_view *view, const char *series)
{
    return view->seconds > 0 ? increase(view, series) / view->seconds : 0;
}

/* ---- formatting numbers --------------------------------------------------------------------- */

static const char *format_size(char text[GB_UNITS_TEXT], double bytes)
{
    return gb_units_format_size(text, GB_UNITS_TEXT, (uint64_t)bytes);
}

static const char *format_time(char text[GB_UNITS_TEXT], double seconds)
{
    return gb_units_format_duration(text, GB_UNITS_TEXT, (uint64_t)(seconds * 1e9));
}

static const char *format_count(char text[GB_UNITS_TEXT], double count)
{
    return gb_units_format_count(text, GB_UNITS_TEXT, (uint64_t)(count + 0.5));
}

static double fraction_used(double used, double capacity)
{
    if (capacity <= 0) {
        return 0;
    }
    return used >= capacity ? 1 : used / capacity;
}

/* Prints a usage bar: "memory  [######      ] 3 MiB of 12 MiB". */
static void print_bar(const struct top_view *view, const char *name, double used, double capacity)
{
    char cells[BAR_CELLS + 1];
    char texts[2][GB_UNITS_TEXT];
    double share = fraction_used(used, capacity);
    int full = (int)(share * BAR_CELLS + 0.5);
    memset(cells, ' ', BAR_CELLS);
    memset(cells, '#', (size_t)full);
    cells[BAR_CELLS] = '\0';
    (void)fprintf(view->out, "%-8s [%s] %s of %s\n", name, cells, format_size(texts[0], used),
                  format_size(texts[1], capacity));
}

/* ---- sections of the view ------------------------------------------------------------------- */

static void print_title(const struct top_view *view, const char *address)
{
    char texts[3][GB_UNITS_TEXT];
    const char *now = view->now;
    (void)fprintf(view->out, "goblin at %s, up %s%s; %s objects, %s connections\n\n", address,
                  format_time(texts[0], gb_topview_value(now, "goblin_server_uptime_seconds")),
                  gb_topview_value(now, "goblin_server_draining") > 0 ? ", draining" : "",
                  format_count(texts[1], gb_topview_value(now, "goblin_objects")),
                  format_count(texts[2], gb_topview_value(now, "goblin_server_connections")));
}

static void print_usage(const struct top_view *view)
{
    static const char *const components[] = {"arena", "index", "ordered", "write", "read", "other"};
    const char *now = view->now;
    print_bar(view, "disk", gb_topview_value(now, "goblin_disk_used_bytes"),
              gb_topview_value(now, "goblin_disk_bytes"));
    print_bar(view, "memory", gb_topview_value(now, "goblin_memory_used_bytes"),
              gb_topview_value(now, "goblin_memory_budget_bytes"));
    print_bar(view, "network", gb_topview_value(now, "goblin_server_network_bytes"),
              gb_topview_value(now, "goblin_server_network_budget_bytes"));
    (void)fputs("memory by component:", view->out);
    for (size_t i = 0; i < GB_ARRAY_LEN(components); i++) {
        char series[SERIES_BYTES];
        char text[GB_UNITS_TEXT];
        (void)snprintf(series, sizeof(series), "goblin_memory_%s_bytes", components[i]);
        (void)fprintf(view->out, "%s %s %s", i == 0 ? "" : ",", components[i],
                      format_size(text, gb_topview_value(now, series)));
    }
    (void)fputs("\n\n", view->out);
}

static void print_rates(const struct top_view *view)
{
    char texts[4][GB_UNITS_TEXT];
    /* These count the clients' requests, each of which may read the store several times. */
    double resident = increase(view, GETS_FROM("ram"));
    double hits = resident + increase(view, GETS_FROM("disk"));
    double gets = hits + increase(view, GETS_FROM("miss"));
    (void)fprintf(view->out, "per second: %s gets, %s puts, %s deletes, %s requests\n",
                  format_count(texts[0], view->seconds > 0 ? gets / view->seconds : 0),
                  format_count(texts[1], rate(view, "goblin_puts_total")),
                  format_count(texts[2], rate(view, "goblin_deletes_total")),
                  format_count(texts[3], rate(view, "goblin_server_requests_total")));
    (void)fprintf(view->out, "            %s in, %s out, %s read from disk, %s written\n",
                  format_size(texts[0], rate(view, "goblin_server_bytes_in_total")),
                  format_size(texts[1], rate(view, "goblin_server_bytes_out_total")),
                  format_size(texts[2], rate(view, "goblin_device_read_bytes_total")),
                  format_size(texts[3], rate(view, "goblin_device_write_bytes_total")));
    if (gets > 0) {
        (void)fprintf(view->out, "hits:       %.1f %% of gets, %.1f %% from RAM alone\n",
                      100 * hits / gets, 100 * resident / gets);
    } else {
        (void)fputs("hits:       no gets\n", view->out);
    }
}

static void print_causes(const struct top_view *view)
{
    static const struct {
        const char *label;
        const char *text;
    } causes[] = {
        {"unknown", "not seen lately"},
        {"disk", "evicted for disk"},
        {"memory", "evicted for memory"},
        {"admission", "not admitted"},
        {"expired", "expired"},
        {"deleted", "deleted"},
        {"lost", "lost"},
    };
    double misses[GB_ARRAY_LEN(causes)];
    double total = 0;
    for (size_t i = 0; i < GB_ARRAY_LEN(causes); i++) {
        char series[SERIES_BYTES];
        (void)snprintf(series, sizeof(series), "goblin_cache_misses_total{cause=\"%s\"}",
                       causes[i].label);
        misses[i] = increase(view, series);
        total += misses[i];
    }
    const char *separator = "misses:     ";
    for (size_t i = 0; i < GB_ARRAY_LEN(causes); i++) {
        if (misses[i] > total / 200) { /* less would print as 0 % */
            (void)fprintf(view->out, "%s%.0f %% %s", separator, 100 * misses[i] / total,
                          causes[i].text);
            separator = ", ";
        }
    }
    (void)fputs(total > 0 ? "\n" : "", view->out);
}

static void print_curve(const struct top_view *view)
{
    static const double factors[] = {0.5, 1, 2, 4};
    double bytes = gb_topview_value(view->now, "goblin_cache_limit_bytes");
    for (size_t i = 0; i < GB_ARRAY_LEN(factors); i++) {
        char series[SERIES_BYTES];
        char size[GB_UNITS_TEXT];
        (void)snprintf(series, sizeof(series), "goblin_cache_expected_hit_ratio{factor=\"%g\"}",
                       factors[i]);
        double ratio = find_value(view->now, series);
        if (isnan(ratio)) {
            return;
        }
        (void)fprintf(view->out, "%s%.0f %% at %s", i == 0 ? "hit curve:  " : ", ", 100 * ratio,
                      format_size(size, factors[i] * bytes));
    }
    (void)fputc('\n', view->out);
}

/* Prints the server's advice, one sentence on each line. */
static void print_advice(const struct top_view *view)
{
    static const char label[] = ",advice=\"";
    const char *text = strstr(view->now, label);
    const char *title = "limit:";
    for (text = text != NULL ? text + strlen(label) : ""; *text != '"' && *text != '\0';
         title = "") {
        size_t len = strcspn(text, "\"");
        const char *stop = memmem(text, len, ". ", 2);
        len = stop != NULL ? (size_t)(stop - text) + 1 : len;
        (void)fprintf(view->out, "%-12s", title);
        gb_text_print_bytes(view->out, (struct goblin_slice){text, len});
        (void)fputc('\n', view->out);
        text += len;
        if (stop != NULL) {
            text++; /* the space between two sentences */
        }
    }
}

/* Prints why gets miss and what would help. A figure that the server does not have gets no line. */
static void print_misses(const struct top_view *view)
{
    char text[GB_UNITS_TEXT];
    double age_s = find_value(view->now, "goblin_cache_eviction_age_seconds");
    print_causes(view);
    if (!isnan(age_s)) {
        (void)fprintf(view->out, "evicted:    %s after the last use\n", format_time(text, age_s));
    }
    print_curve(view);
    print_advice(view);
}

void gb_topview_write_misses(FILE *out, const char *now)
{
    print_misses(&(struct top_view){.out = out, .now = now});
}

/* Estimates a latency quantile of the `total` requests with `labels` since the older sample. The
 * histogram's buckets are cumulative, so this returns the upper bound of the first bucket that
 * holds the fraction `share` of those requests. */
static double quantile(const struct top_view *view, const char *labels, double share, double total)
{
    char start[SERIES_BYTES];
    int len = snprintf(start, sizeof(start), "goblin_request_seconds_bucket{%s,le=\"", labels);
    double bound = 0;
    for (const char *line = view->now; (line = strstr(line, start)) != NULL; line += len) {
        char series[SERIES_BYTES];
        const char *end = strchr(line, ' ');
        if (end == NULL || end - line >= (ptrdiff_t)sizeof(series)) {
            break;
        }
        memcpy(series, line, (size_t)(end - line));
        series[end - line] = '\0';
        /* The last bucket is "+Inf"; for it, keep the largest finite bound. */
        double this_bound = strtod(line + len, NULL);
        bound = isinf(this_bound) ? bound : this_bound;
        if (increase(view, series) >= share * total) {
            break;
        }
    }
    return bound;
}

/* If `line` is the count of a latency histogram, copies its labels, such as op="get",tier="ram",
 * and returns true. */
static bool find_labels(const char *line, char labels[SERIES_BYTES])
{
    static const char start[] = "goblin_request_seconds_count{";
    const char *end = strchr(line, '}');
    if (strncmp(line, start, sizeof(start) - 1) != 0 || end == NULL) {
        return false;
    }
    line += sizeof(start) - 1;
    (void)snprintf(labels, SERIES_BYTES, "%.*s", (int)(end - line), line);
    return end - line < (ptrdiff_t)SERIES_BYTES;
}

/* Prints the rate, mean, median and 99th percentile of one latency histogram, unless it has no new
 * requests. */
static void print_latency(const struct top_view *view, const char *labels)
{
    char op[24] = "";
    char tier[24] = "";
    char series[2 * SERIES_BYTES];
    char texts[4][GB_UNITS_TEXT];
    (void)sscanf(labels, "op=\"%23[a-z]\",tier=\"%23[a-z]\"", op, tier);
    (void)snprintf(series, sizeof(series), "goblin_request_seconds_count{%s}", labels);
    double total = increase(view, series);
    (void)snprintf(series, sizeof(series), "goblin_request_seconds_sum{%s}", labels);
    double sum = increase(view, series);
    if (total > 0) {
        (void)fprintf(view->out, "%-8s %-6s %12s %10s %10s %10s\n", op, tier,
                      format_count(texts[0], view->seconds > 0 ? total / view->seconds : 0),
                      format_time(texts[1], sum / total),
                      format_time(texts[2], quantile(view, labels, 0.5, total)),
                      format_time(texts[3], quantile(view, labels, 0.99, total)));
    }
}

void gb_topview_write(FILE *out, const char *address, const char *now, const char *before,
                      double seconds)
{
    const struct top_view view = {
        .out = out,
        .now = now,
        .before = before,
        .seconds = before != NULL ? seconds : gb_topview_value(now, "goblin_server_uptime_seconds"),
    };
    print_title(&view, address);
    print_usage(&view);
    print_rates(&view);
    print_misses(&view);
    (void)fprintf(out, "\n%-8s %-6s %12s %10s %10s %10s\n", "what", "from", "per second", "mean",
                  "half", "99 %");
    for (const char *line = now; line != NULL && *line != '\0';) {
        char labels[SERIES_BYTES];
        if (find_labels(line, labels)) {
            print_latency(&view, labels);
        }
        line = strchr(line, '\n');
        line = line == NULL ? NULL : line + 1;
    }
}
