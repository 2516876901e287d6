/*
 * The `stats` command: reports Goblin's statistics under memcached's names, for existing tools and
 * dashboards.
 *
 * All objects appear in slab class 1. `bytes` and `limit_maxbytes` refer to the disk, which holds
 * every object; the class's `mem_requested` is the resident bytes. The disk is also reported as
 * extstore, with segments as its pages. Statistics that have no true value in Goblin are omitted.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <goblin/hit_ratio.h>
#include <goblin/stats.h>

#include "base/bits.h"
#include "server/memcache/mc_command.h"

enum { STAT_NAME_MAX = 100, STAT_TEXT_MAX = 200 };

/* ---- output --------------------------------------------------------------------------------- */

/* Appends one statistic: a STAT line, or a binary packet with the name as its key. */
static void add_stat(struct gb_mc_session *session, const char *name, const char *text)
{
    char line[GB_MC_BINARY_HEADER + STAT_NAME_MAX + STAT_TEXT_MAX];
    const struct gb_mc_text key = {name, strnlen(name, STAT_NAME_MAX)};
    const struct gb_mc_text value = {text, strnlen(text, STAT_TEXT_MAX)};
    const struct gb_mc_request *request = &session->event.request;
    const struct gb_mc_response response = {.key = key, .value_len = value.len};
    const char *end;
    if (request->binary) {
        end = gb_mc_write_text(gb_mc_binary_write(line, request, &response), value);
    } else {
        end = gb_mc_write_stat(line, key, value);
    }
    gb_conn_append(session->conn, line, (size_t)(end - line));
}

static void add_end(struct gb_mc_session *session)
{
    gb_mc_reply_status(session, GB_MC_STATUS_OK, "END");
}

static void reply_no_memory(struct gb_mc_session *session)
{
    gb_mc_reply_status(session, GB_MC_STATUS_NO_MEMORY, "SERVER_ERROR out of memory writing stats");
}

static void add_number(struct gb_mc_session *session, const char *name, uint64_t number)
{
    char text[24];
    (void)snprintf(text, sizeof(text), "%" PRIu64, number);
    add_stat(session, name, text);
}

static void add_time(struct gb_mc_session *session, const char *name, struct timeval time)
{
    char text[48];
    (void)snprintf(text, sizeof(text), "%lld.%06lld", (long long)time.tv_sec,
                   (long long)time.tv_usec);
    add_stat(session, name, text);
}

struct mc_stats_row {
    const char *name;
    uint64_t number;
};

static void add_rows(struct gb_mc_session *session, const struct mc_stats_row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        add_number(session, rows[i].name, rows[i].number);
    }
}

#define ADD_ROWS(session, rows) add_rows(session, rows, sizeof(rows) / sizeof((rows)[0]))

/* ---- collecting the numbers ----------------------------------------------------------------- */

/* A snapshot of the statistics of the store, the server and the sessions. */
struct snapshot {
    struct goblin_stats store;
    struct gb_server_gauges gauges;
    struct gb_metrics_snapshot metrics;
    uint64_t counts[GB_MC_TOTAL_COUNT]; /* counters and totals since the last reset */
};

/* Adds the counters of all loops to `totals`. The caller holds memcache->lock. */
static void sum_counts(struct gb_memcache *memcache, uint64_t totals[GB_MC_COUNTER_COUNT])
{
    for (const struct gb_mc_loop *loop = memcache->loops; loop != NULL; loop = loop->next) {
        for (size_t i = 0; i < GB_MC_COUNTER_COUNT; i++) {
            totals[i] += atomic_load_explicit(&loop->counts.counters[i], memory_order_relaxed);
        }
    }
}

/* Derives GB_MC_TOTALS from the store's and the server's statistics, after the counters have been
 * added up. */
static void derive_totals(struct snapshot *snapshot)
{
    const struct goblin_stats *store = &snapshot->store;
    const uint64_t *server = snapshot->metrics.counters;
    uint64_t *counts = snapshot->counts;
    counts[GB_MC_TOTAL_total_connections] = server[GB_METRICS_accepted];
    counts[GB_MC_TOTAL_rejected_connections] = server[GB_METRICS_rejected];
    counts[GB_MC_TOTAL_bytes_read] = server[GB_METRICS_bytes_in];
    counts[GB_MC_TOTAL_bytes_written] = server[GB_METRICS_bytes_out];
    counts[GB_MC_TOTAL_listen_disabled_num] = server[GB_METRICS_accept_stops];
    counts[GB_MC_TOTAL_conn_yields] = server[GB_METRICS_turns_ended];
    counts[GB_MC_TOTAL_idle_kicks] = snapshot->metrics.ends[GB_CONN_END_idle];
    counts[GB_MC_TOTAL_get_expired] = store->misses_expired;
    counts[GB_MC_TOTAL_get_flushed] = store->misses_cleared;
    counts[GB_MC_TOTAL_total_items] =
        store->puts - gb_min(store->puts, counts[GB_MC_COUNT_rewrites]);
    const uint64_t evicted = store->left_disk + store->left_ram + store->left_admission;
    counts[GB_MC_TOTAL_evictions] = evicted - gb_min(evicted, store->tables_evicted);
    counts[GB_MC_TOTAL_reclaimed] = store->left_expired;
    counts[GB_MC_TOTAL_badcrc_from_extstore] = store->checksum_errors;
    counts[GB_MC_TOTAL_recache_from_extstore] = store->promotions;
}

/* Takes a snapshot, with the counts relative to the last `stats reset`. With `reset`, first makes
 * the current counts the new baseline. */
static void take_snapshot(struct gb_mc_session *session, struct snapshot *snapshot, bool reset)
{
    struct gb_memcache *memcache = session->mc_loop->memcache;
    const struct gb_context *context = session->mc_loop->loop->context;
    memset(snapshot, 0, sizeof(*snapshot));
    gb_backend_stats(session->mc_loop->loop, &snapshot->store);
    context->read_gauges(context->server, &snapshot->gauges);
    gb_context_sum_metrics(context, &snapshot->metrics);
    (void)pthread_mutex_lock(&memcache->lock);
    sum_counts(memcache, snapshot->counts);
    derive_totals(snapshot);
    if (reset) {
        memcpy(memcache->baseline, snapshot->counts, sizeof(memcache->baseline));
    }
    /* Clamp at 0: another loop may have reset the baseline after these numbers were read. */
    for (size_t i = 0; i < GB_MC_TOTAL_COUNT; i++) {
        snapshot->counts[i] -= gb_min(snapshot->counts[i], memcache->baseline[i]);
    }
    (void)pthread_mutex_unlock(&memcache->lock);
}

/* ---- general ------------------------------------------------------------------------------- */

static void add_process(struct gb_mc_session *session)
{
    const struct gb_loop *loop = session->mc_loop->loop;
    struct rusage usage = {};
    (void)getrusage(RUSAGE_SELF, &usage);
    add_number(session, "pid", (uint64_t)getpid());
    add_number(session, "uptime", (uint64_t)gb_context_uptime_ms(loop->context) / 1000);
    add_number(session, "time", (uint64_t)loop->wall_ms / 1000);
    add_stat(session, "version", GB_MC_VERSION_TEXT);
    add_number(session, "pointer_size", 8 * sizeof(void *));
    add_time(session, "rusage_user", usage.ru_utime);
    add_time(session, "rusage_system", usage.ru_stime);
}

static void add_network(struct gb_mc_session *session, const struct snapshot *snapshot)
{
    const struct mc_stats_row rows[] = {
        {"max_connections", snapshot->gauges.connections_limit},
        {"curr_connections", snapshot->gauges.connections},
        {"connection_structures", snapshot->gauges.connections},
        {"accepting_conns", snapshot->gauges.accepting},
        {"threads", snapshot->gauges.loops},
    };
    ADD_ROWS(session, rows);
}

static void add_objects(struct gb_mc_session *session, const struct snapshot *snapshot)
{
    const struct goblin_stats *store = &snapshot->store;
    const struct mc_stats_row rows[] = {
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
        {"read_errors", store->read_errors + store->checksum_errors},
        {"write_errors", store->write_errors},
        {"disk_used_bytes", store->disk_used_bytes},
        {"disk_read_bytes", store->device_read_bytes},
        {"disk_written_bytes", store->device_write_bytes},
    };
    ADD_ROWS(session, rows);
}

static void add_extstore(struct gb_mc_session *session, const struct snapshot *snapshot)
{
    const struct goblin_stats *store = &snapshot->store;
    const struct mc_stats_row rows[] = {
        {"miss_from_extstore", snapshot->counts[GB_MC_COUNT_get_failed]},
        {"extstore_page_reclaims", store->segments_reclaimed},
        {"extstore_pages_free", store->segments_free},
        {"extstore_pages_used", store->segments - store->segments_free},
        {"extstore_objects_evicted",
         gb_min(store->left_disk, snapshot->counts[GB_MC_TOTAL_evictions])},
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
    ADD_ROWS(session, rows);
}

static void add_general(struct gb_mc_session *session, const struct snapshot *snapshot)
{
    static const char *const names[GB_MC_TOTAL_COUNT] = {
#define GB_X(name) [GB_MC_COUNT_##name] = #name,
        GB_MC_COUNTERS(GB_X)
#undef GB_X
#define GB_X(name) [GB_MC_TOTAL_##name] = #name,
            GB_MC_TOTALS(GB_X)
#undef GB_X
    };
    add_process(session);
    add_network(session, snapshot);
    for (size_t i = 0; i < GB_MC_TOTAL_COUNT; i++) {
        if (names[i] != NULL) {
            add_number(session, names[i], snapshot->counts[i]);
        }
    }
    add_objects(session, snapshot);
    add_extstore(session, snapshot);
}

/* ---- items, slabs and settings -------------------------------------------------------------- */

static void add_items(struct gb_mc_session *session, const struct snapshot *snapshot)
{
    const struct goblin_stats *store = &snapshot->store;
    const struct mc_stats_row rows[] = {
        {"items:1:number", store->objects},
        {"items:1:mem_requested", store->resident_bytes},
        {"items:1:evicted", snapshot->counts[GB_MC_TOTAL_evictions]},
        {"items:1:outofmemory", snapshot->counts[GB_MC_COUNT_store_no_memory]},
        {"items:1:tailrepairs", 0},
        {"items:1:reclaimed", snapshot->counts[GB_MC_TOTAL_reclaimed]},
    };
    if (store->objects == 0) {
        return;
    }
    ADD_ROWS(session, rows);
    struct goblin_hit_report report;
    goblin_hit_report(session->mc_loop->loop->store, &report);
    if (report.has_eviction_age) {
        add_number(session, "items:1:evicted_time", report.eviction_age_ms / 1000);
    }
}

/* Appends `stats slabs`. A chunk is one byte, and a page is one segment of the disk. */
static void add_slabs(struct gb_mc_session *session, const struct snapshot *snapshot)
{
    const struct goblin_stats *store = &snapshot->store;
    const uint64_t *counts = snapshot->counts;
    uint64_t pages = store->segments - store->segments_free;
    uint64_t page_bytes = store->segments > 0 ? store->disk_bytes / store->segments : 0;
    const struct mc_stats_row rows[] = {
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
    ADD_ROWS(session, rows);
}

static void add_tls(struct gb_mc_session *session, const struct gb_tls_options *tls)
{
    add_stat(session, "ssl_chain_cert", tls->certificates[0].chain);
    add_stat(session, "ssl_key", tls->certificates[0].key);
    add_number(session, "ssl_verify_mode", (uint64_t)tls->clients); /* 0 to 2, as in memcached */
    add_stat(session, "ssl_ca_cert", tls->ca_file != NULL ? tls->ca_file : "NULL");
    add_stat(session, "ssl_min_version", tls->tls13_only ? "tlsv1.3" : "tlsv1.2");
}

static void add_settings(struct gb_mc_session *session, const struct snapshot *snapshot)
{
    static const char *const bindings[] = {[GB_MEMCACHE_AUTO] = "auto-negotiate",
                                           [GB_MEMCACHE_ASCII] = "ascii",
                                           [GB_MEMCACHE_BINARY] = "binary"};
    const struct gb_memcache_options *options = &session->mc_loop->memcache->options;
    const struct gb_context *context = session->mc_loop->loop->context;
    const struct gb_listener *listener = gb_conn_listener(session->conn);
    const struct gb_limits_options *limits = &session->mc_loop->loop->limits->set;
    const char *colon = strrchr(listener->address, ':');
    add_number(session, "maxbytes", snapshot->store.disk_bytes);
    add_number(session, "maxconns", snapshot->gauges.connections_limit);
    add_stat(session, "tcpport", listener->is_unix || colon == NULL ? "0" : colon + 1);
    add_number(session, "udpport", 0);
    add_stat(session, "inter", listener->is_unix ? "NULL" : listener->address);
    add_number(session, "verbosity", 0);
    add_stat(session, "evictions", context->mode == GOBLIN_MODE_STORE ? "off" : "on");
    add_stat(session, "domain_socket", listener->is_unix ? listener->address : "NULL");
    add_number(session, "num_threads", snapshot->gauges.loops);
    add_number(session, "tcp_backlog", (uint64_t)context->backlog);
    add_stat(session, "cas_enabled", "yes");
    add_stat(session, "auth_enabled_ascii", options->auth_file != NULL ? options->auth_file : "no");
    add_stat(session, "flush_enabled", options->no_flush ? "no" : "yes");
    add_stat(session, "dump_enabled", options->no_dump ? "no" : "yes");
    add_stat(session, "watch_enabled", options->no_watch ? "no" : "yes");
    add_stat(session, "shutdown_command", options->shutdown ? "yes" : "no");
    add_number(session, "item_size_max", options->value_max_bytes);
    add_stat(session, "binding_protocol", bindings[options->binding]);
    add_stat(session, "auth_enabled_sasl",
             options->auth_file != NULL && options->binding != GB_MEMCACHE_ASCII ? "yes" : "no");
    add_number(session, "reqs_per_event", limits->turn_commands);
    add_stat(session, "ssl_enabled", listener->tls ? "yes" : "no");
    if (listener->tls) {
        add_tls(session, &options->tls);
    }
}

/* ---- connections --------------------------------------------------------------------------- */

/* The state of `stats conns`. Only a loop's own thread may inspect its connections, so the walk is
 * posted to each loop in order, collects their lines, and then returns to the session's loop. The
 * session is paused meanwhile. */
struct mc_stats_walk {
    struct gb_post post;
    struct gb_mc_session *session;
    unsigned next; /* the index of the next loop to visit */
    size_t len;
    size_t capacity;
    char *text;
    int result; /* -ENOMEM: the pool cannot spare the memory for the list */
};

static void add_conn(struct mc_stats_walk *walk, const struct gb_conn *conn)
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
        /* The list is charged twice, because the output gets a copy of it. */
        size_t more = need + need / 4 - walk->capacity;
        char *text = NULL;
        if (gb_loop_take_or_borrow(gb_conn_loop(conn), 2 * more)) {
            text = realloc(walk->text, walk->capacity + more);
            gb_loop_give_bytes(gb_conn_loop(conn), text == NULL ? 2 * more : 0);
        }
        if (text == NULL) {
            walk->result = -ENOMEM;
            return;
        }
        walk->text = text;
        walk->capacity += more;
    }
    memcpy(walk->text + walk->len, lines, (size_t)len);
    walk->len = need;
}

/* Sends the collected lines and frees the walk, on the session's loop. */
static void finish_walk(struct gb_post *post)
{
    struct mc_stats_walk *walk = (struct mc_stats_walk *)post; /* `post` is the first member */
    struct gb_conn *conn = walk->session->conn;
    struct gb_loop *loop = gb_conn_loop(conn);
    gb_loop_give_bytes(loop, walk->capacity);
    if (!gb_conn_is_closed(conn) && walk->result < 0) {
        reply_no_memory(walk->session);
    } else if (!gb_conn_is_closed(conn)) {
        gb_conn_append(conn, walk->text, walk->len);
        gb_conn_append(conn, "END\r\n", 5);
    }
    gb_conn_resume(conn);
    free(walk->text);
    gb_loop_give_bytes(loop, walk->capacity);
    free(walk);
}

/* Adds the current loop's connections, except those of HTTP, and posts the walk onward. */
static void visit_loop(struct gb_post *post)
{
    struct mc_stats_walk *walk = (struct mc_stats_walk *)post;
    struct gb_loop *session_loop = walk->session->mc_loop->loop;
    const struct gb_loop *here = session_loop->context->loops[walk->next];
    for (struct gb_conn *conn = gb_conn_next(here, NULL); conn != NULL && walk->result == 0;
         conn = gb_conn_next(here, conn)) {
        if (strcmp(gb_conn_listener(conn)->protocol->name, "http") != 0) {
            add_conn(walk, conn);
        }
    }
    walk->next++;
    if (walk->next < session_loop->context->loop_count) {
        gb_loop_post(session_loop->context->loops[walk->next], &walk->post);
    } else {
        walk->post.run = finish_walk;
        gb_loop_post(session_loop, &walk->post);
    }
}

static void list_conns(struct gb_mc_session *session)
{
    struct mc_stats_walk *walk = calloc(1, sizeof(*walk));
    if (walk == NULL) {
        reply_no_memory(session);
        return;
    }
    walk->session = session;
    walk->post.run = visit_loop;
    gb_conn_pause(session->conn);
    gb_loop_post(session->mc_loop->loop->context->loops[0], &walk->post);
}

/* ---- dispatch ------------------------------------------------------------------------------- */

/* Responds to the subcommands that need a snapshot: plain stats, items, slabs, settings and
 * reset. */
static void respond_with_snapshot(struct gb_mc_session *session, enum gb_mc_stats subcommand)
{
    struct snapshot *snapshot = malloc(sizeof(*snapshot));
    if (snapshot == NULL) {
        reply_no_memory(session);
        return;
    }
    take_snapshot(session, snapshot, subcommand == GB_MC_STATS_RESET);
    switch (subcommand) {
    case GB_MC_STATS_RESET:
        break;
    case GB_MC_STATS_ITEMS:
        add_items(session, snapshot);
        break;
    case GB_MC_STATS_SLABS:
        add_slabs(session, snapshot);
        break;
    case GB_MC_STATS_SETTINGS:
        add_settings(session, snapshot);
        break;
    default:
        add_general(session, snapshot);
        break;
    }
    free(snapshot);
    gb_mc_reply_status(session, GB_MC_STATUS_OK, subcommand == GB_MC_STATS_RESET ? "RESET" : "END");
}

void gb_mc_stats_respond(struct gb_mc_session *session)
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
        if (session->mc_loop->memcache->options.no_dump) {
            gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR stats cachedump not allowed"));
        } else {
            gb_mc_dump_begin(session, GB_MC_DUMP_CACHE, request.limit);
        }
        break;
    case GB_MC_STATS_SIZES: /* size histograms are not kept, and cannot be enabled */
    case GB_MC_STATS_SIZES_ENABLE:
    case GB_MC_STATS_SIZES_DISABLE:
        add_stat(session, "sizes_status", "disabled");
        add_end(session);
        break;
    default:
        respond_with_snapshot(session, request.what);
        break;
    }
}
