/*
 * The memcached driver of `goblin-bench hit-ratio`, which replays one trace of requests through
 * several caches and prints a row of results for each (hit.h).
 *
 * It starts a memcached server with the benchmark's memory limit, and connects to it once over
 * loopback. The replay calls `get`, `put` and `count` below, which send the text commands get, set
 * and stats.
 *
 * *extstore* is memcached's optional disk tier. It collects values in *write buffers*, and writes
 * those to a file that is divided into *pages*. The benchmark runs it *lazy*, which writes values
 * when RAM is short, or *eager*, which writes them as soon as it can.
 *
 * If the disk falls behind, extstore does not make a put wait; memcached evicts from RAM instead. A
 * replay at full speed would mostly measure those evictions, so the client pauses in proportion to
 * the bytes that it puts.
 */
#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/hit/hit_client.h"
#include "bench/util/interrupt.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

enum {
    ITEM_HEADER_BYTES = 1024, /* an upper bound on what memcached adds to a value */
    PAGES_MIN = 8,            /* a file with fewer pages is not measured */
    PAGES_WANTED = 64,        /* a small file gets pages of about 1/64 of its size */
    DEFAULT_PAGE_MIB = 64,
    BUFFER_MIB = 8, /* a write buffer, unless pages are smaller or items larger */
    PAUSES_PER_MIB = 8,
};

struct memcached_cache {
    struct gb_hit_client client;
    uint64_t pause_ms;       /* for each MiB put */
    uint64_t unpaused_bytes; /* put since the last pause */
    char version[32];
};

/* Adds the arguments for the largest *item* (a value with its key and header), and for extstore's
 * pages, write buffers and file. An item must fit in a write buffer, and a page must be a multiple
 * of that buffer. extstore evicts whole pages and keeps some partly empty, so a small file gets
 * small pages: 1 GiB with small values has pages of 16 MiB. */
static int add_sizes(const struct gb_hit_run *run, struct gb_net_argv *argv,
                     struct goblin_error *error)
{
    const uint64_t value_bytes = run->trace->objects.corpus.max_bytes;
    const uint64_t item_mib = gb_align_up(value_bytes + ITEM_HEADER_BYTES, GB_MIB) / GB_MIB;
    const uint64_t size_mib = run->options->size_bytes / GB_MIB;
    const uint64_t memory_mib = run->options->memory_bytes / GB_MIB;
    uint64_t page_mib = 2;
    while (page_mib < gb_max(item_mib, gb_min(size_mib / PAGES_WANTED, DEFAULT_PAGE_MIB))) {
        page_mib *= 2;
    }
    uint64_t buffer_mib = gb_min(page_mib, BUFFER_MIB);
    while (buffer_mib < item_mib) {
        buffer_mib *= 2;
    }
    if (size_mib < PAGES_MIN * page_mib || memory_mib < 2 * item_mib) {
        return gb_explain_fail(error, -EINVAL,
                               "values of %" PRIu64 " bytes need at least --size %" PRIu64
                               "M and --memory %" PRIu64 "M",
                               value_bytes, PAGES_MIN * page_mib, 2 * item_mib);
    }
    gb_net_argv_add(argv, "-I%" PRIu64, item_mib * GB_MIB);
    gb_net_argv_add(argv, "-oext_page_size=%" PRIu64 ",ext_wbuf_size=%" PRIu64, page_mib,
                    buffer_mib);
    gb_net_argv_add(argv, "-oext_path=%s/extstore:%" PRIu64 "M", run->dir, size_mib);
    return 0;
}

static int add_extstore(const struct gb_hit_run *run, bool is_eager, struct gb_net_argv *argv,
                        struct goblin_error *error)
{
    const char *extra = run->options->memcached_options;
    if (strpbrk(run->dir, ",:") != NULL) {
        return gb_explain_fail(error, -EINVAL, "extstore needs a --dir without commas and colons");
    }
    if (argv->used + strlen(run->dir) + strlen(extra) > GB_NET_ARGUMENT_TEXT / 2) {
        return gb_explain_fail(error, -E2BIG, "give a shorter --dir or --memcached-options");
    }
    int rc = add_sizes(run, argv, error);
    /* A replay is short, so memcached's background threads must react sooner than by default. One
     * writes values to disk, and another moves RAM between the size classes of items. */
    gb_net_argv_add(argv, "-oext_max_sleep=1000,slab_automove_window=3%s%s%s",
                    is_eager ? ",ext_item_age=0" : "", extra[0] ? "," : "", extra);
    return rc;
}

static int start_server(struct gb_hit_client *client, enum gb_hit_extstore extstore)
{
    const struct gb_hit_options *options = client->run->options;
    if (options->no_memcached) {
        return gb_explain_fail(&client->error, -ECANCELED, "--no-memcached");
    }
    struct gb_net_argv argv = {};
    int rc = gb_hit_client_prepare(client, options->memcached, "--memcached", &argv);
    gb_net_argv_add(&argv, "-l%s", gb_net_server_host(&client->server));
    gb_net_argv_add(&argv, "-p%u", client->server.port);
    gb_net_argv_add(&argv, "-U0"); /* no UDP */
    gb_net_argv_add(&argv, "-t1"); /* one worker thread */
    gb_net_argv_add(&argv, "-m%" PRIu64, options->memory_bytes / GB_MIB);
    if (geteuid() == 0) {
        gb_net_argv_add(&argv, "-uroot");
    }
    if (rc == 0 && extstore != GB_HIT_EXTSTORE_OFF) {
        rc = add_extstore(client->run, extstore == GB_HIT_EXTSTORE_EAGER, &argv, &client->error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_hit_client_open(client, &argv);
}

/* Returns true if the last line is `expected` or a refusal, which is counted. memcached refuses
 * both sets and gets from the disk if it finds no RAM for the value. */
static bool check_response(struct gb_hit_client *client, const char *expected)
{
    const bool is_refusal = gb_has_prefix(client->line, "SERVER_ERROR ");
    if (is_refusal) {
        client->refused++;
    }
    return is_refusal || strcmp(client->line, expected) == 0;
}

/* Returns GOBLIN_OK for a hit, GOBLIN_MISS, or an error. */
static int get(void *arg, const struct gb_hit_object *object)
{
    struct gb_hit_client *client = &((struct memcached_cache *)arg)->client;
    char command[GB_HIT_KEY_MAX_BYTES + 16];
    snprintf(command, sizeof(command), "get %s\r\n", object->key);
    bool ok = gb_hit_client_request(client, command, NULL);
    int result = GOBLIN_MISS;
    if (ok && gb_has_prefix(client->line, "VALUE ")) {
        ok = gb_hit_client_receive_value(client, object) && gb_hit_client_receive_line(client);
        result = GOBLIN_OK;
    }
    return ok && check_response(client, "END") ? result : gb_hit_client_fail(client, "get");
}

static int put(void *arg, const struct gb_hit_object *object)
{
    struct memcached_cache *cache = arg;
    struct gb_hit_client *client = &cache->client;
    char command[GB_HIT_KEY_MAX_BYTES + 64];
    snprintf(command, sizeof(command), "set %s 0 %" PRIu32 " %" PRIu64 "\r\n", object->key,
             object->ttl_s, object->size_bytes);
    if (!gb_hit_client_request(client, command, object) || !check_response(client, "STORED")) {
        return gb_hit_client_fail(client, "set");
    }
    cache->unpaused_bytes += object->size_bytes;
    while (cache->unpaused_bytes >= GB_MIB / PAUSES_PER_MIB && !gb_interrupt_seen()) {
        cache->unpaused_bytes -= GB_MIB / PAUSES_PER_MIB;
        usleep((useconds_t)(cache->pause_ms * 1000 / PAUSES_PER_MIB));
    }
    return 0;
}

/* Reads the server's version and statistics. `left_disk` and `left_ram` count the objects that were
 * evicted for lack of disk and of RAM. */
static int count(void *arg, struct gb_hit_counters *counters)
{
    struct memcached_cache *cache = arg;
    struct gb_hit_client *client = &cache->client;
    bool ok = gb_hit_client_request(client, "stats\r\n", NULL);
    for (; ok && gb_has_prefix(client->line, "STAT "); ok = gb_hit_client_receive_line(client)) {
        (void)sscanf(client->line, "STAT version%*[ ]%31s", cache->version);
        gb_hit_client_parse(client, "STAT curr_items ", &counters->objects);
        gb_hit_client_parse(client, "STAT extstore_objects_evicted ", &counters->left_disk);
        gb_hit_client_parse(client, "STAT evictions ", &counters->left_ram);
        gb_hit_client_parse(client, "STAT get_extstore ", &counters->drive_hits);
        gb_hit_client_parse(client, "STAT extstore_bytes_written ", &counters->written_bytes);
    }
    ok = ok && strcmp(client->line, "END") == 0;
    return ok ? 0 : gb_hit_client_fail(client, "request for statistics");
}

int gb_hit_memcached_run(const struct gb_hit_run *run, enum gb_hit_extstore extstore,
                         struct gb_hit_row *row)
{
    struct memcached_cache cache = {
        .client = {.run = run, .server.name = "memcached"},
        .pause_ms = extstore == GB_HIT_EXTSTORE_OFF ? 0 : run->options->memcached_pause_ms,
        .version = "?",
    };
    int rc = start_server(&cache.client, extstore);
    if (rc >= 0) {
        rc = gb_hit_replay_part(run, &(struct gb_hit_cache){get, put, count, &cache}, row);
    }
    return gb_hit_client_close(&cache.client, rc, cache.version, row);
}
