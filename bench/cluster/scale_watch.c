/*
 * The scale case `watch-start`: many watchers start together, each with its own thread and
 * connection. They first watch distinct prefixes, and then all the same one.
 */
#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/rng.h"
#include "bench/cluster/scale.h"

#define WATCHERS 200u
#define PREFIXES 256u

/* Owned by its thread until that is joined. */
struct scale_watcher {
    struct gb_scale_watch watch;
    const struct gb_scale_driver *driver;
    pthread_rwlock_t *start_lock; /* write-locked until all threads exist */
    pthread_t thread;
};

/* Watcher i has the prefix first + i % prefixes. */
struct round {
    const char *name;
    unsigned first;
    unsigned prefixes;
};

void gb_scale_digest_add(struct gb_scale_digest *digest, struct goblin_slice key,
                         size_t value_bytes)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < key.len; i++) {
        hash = hash * 257 + ((const unsigned char *)key.data)[i];
    }
    digest->keys++;
    digest->key_checksum += gb_rng_mix(hash);
    digest->value_bytes += value_bytes;
}

static void *run_watcher(void *arg)
{
    struct scale_watcher *watcher = arg;
    (void)pthread_rwlock_rdlock(watcher->start_lock);
    (void)pthread_rwlock_unlock(watcher->start_lock);
    watcher->driver->sync(&watcher->watch);
    if (watcher->watch.synced_ns == 0 && watcher->watch.error.text[0] == '\0') {
        gb_explain_set(&watcher->watch.error, "not synced within --timeout");
    }
    return NULL;
}

/* Runs the watchers until each has synced or failed. Returns the time of their start. */
static int64_t run_watchers(struct gb_scale_run *run, struct round round,
                            struct scale_watcher *watchers)
{
    const struct gb_cbench_nodes *nodes = run->nodes;
    pthread_rwlock_t start_lock = PTHREAD_RWLOCK_INITIALIZER;
    unsigned started = 0;
    (void)pthread_rwlock_wrlock(&start_lock);
    for (; started < WATCHERS; started++) {
        struct scale_watcher *watcher = &watchers[started];
        struct gb_scale_watch *watch = &watcher->watch;
        *watcher =
            (struct scale_watcher){.driver = nodes->system->scale, .start_lock = &start_lock};
        (void)snprintf(watch->prefix, sizeof(watch->prefix), "%02x",
                       (round.first + started % round.prefixes) % PREFIXES);
        watch->until_ns = gb_scale_deadline(run);
        watch->connection = gb_cbench_nodes_connect(nodes, nodes->leader, &(struct goblin_error){});
        if (watch->connection == NULL ||
            pthread_create(&watcher->thread, NULL, run_watcher, watcher) != 0) {
            gb_explain_set(&watch->error, "cannot start a thread");
            break;
        }
    }
    int64_t start_ns = gb_now_ns();
    (void)pthread_rwlock_unlock(&start_lock);
    for (unsigned i = 0; i < started; i++) {
        (void)pthread_join(watchers[i].thread, NULL);
    }
    return start_ns;
}

/* Counts the watchers that synced with exactly their objects, and closes all connections. */
static int check_watchers(struct gb_scale_run *run, struct round round,
                          struct scale_watcher *watchers, const struct gb_scale_digest *expected,
                          int64_t start_ns)
{
    unsigned synced = 0;
    double last_s = NAN;
    int rc = 0;
    for (unsigned i = 0; i < WATCHERS; i++) {
        const struct gb_scale_watch *watch = &watchers[i].watch;
        const struct gb_scale_digest *wanted = &expected[round.first + i % round.prefixes];
        if (watch->synced_ns != 0 && memcmp(&watch->received, wanted, sizeof(*wanted)) == 0) {
            synced++;
            last_s = fmax(last_s, (double)(watch->synced_ns - start_ns) / 1e9);
        } else if (rc == 0) {
            rc = gb_explain_fail(&run->error, -EIO, "%s prefix %s: %s", round.name, watch->prefix,
                                 watch->synced_ns != 0 ? "wrong objects" : watch->error.text);
        }
        if (watch->connection != NULL) {
            run->nodes->system->close(watch->connection);
        }
    }
    gb_scale_report(run, round.name, "synced", synced);
    gb_scale_report(run, round.name, "last_sync_s", last_s);
    return rc;
}

static double count_reads(const struct gb_cbench_nodes *nodes)
{
    return nodes->system_id == GB_CBENCH_GOBLIN
               ? gb_cbench_http_metric(nodes->leader, "goblin_device_reads_total")
               : (double)NAN;
}

static double count_read_mib(const struct gb_cbench_nodes *nodes)
{
    struct gb_net_usage usage;
    return gb_net_server_usage(&nodes->servers[nodes->leader], &usage) == 0
               ? (double)usage.read_bytes / GB_MIB
               : (double)NAN;
}

static int run_round(struct gb_scale_run *run, struct round round,
                     const struct gb_scale_digest *expected)
{
    struct scale_watcher *watchers = calloc(WATCHERS, sizeof(*watchers));
    if (watchers == NULL) {
        return gb_explain_fail(&run->error, -ENOMEM, "out of memory");
    }
    double keys = 0;
    for (unsigned i = 0; i < round.prefixes; i++) {
        keys += (double)expected[round.first + i].keys;
    }
    double resident = gb_scale_resident_share(run->nodes);
    /* Keys are hashes, so those of a prefix are a random sample of all. */
    double necessary = floor(keys * fdim(1, resident));
    double reads = count_reads(run->nodes);
    double read_mib = count_read_mib(run->nodes);
    int64_t start_ns = run_watchers(run, round, watchers);
    int rc = check_watchers(run, round, watchers, expected, start_ns);
    reads = count_reads(run->nodes) - reads;
    gb_scale_report(run, round.name, "keys", keys);
    gb_scale_report(run, round.name, "resident_before", resident);
    gb_scale_report(run, round.name, "resident_after", gb_scale_resident_share(run->nodes));
    gb_scale_report(run, round.name, "read_mib", count_read_mib(run->nodes) - read_mib);
    gb_scale_report(run, round.name, "reads", reads);
    gb_scale_report(run, round.name, "necessary_reads", necessary);
    gb_scale_report(run, round.name, "reads_ratio", reads / necessary);
    free(watchers);
    return rc;
}

int gb_scale_watch_start(struct gb_scale_run *run)
{
    const struct gb_cbench_options *options = run->nodes->options;
    struct gb_scale_digest expected[PREFIXES] = {};
    for (uint64_t number = 0; number < options->keys; number++) {
        char text[GB_CBENCH_KEY_TEXT];
        struct goblin_slice key = gb_cbench_key(text, number);
        const char prefix[] = {text[0], text[1], '\0'};
        gb_scale_digest_add(&expected[strtoul(prefix, NULL, 16)], key, options->value_bytes);
    }
    int distinct = run_round(run, (struct round){"distinct", 0, WATCHERS}, expected);
    int shared = run_round(run, (struct round){"shared", PREFIXES - 1, 1}, expected);
    return shared < 0 ? shared : distinct;
}
