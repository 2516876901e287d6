/*
 * stats: what memcached's tools and dashboards read, under memcached's names.
 *
 * Goblin has one class of objects; it is class 1. bytes and limit_maxbytes are those of the disk,
 * on which everything lies; `mem_requested` of the class is what of it is in RAM. The disk is
 * also reported as extstore, with a segment as a page. What has no true value here is left out.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <goblin/stats.h>

#include "base/bits.h"
#include "server/memcache/mc_command.h"

enum { STAT_NAME_MAX = 100, STAT_TEXT_MAX = 200 };

/* ---- lines --------------------------------------------------------------------------------- */

static void put(struct gb_mc_session *session, const char *name, const char *text)
{
    char line[GB_MC_BINARY_HEADER + STAT_NAME_MAX + STAT_TEXT_MAX];
    const struct gb_mc_text key = {name, strnlen(name, STAT_NAME_MAX)};
    const struct gb_mc_text value = {text, strnlen(text, STAT_TEXT_MAX)};
    const struct gb_mc_request *request = &session->event.request;
    const struct gb_mc_response response = {.key = key, .value_len = value.len};
    const char *end = request->binary
                          ? gb_mc_write_text(gb_mc_binary_write(line, request, &response), value)
                          : gb_mc_write_stat(line, key, value);
    gb_conn_append(session->conn, line, (size_t)(end - line));
}

static void put_end(struct gb_mc_session *session)
{
    gb_mc_reply_status(session, GB_MC_STATUS_OK, "END");
}

static void say_no_memory(struct gb_mc_session *session)
{
    gb_mc_reply_status(session, GB_MC_STATUS_NO_MEMORY, "SERVER_ERROR out of memory writing stats");
}

static void put_number(struct gb_mc_session *session, const char *name, uint64_t number)
{
    char text[24];
    (void)snprintf(text, sizeof(text), "%" PRIu64, number);
    put(session, name, text);
}

static void put_time(struct gb_mc_session *session, const char *name, struct timeval time)
{
    char text[48];
    (void)snprintf(text, sizeof(text), "%lld.%06lld", (long long)time.tv_sec,
                   (long long)time.tv_usec);
    put(session, name, text);
}

struct row {
    const char *name;
    uint64_t number;
};

static void put_rows(struct gb_mc_session *session, const struct row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        put_number(session, rows[i].name, rows[i].number);
    }
}

#define PUT_ROWS(session, rows) put_rows(session, rows, sizeof(rows) / sizeof((rows)[0]))

/* ---- what is told -------------------------------------------------------------------------- */

struct figures {
    struct goblin_stats store;
    struct gb_server_gauges gauges;
    struct gb_metrics_snapshot metrics;
    uint64_t counts[GB_MC_TOTAL_COUNT]; /* since the last reset */
};

static void sum_counts(struct gb_memcache *memcache, uint64_t sums[GB_MC_COUNTER_COUNT])
{
    for (const struct gb_mc_loop *loop = memcache->loops; loop != NULL; loop = loop->next) {
        for (size_t i = 0; i < GB_MC_COUNTER_COUNT; i++) {
            sums[i] += atomic_load_explicit(&loop->counts.counters[i], memory_order_relaxed);
        }
    }
}

static void add_totals(struct figures *figures)
{
    const struct goblin_stats *store = &figures->store;
    const uint64_t *server = figures->metrics.counters;
    uint64_t *counts = figures->counts;
    counts[GB_MC_TOTAL_total_connections] = server[GB_METRICS_accepted];
    counts[GB_MC_TOTAL_rejected_connections] = server[GB_METRICS_rejected];
    counts[GB_MC_TOTAL_bytes_read] = server[GB_METRICS_bytes_in];
    counts[GB_MC_TOTAL_bytes_written] = server[GB_METRICS_bytes_out];
    counts[GB_MC_TOTAL_listen_disabled_num] = server[GB_METRICS_accept_stops];
    counts[GB_MC_TOTAL_conn_yields] = server[GB_METRICS_turns_ended];
    counts[GB_MC_TOTAL_idle_kicks] = figures->metrics.ends[GB_CONN_END_idle];
    counts[GB_MC_TOTAL_get_expired] = store->misses_expired;
    counts[GB_MC_TOTAL_get_flushed] = store->misses_cleared;
    counts[GB_MC_TOTAL_total_items] =
        store->puts - gb_min(store->puts, counts[GB_MC_COUNT_rewrites]);
    counts[GB_MC_TOTAL_evictions] = store->left_disk + store->left_ram + store->left_admission;
    counts[GB_MC_TOTAL_reclaimed] = store->left_expired;
    counts[GB_MC_TOTAL_badcrc_from_extstore] = store->checksum_errors;
    counts[GB_MC_TOTAL_recache_from_extstore] = store->promotions;
}

/* With `reset`, the counts start again from zero. */
static void gather(struct gb_mc_session *session, struct figures *figures, bool reset)
{
    struct gb_memcache *memcache = session->home->memcache;
    const struct gb_context *context = session->home->loop->context;
    memset(figures, 0, sizeof(*figures));
    gb_backend_stats(session->home->loop, &figures->store);
    context->read_gauges(context->server, &figures->gauges);
    gb_context_sum_metrics(context, &figures->metrics);
    (void)pthread_mutex_lock(&memcache->lock);
    sum_counts(memcache, figures->counts);
    add_totals(figures);
    if (reset) {
        memcpy(memcache->baseline, figures->counts, sizeof(memcache->baseline));
    }
    for (size_t i = 0; i < GB_MC_TOTAL_COUNT; i++) { /* a reset elsewhere may have been later */
        figures->counts[i] -= gb_min(figures->counts[i], memcache->baseline[i]);
    }
    (void)pthread_mutex_unlock(&memcache->lock);
}

/* ---- general ------------------------------------------------------------------------------- */

static void put_process(struct gb_mc_session *session)
{
    const struct gb_loop *loop = session->home->loop;
    struct rusage usage = {0};
    (void)getrusage(RUSAGE_SELF, &usage);
    put_number(session, "pid", (uint64_t)getpid());
    put_number(session, "uptime", (uint64_t)gb_context_uptime_ms(loop->context) / 1000);
    put_number(session, "time", (uint64_t)loop->wall_ms / 1000);
    put(session, "version", GB_MC_VERSION_TEXT);
    put_number(session, "pointer_size", 8 * sizeof(void *));
    put_time(session, "rusage_user", usage.ru_utime);
    put_time(session, "rusage_system", usage.ru_stime);
}

static void put_network(struct gb_mc_session *session, const struct figures *figures)
{
    const struct row rows[] = {
        {"max_connections", figures->gauges.connections_limit},
        {"curr_connections", figures->gauges.connections},
        {"connection_structures", figures->gauges.connections},
        {"accepting_conns", figures->gauges.accepting},
        {"threads", figures->gauges.loops},
    };
    PUT_ROWS(session, rows);
}

static void put_objects(struct gb_mc_session *session, const struct figures *figures)
{
    const struct goblin_stats *store = &figures->store;
    const struct row rows[] = {
        {"limit_maxbytes", store->disk_bytes},
        {"hash_bytes", store->memory_index_bytes},
        {"hash_is_expanding", 0},
        {"bytes", store->live_bytes},
        {"curr_items", store->objects},
        {"ram_limit_bytes", store->memory_budget_bytes},
        {"ram_used_bytes", store->memory_used_bytes},
        {"ram_object_bytes", store->resident_bytes},
        {"get_bytes", store->get_bytes},
        {"get_ram_bytes", store->get_resident_bytes},
        {"get_hits_ram", store->hits_resident},
        {"read_errors", store->read_errors + store->checksum_errors},
        {"write_errors", store->write_errors},
        {"disk_used_bytes", store->disk_used_bytes},
        {"disk_read_bytes", store->device_read_bytes},
        {"disk_written_bytes", store->device_write_bytes},
    };
    PUT_ROWS(session, rows);
}

static void put_extstore(struct gb_mc_session *session, const struct figures *figures)
{
    const struct goblin_stats *store = &figures->store;
    const struct row rows[] = {
        {"miss_from_extstore", figures->counts[GB_MC_COUNT_get_failed]},
        {"extstore_page_reclaims", store->segments_reclaimed},
        {"extstore_pages_free", store->segments_free},
        {"extstore_pages_used", store->segments - store->segments_free},
        {"extstore_objects_evicted", store->left_disk},
        {"extstore_objects_read", store->hits - gb_min(store->hits, store->hits_resident)},
        {"extstore_objects_written",
         store->puts + store->admission_written - gb_min(store->puts, store->admission_refused)},
        {"extstore_objects_used", store->objects - gb_min(store->objects, store->ram_only_objects)},
        {"extstore_bytes_written", store->device_write_bytes},
        {"extstore_bytes_read", store->device_read_bytes},
        {"extstore_bytes_used", store->live_bytes},
        {"extstore_bytes_fragmented",
         store->disk_used_bytes - gb_min(store->disk_used_bytes, store->live_bytes)},
        {"extstore_limit_maxbytes", store->disk_bytes},
    };
    PUT_ROWS(session, rows);
}

static void put_general(struct gb_mc_session *session, const struct figures *figures)
{
    static const char *const names[GB_MC_TOTAL_COUNT] = {
#define GB_X(name) [GB_MC_COUNT_##name] = #name,
        GB_MC_COUNTERS(GB_X)
#undef GB_X
#define GB_X(name) [GB_MC_TOTAL_##name] = #name,
            GB_MC_TOTALS(GB_X)
#undef GB_X
    };
    put_process(session);
    put_network(session, figures);
    for (size_t i = 0; i < GB_MC_TOTAL_COUNT; i++) {
        if (names[i] != NULL) {
            put_number(session, names[i], figures->counts[i]);
        }
    }
    put_objects(session, figures);
    put_extstore(session, figures);
}

/* ---- the class of all objects -------------------------------------------------------------- */

static void put_items(struct gb_mc_session *session, const struct figures *figures)
{
    const struct goblin_stats *store = &figures->store;
    const struct row rows[] = {
        {"items:1:number", store->objects},
        {"items:1:age", 0},
        {"items:1:mem_requested", store->resident_bytes},
        {"items:1:evicted", figures->counts[GB_MC_TOTAL_evictions]},
        {"items:1:evicted_nonzero", 0},
        {"items:1:evicted_time", 0},
        {"items:1:outofmemory", figures->counts[GB_MC_COUNT_store_no_memory]},
        {"items:1:tailrepairs", 0},
        {"items:1:reclaimed", figures->counts[GB_MC_TOTAL_reclaimed]},
        {"items:1:expired_unfetched", 0},
        {"items:1:evicted_unfetched", 0},
    };
    if (store->objects > 0) {
        PUT_ROWS(session, rows);
    }
}

/* A chunk is a byte, a page a segment of the disk. */
static void put_slabs(struct gb_mc_session *session, const struct figures *figures)
{
    const struct goblin_stats *store = &figures->store;
    const uint64_t *counts = figures->counts;
    uint64_t pages = store->segments - store->segments_free;
    uint64_t page_bytes = store->segments > 0 ? store->disk_bytes / store->segments : 0;
    const struct row rows[] = {
        {"1:chunk_size", 1},
        {"1:chunks_per_page", page_bytes},
        {"1:total_pages", pages},
        {"1:total_chunks", pages * page_bytes},
        {"1:used_chunks", store->live_bytes},
        {"1:free_chunks", pages * page_bytes - gb_min(store->live_bytes, pages * page_bytes)},
        {"1:free_chunks_end", 0},
        {"1:get_hits", counts[GB_MC_COUNT_get_hits]},
        {"1:cmd_set", counts[GB_MC_COUNT_cmd_set]},
        {"1:delete_hits", counts[GB_MC_COUNT_delete_hits]},
        {"1:incr_hits", counts[GB_MC_COUNT_incr_hits]},
        {"1:decr_hits", counts[GB_MC_COUNT_decr_hits]},
        {"1:cas_hits", counts[GB_MC_COUNT_cas_hits]},
        {"1:cas_badval", counts[GB_MC_COUNT_cas_badval]},
        {"1:touch_hits", counts[GB_MC_COUNT_touch_hits]},
        {"active_slabs", 1},
        {"total_malloced", store->memory_used_bytes},
    };
    PUT_ROWS(session, rows);
}

static void put_tls(struct gb_mc_session *session, const struct gb_tls_options *tls)
{
    put(session, "ssl_chain_cert", tls->certificates[0].chain);
    put(session, "ssl_key", tls->certificates[0].key);
    put_number(session, "ssl_verify_mode", (uint64_t)tls->clients); /* 0, 1, 2: as memcached's */
    put(session, "ssl_ca_cert", tls->ca_file != NULL ? tls->ca_file : "NULL");
    put(session, "ssl_min_version", tls->newest_only ? "tlsv1.3" : "tlsv1.2");
}

static void put_settings(struct gb_mc_session *session, const struct figures *figures)
{
    static const char *const bindings[] = {[GB_MEMCACHE_AUTO] = "auto-negotiate",
                                           [GB_MEMCACHE_ASCII] = "ascii",
                                           [GB_MEMCACHE_BINARY] = "binary"};
    const struct gb_memcache_options *options = &session->home->memcache->options;
    const struct gb_context *context = session->home->loop->context;
    const struct gb_listener *listener = gb_conn_listener(session->conn);
    const struct gb_limits_options *limits = &session->home->loop->limits->set;
    const char *colon = strrchr(listener->address, ':');
    put_number(session, "maxbytes", figures->store.disk_bytes);
    put_number(session, "maxconns", figures->gauges.connections_limit);
    put(session, "tcpport", listener->is_unix || colon == NULL ? "0" : colon + 1);
    put_number(session, "udpport", 0);
    put(session, "inter", listener->is_unix ? "NULL" : listener->address);
    put_number(session, "verbosity", 0);
    put(session, "evictions", context->mode == GOBLIN_MODE_CACHE ? "on" : "off");
    put(session, "domain_socket", listener->is_unix ? listener->address : "NULL");
    put_number(session, "num_threads", figures->gauges.loops);
    put_number(session, "tcp_backlog", (uint64_t)context->backlog);
    put(session, "cas_enabled", "yes");
    put(session, "auth_enabled_ascii", options->auth_file != NULL ? options->auth_file : "no");
    put(session, "flush_enabled", options->no_flush ? "no" : "yes");
    put(session, "dump_enabled", options->no_dump ? "no" : "yes");
    put(session, "watch_enabled", options->no_watch ? "no" : "yes");
    put(session, "shutdown_command", options->shutdown ? "yes" : "no");
    put_number(session, "item_size_max", options->value_max_bytes);
    put(session, "binding_protocol", bindings[options->binding]);
    put(session, "auth_enabled_sasl",
        options->auth_file != NULL && options->binding != GB_MEMCACHE_ASCII ? "yes" : "no");
    put_number(session, "reqs_per_event", limits->turn_commands);
    put(session, "ssl_enabled", listener->tls ? "yes" : "no");
    if (listener->tls) {
        put_tls(session, &options->tls);
    }
}

/* ---- connections --------------------------------------------------------------------------- */

/* Goes from loop to loop, each adding its own, and back. */
struct walk {
    struct gb_post post;
    struct gb_mc_session *session;
    unsigned next;
    size_t len;
    size_t capacity;
    char *text;
};

static void add_conn(struct walk *walk, const struct gb_conn *conn)
{
    const struct gb_listener *listener = gb_conn_listener(conn);
    char lines[1024];
    int fd = gb_conn_fd(conn);
    int len =
        snprintf(lines, sizeof(lines),
                 "STAT %d:addr %s\r\nSTAT %d:listen_addr %s\r\n"
                 "STAT %d:secs_since_last_cmd %" PRId64 "\r\n",
                 fd, gb_conn_peer(conn), fd, listener->address, fd, gb_conn_idle_ms(conn) / 1000);
    size_t need = walk->len + (size_t)len;
    if (need > walk->capacity) {
        char *text = realloc(walk->text, 2 * need);
        if (text == NULL) {
            return; /* the list is shorter than it should be; its end is there all the same */
        }
        walk->text = text;
        walk->capacity = 2 * need;
    }
    memcpy(walk->text + walk->len, lines, (size_t)len);
    walk->len = need;
}

static void walk_home(struct gb_post *post)
{
    struct walk *walk = (struct walk *)post; /* its first member */
    struct gb_conn *conn = walk->session->conn;
    if (!gb_conn_is_closed(conn)) {
        gb_conn_append(conn, walk->text, walk->len);
        gb_conn_append(conn, "END\r\n", 5);
    }
    gb_conn_resume(conn);
    free(walk->text);
    free(walk);
}

static void walk_on(struct gb_post *post)
{
    struct walk *walk = (struct walk *)post;
    struct gb_loop *home = walk->session->home->loop;
    const struct gb_loop *here = home->context->loops[walk->next];
    for (struct gb_conn *conn = gb_conn_next(here, NULL); conn != NULL;
         conn = gb_conn_next(here, conn)) {
        if (strcmp(gb_conn_listener(conn)->protocol->name, "http") != 0) {
            add_conn(walk, conn);
        }
    }
    walk->next++;
    if (walk->next < home->context->loop_count) {
        gb_loop_post(home->context->loops[walk->next], &walk->post);
    } else {
        walk->post.run = walk_home;
        gb_loop_post(home, &walk->post);
    }
}

static void list_conns(struct gb_mc_session *session)
{
    struct walk *walk = calloc(1, sizeof(*walk));
    if (walk == NULL) {
        say_no_memory(session);
        return;
    }
    walk->session = session;
    walk->post.run = walk_on;
    gb_conn_pause(session->conn);
    gb_loop_post(session->home->loop->context->loops[0], &walk->post);
}

/* -------------------------------------------------------------------------------------------- */

static void answer_figures(struct gb_mc_session *session, enum gb_mc_stats what)
{
    struct figures *figures = malloc(sizeof(*figures));
    if (figures == NULL) {
        say_no_memory(session);
        return;
    }
    gather(session, figures, what == GB_MC_STATS_RESET);
    switch (what) {
    case GB_MC_STATS_RESET:
        break;
    case GB_MC_STATS_ITEMS:
        put_items(session, figures);
        break;
    case GB_MC_STATS_SLABS:
        put_slabs(session, figures);
        break;
    case GB_MC_STATS_SETTINGS:
        put_settings(session, figures);
        break;
    default:
        put_general(session, figures);
        break;
    }
    free(figures);
    gb_mc_reply_status(session, GB_MC_STATUS_OK, what == GB_MC_STATS_RESET ? "RESET" : "END");
}

void gb_mc_stats_answer(struct gb_mc_session *session)
{
    struct gb_mc_stats_request request;
    gb_mc_admin_stats(&session->event.request, &request);
    switch (request.what) {
    case GB_MC_STATS_REFUSED:
        gb_mc_reply_status(session, GB_MC_STATUS_NOT_FOUND, request.answer.data);
        break;
    case GB_MC_STATS_EMPTY:
        gb_mc_reply_status(session, GB_MC_STATUS_OK, request.answer.data);
        break;
    case GB_MC_STATS_CONNS:
        list_conns(session);
        break;
    case GB_MC_STATS_CACHEDUMP:
        if (session->home->memcache->options.no_dump) {
            gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR stats cachedump not allowed"));
        } else {
            gb_mc_dump_begin(session, GB_MC_DUMP_CACHE, request.limit);
        }
        break;
    case GB_MC_STATS_SIZES: /* such counts are not kept, nor can they be switched on */
    case GB_MC_STATS_SIZES_ENABLE:
    case GB_MC_STATS_SIZES_DISABLE:
        put(session, "sizes_status", "disabled");
        put_end(session);
        break;
    default:
        answer_figures(session, request.what);
        break;
    }
}
