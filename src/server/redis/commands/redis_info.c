/* The commands that report on the server. INFO has 0 for a feature that Goblin lacks, and leaves
 * out what it does not measure. */
#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "proto/redis/glob.h"
#include "server/conn/conn.h"
#include "server/redis/commands/commands.h"
#include "server/redis/core/redis_route.h"
#include "server/util/host.h"

#define REPORT_BYTES (32 * GB_KIB)

struct info_report {
    struct gb_redis_call *call;
    struct gb_loop *loop;
    struct goblin_stats stats;
    struct gb_server_gauges gauges;
    size_t len;
    char text[REPORT_BYTES];
};

[[gnu::format(printf, 2, 3)]] static void print(struct info_report *report, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    int len = vsnprintf(report->text + report->len, REPORT_BYTES - report->len, format, arguments);
    va_end(arguments);
    report->len = gb_min(report->len + (size_t)len, REPORT_BYTES - 1);
}

static void print_number(struct info_report *report, const char *name, uint64_t number)
{
    print(report, "%s:%" PRIu64 "\r\n", name, number);
}

static void print_size(struct info_report *report, const char *name, uint64_t bytes)
{
    print_number(report, name, bytes);
    print(report, "%s_human:%.2f%c\r\n", name,
          (double)bytes / (double)(bytes < GB_GIB ? GB_MIB : GB_GIB), bytes < GB_GIB ? 'M' : 'G');
}

static void print_counter(struct info_report *report, const char *name,
                          enum gb_metrics_counter counter)
{
    const struct gb_context *context = report->loop->context;
    uint64_t sum = 0;
    for (unsigned i = 0; i < context->loop_count; i++) {
        sum += gb_metrics_get(context->loops[i]->metrics, counter);
    }
    print_number(report, name, sum);
}

static const char *policy_of(const struct gb_loop *loop)
{
    static const char *const policies[] = {[GOBLIN_MODE_CACHE] = "allkeys-lru",
                                           [GOBLIN_MODE_STORE] = "noeviction",
                                           [GOBLIN_MODE_VOLATILE] = "volatile-lru"};
    return policies[loop->context->mode];
}

static void print_server(struct info_report *report)
{
    const struct gb_listener *listener = gb_conn_listener(report->call->peer->conn);
    uint64_t uptime_s = (uint64_t)gb_context_uptime_ms(report->loop->context) / 1000;
    print(report, "redis_version:" GB_REDIS_VERSION "\r\nserver_name:goblin\r\n");
    print(report, "goblin_version:" GOBLIN_VERSION_STRING "\r\nredis_mode:%s\r\nos:Linux\r\n",
          gb_redis_mode_name(report->call));
    print_number(report, "arch_bits", 8 * sizeof(void *));
    print_number(report, "process_id", (uint64_t)getpid());
    print(report, "tcp_port%s\r\n", listener->is_unix ? ":0" : strrchr(listener->address, ':'));
    print_number(report, "uptime_in_seconds", uptime_s);
    print_number(report, "uptime_in_days", uptime_s / 86400);
}

static void print_clients(struct info_report *report)
{
    print_number(report, "connected_clients", report->gauges.connections);
    print_number(report, "maxclients", report->gauges.connections_limit);
    print_number(report, "blocked_clients", 0);
    print(report, "tracking_clients:0\r\npubsub_clients:0\r\n");
}

static void print_memory(struct info_report *report)
{
    /* The store counts what the pool has borrowed. */
    uint64_t pool_bytes =
        gb_min(report->gauges.network_bytes, report->loop->limits->set.network_bytes);
    const uint64_t used_bytes = report->stats.memory_used_bytes + pool_bytes;
    const uint64_t resident_bytes = gb_host_resident_bytes();
    const uint64_t lua_bytes = atomic_load(&report->call->redis->lua_bytes); /* part of the pool */
    print_size(report, "used_memory", used_bytes);
    if (resident_bytes > 0) {
        print_size(report, "used_memory_rss", resident_bytes);
        print(report, "mem_fragmentation_ratio:%.2f\r\nmem_fragmentation_bytes:%" PRId64 "\r\n",
              (double)resident_bytes / (double)used_bytes,
              (int64_t)resident_bytes - (int64_t)used_bytes);
    }
    print_size(report, "used_memory_lua", lua_bytes);
    print_number(report, "mem_clients_normal",
                 gb_max(report->gauges.network_bytes, lua_bytes) - lua_bytes);
    print_size(report, "maxmemory", report->loop->context->memory_bytes);
    print(report, "maxmemory_policy:%s\r\n", policy_of(report->loop));
}

static void print_persistence(struct info_report *report)
{
    print(report, "loading:0\r\nasync_loading:0\r\nrdb_bgsave_in_progress:0\r\naof_enabled:0\r\n");
    print_number(report, "aof_rewrite_in_progress", 0);
    print_size(report, "used_disk", report->stats.disk_used_bytes);
    print_size(report, "maxdisk", report->stats.disk_bytes);
}

/* The store's own counts would include the attempts that were repeated. */
static uint64_t count_gets(const struct info_report *report, enum gb_metrics_tier tier)
{
    const struct gb_context *context = report->loop->context;
    uint64_t sum = 0;
    for (unsigned i = 0; i < context->loop_count; i++) {
        sum += gb_metrics_count(context->loops[i]->metrics, GB_METRICS_OP_get, tier);
    }
    return sum;
}

static void print_stats(struct info_report *report)
{
    const struct goblin_stats *stats = &report->stats;
    print_counter(report, "total_connections_received", GB_METRICS_accepted);
    print_counter(report, "total_commands_processed", GB_METRICS_requests);
    print_counter(report, "total_net_input_bytes", GB_METRICS_bytes_in);
    print_counter(report, "total_net_output_bytes", GB_METRICS_bytes_out);
    print_counter(report, "rejected_connections", GB_METRICS_rejected);
    print_number(report, "expired_keys", stats->left_expired);
    const uint64_t evicted = stats->left_disk + stats->left_ram + stats->left_admission;
    print_number(report, "evicted_keys", evicted - gb_min(evicted, stats->tables_evicted));
    print_number(report, "keyspace_hits",
                 count_gets(report, GB_METRICS_TIER_ram) +
                     count_gets(report, GB_METRICS_TIER_disk));
    print_number(report, "keyspace_misses", count_gets(report, GB_METRICS_TIER_miss));
    print_counter(report, "total_error_replies", GB_METRICS_bad_requests);
    print(report, "pubsub_channels:0\r\npubsub_patterns:0\r\nlatest_fork_usec:0\r\n");
}

static void print_replication(struct info_report *report)
{
    struct gb_redis_members members = {.count = 0};
    if (report->call->redis->options.is_node) {
        gb_redis_find_members(report->call, &members);
    }
    const bool is_master = gb_redis_report_role(report->call);
    print(report, "role:%s\r\n", is_master ? "master" : "slave");
    if (!is_master) {
        print(report, "master_host:%s\r\nmaster_port:%u\r\nmaster_link_status:%s\r\n",
              members.has_leader ? members.list[0].host : "?",
              members.has_leader ? members.list[0].port : 0,
              members.has_leader && members.own != 0 ? "up" : "down");
    }
    const unsigned first_replica = members.has_leader ? 1 : 0;
    const unsigned replicas = is_master ? members.count - first_replica : 0;
    print_number(report, "connected_slaves", replicas);
    for (unsigned i = 0; i < replicas; i++) {
        const struct gb_redis_server *replica = &members.list[first_replica + i];
        print(report, "slave%u:ip=%s,port=%u,state=online,offset=0,lag=0\r\n", i, replica->host,
              replica->port);
    }
    print_number(report, "master_repl_offset", members.applied_index);
}

static void print_cpu(struct info_report *report)
{
    struct rusage usage = {};
    (void)getrusage(RUSAGE_SELF, &usage);
    print(report, "used_cpu_sys:%ld.%06ld\r\nused_cpu_user:%ld.%06ld\r\n", usage.ru_stime.tv_sec,
          usage.ru_stime.tv_usec, usage.ru_utime.tv_sec, usage.ru_utime.tv_usec);
    print(report, "used_cpu_sys_children:0.000000\r\nused_cpu_user_children:0.000000\r\n");
}

static void print_commands(struct info_report *report)
{
    const struct gb_redis *redis = report->call->redis;
    for (size_t i = 0; i < redis->command_count; i++) {
        uint64_t calls = 0;
        uint64_t failed = 0;
        uint64_t total_ns = 0;
        for (const struct gb_redis_loop *loop = redis->loops; loop != NULL; loop = loop->next) {
            calls += atomic_load_explicit(&loop->stats[i].calls, memory_order_relaxed);
            failed += atomic_load_explicit(&loop->stats[i].failed, memory_order_relaxed);
            total_ns += atomic_load_explicit(&loop->stats[i].total_ns, memory_order_relaxed);
        }
        if (calls > 0) {
            print(report,
                  "cmdstat_%s:calls=%" PRIu64 ",usec=%" PRIu64
                  ",usec_per_call=%.2f,rejected_calls=0,failed_calls=%" PRIu64 "\r\n",
                  redis->commands[i].name, calls, total_ns / 1000,
                  (double)total_ns / 1000 / (double)calls, failed);
        }
    }
}

static void print_cluster(struct info_report *report)
{
    print_number(report, "cluster_enabled", report->call->redis->options.speaks_cluster);
}

static void print_keyspace(struct info_report *report)
{
    for (unsigned i = 0; i < GOBLIN_GROUPS; i++) {
        uint64_t expiring = 0;
        uint64_t count = gb_redis_count_keys(report->loop, i, &expiring);
        if (count > 0) {
            print(report, "db%u:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=0\r\n", i, count,
                  expiring);
        }
    }
}

static void print_sentinel(struct info_report *report)
{
    struct gb_redis_members members;
    struct gb_redis_server others[GB_KV_MEMBERS_MAX];
    gb_redis_find_members(report->call, &members);
    const unsigned sentinels = gb_redis_list_sentinels(report->call, &members, others) + 1;
    const struct gb_redis_server *master =
        members.has_leader ? &members.list[0] : &members.presumed;
    print_number(report, "sentinel_masters", master->port != 0 ? 1 : 0);
    print_number(report, "sentinel_tilt", 0);
    if (master->port != 0) {
        print(report, "master0:name=%s,status=%s,address=%s:%u,slaves=%u,sentinels=%u\r\n",
              report->call->redis->options.name, members.has_leader ? "ok" : "sdown", master->host,
              master->port, members.has_leader ? members.count - 1 : members.count, sentinels);
    }
}

static bool is_named(const struct gb_redis_call *call, const char *section)
{
    for (size_t i = 1; i < call->argc; i++) {
        if (gb_redis_arg_is(call, i, section)) {
            return true;
        }
    }
    return false;
}

static void run_info(struct gb_redis_call *call)
{
    enum { DATA = 1, SENTINEL = 2, BOTH = DATA | SENTINEL };
    static const struct {
        const char *name;
        void (*print)(struct info_report *report);
        unsigned listeners; /* the kinds that have this section */
    } sections[] = {{"Server", print_server, BOTH},
                    {"Clients", print_clients, BOTH},
                    {"Memory", print_memory, DATA},
                    {"Persistence", print_persistence, DATA},
                    {"Stats", print_stats, BOTH},
                    {"Replication", print_replication, DATA},
                    {"CPU", print_cpu, BOTH},
                    {"Commandstats", print_commands, DATA},
                    {"Cluster", print_cluster, DATA},
                    {"Keyspace", print_keyspace, DATA},
                    {"Sentinel", print_sentinel, SENTINEL}};
    const unsigned listener = gb_redis_is_at_sentinel(call->redis, call->peer) ? SENTINEL : DATA;
    struct info_report *report = gb_txn_alloc(call->txn, &call->heap, sizeof(*report));
    if (report == NULL) {
        return;
    }
    report->call = call;
    report->loop = call->txn->loop;
    report->len = 0;
    gb_backend_stats(report->loop, &report->stats);
    report->loop->context->read_gauges(report->loop->context->server, &report->gauges);
    bool wants_all = is_named(call, "all") || is_named(call, "everything");
    bool wants_usual = call->argc == 1 || is_named(call, "default");
    for (size_t i = 0; i < GB_ARRAY_LEN(sections); i++) {
        if ((sections[i].listeners & listener) == 0) {
            continue;
        }
        if (wants_all || (wants_usual && sections[i].print != print_commands) ||
            is_named(call, sections[i].name)) {
            print(report, "%s# %s\r\n", report->len > 0 ? "\r\n" : "", sections[i].name);
            sections[i].print(report);
        }
    }
    gb_reply_verbatim(call, "txt", (struct goblin_slice){report->text, report->len});
}

/* ---- CONFIG GET ----------------------------------------------------------------------------- */

static bool is_requested(const struct gb_redis_call *call, const char *name)
{
    for (size_t i = 2; i < call->argc; i++) {
        char lower[64];
        size_t len = call->argv[i].len <= sizeof(lower) ? call->argv[i].len : 0;
        for (size_t at = 0; at < len; at++) {
            lower[at] = (char)tolower(((const unsigned char *)call->argv[i].data)[at]);
        }
        if (gb_glob_match((struct goblin_slice){lower, len},
                          (struct goblin_slice){name, strlen(name)}, &(int64_t){INT64_MAX})) {
            return true;
        }
    }
    return false;
}

static void run_config_get(struct gb_redis_call *call)
{
    const struct gb_loop *loop = call->txn->loop;
    const struct {
        const char *name;
        const char *text; /* NULL: the number */
        int64_t number;
    } settings[] = {
        {"appendonly", "no", 0},
        {"databases", NULL, call->redis->options.speaks_cluster ? 1 : GOBLIN_GROUPS},
        {"maxclients", NULL, loop->limits->set.connections},
        {"maxmemory", NULL, (int64_t)loop->context->memory_bytes},
        {"maxmemory-policy", policy_of(loop), 0},
        {"save", "", 0},
        {"timeout", NULL, (gb_conn_listener(call->peer->conn)->idle_ms + 999) / 1000},
    };
    size_t count = 0;
    for (size_t i = 0; i < GB_ARRAY_LEN(settings); i++) {
        if (is_requested(call, settings[i].name)) {
            count++;
        }
    }
    gb_reply_map(call, count);
    for (size_t i = 0; i < GB_ARRAY_LEN(settings); i++) {
        if (!is_requested(call, settings[i].name)) {
            continue;
        }
        gb_reply_text(call, settings[i].name);
        if (settings[i].text != NULL) {
            gb_reply_text(call, settings[i].text);
        } else {
            gb_reply_digits(call, settings[i].number);
        }
    }
}

/* ---- others --------------------------------------------------------------------------------- */

static void run_time(struct gb_redis_call *call)
{
    struct timespec *now = &call->peer->time;
    if (now->tv_sec == 0) {
        (void)clock_gettime(CLOCK_REALTIME, now);
    }
    gb_reply_array(call, 2);
    gb_reply_digits(call, now->tv_sec);
    gb_reply_digits(call, now->tv_nsec / 1000);
}

/* Monitoring tools ask for these reports. They are empty, as in a Redis that has them turned
 * off. */
static void run_no_entries(struct gb_redis_call *call)
{
    gb_reply_array(call, 0);
}

static void run_slowlog_get(struct gb_redis_call *call)
{
    int64_t count = 0;
    if (call->argc > 3) {
        gb_reply_error(
            call,
            "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try SLOWLOG HELP.",
            GB_REDIS_QUOTE(call, 1));
    } else if (call->argc == 3 &&
               (!gb_resp_parse_integer(gb_redis_arg(call, 2), &count) || count < -1)) {
        gb_reply_error(call, "ERR count should be greater than or equal to -1");
    } else {
        run_no_entries(call);
    }
}

static void run_no_histograms(struct gb_redis_call *call)
{
    gb_reply_map(call, 0);
}

static void run_zero(struct gb_redis_call *call)
{
    gb_reply_integer(call, 0);
}

const struct gb_redis_command gb_redis_info_commands[] = {
    {"config", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"config|get", run_config_get, -3, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"info", run_info, -1, 0, GB_REDIS_NO_KEY, 0},
    {"latency", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"latency|histogram", run_no_histograms, -2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"latency|history", run_no_entries, 3, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"latency|latest", run_no_entries, 2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"latency|reset", run_zero, -2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"slowlog", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"slowlog|get", run_slowlog_get, -2, 0, GB_REDIS_NO_KEY, 0},
    {"slowlog|len", run_zero, 2, 0, GB_REDIS_NO_KEY, 0},
    {"slowlog|reset", gb_reply_ok, 2, 0, GB_REDIS_NO_KEY, 0},
    {"time", run_time, 1, 0, GB_REDIS_NO_KEY, 0},
    {},
};
