/* Opens the server's store, resizing a cache first if necessary. */
#include <errno.h>
#include <stdlib.h>

#include <goblin/capacity.h>
#include <goblin/resize.h>
#include <goblin/stats.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/mapping.h"
#include "base/modes.h"
#include "server/server_internal.h"
#include "server/store_options.h"

/* The capacity is computed for keys of this length, with a TTL, that share their first half with a
 * neighbour. The values have one byte, with which the fewest objects fit. */
#define KEY_BYTES           20u
/* The disk space of such an object besides its value. */
#define RECORD_BYTES        (110u + 2 * KEY_BYTES)
/* The part of a full disk that holds live records. */
#define LIVE_PERCENT        85u
/* The smallest reader of a loop. */
#define READER_BUFFERS_MIN  1u
#define READER_REQUESTS_MIN 16u

struct resizing {
    struct gb_log *log;
    uint64_t next_percent;
};

static void log_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct resizing *resizing = arg;
    uint64_t percent = done_bytes / (total_bytes / 100 + 1);
    if (percent >= resizing->next_percent) {
        const struct gb_log_field field[] = {GB_LOG_NUMBER("percent", percent)};
        gb_log_event(resizing->log, GOBLIN_LOG_INFO, "resizing", field, 1);
        resizing->next_percent = percent + 10;
    }
}

/* Logs the downtime, and how many objects the open kept and dropped. */
static void log_start(struct gb_server *server, const struct goblin_stats *stats)
{
    /* Includes expired objects that have already been removed. */
    uint64_t found = stats->objects + stats->left_expired;
    const struct gb_log_field known = GB_LOG_NUMBER("downtime_ms", stats->downtime_ms);
    const struct gb_log_field unknown = GB_LOG_TEXT("downtime_ms", "unknown");
    const struct gb_log_field fields[] = {
        stats->downtime_ms > 0 ? known : unknown,
        GB_LOG_NUMBER("objects_kept", found - gb_min(found, stats->expired_at_open)),
        GB_LOG_NUMBER("objects_dropped",
                      stats->downtime_dropped + stats->crash_dropped + stats->expired_at_open),
        GB_LOG_NUMBER("objects_expired", stats->expired_at_open),
    };
    gb_log_always(server->log, GOBLIN_LOG_INFO, "opened", fields,
                  stats->expired_at_open > 0 ? 4 : 3);
}

/* Returns how many objects the store's memory can index beside the loops' readers. */
static uint64_t capacity_objects(struct gb_server *server)
{
    const struct goblin_workload workload = {
        .value_bytes = 1,
        .key_bytes = KEY_BYTES,
        .shared_key_bytes = KEY_BYTES / 2,
        .readers = server->sizing.loops,
        .reader_buffers = server->sizing.reader.buffers,
        .reader_requests = server->sizing.reader.requests,
        .expires = true,
    };
    uint64_t objects = 0;
    int rc = goblin_capacity(server->store, &workload, &objects);
    GB_ASSERT(rc == GOBLIN_OK);
    return objects;
}

/* Logs how many objects fit, and the mean value size from which they would fill the disk. A cluster
 * is limited by its quota instead, so a node logs this only on request. */
static void log_capacity(struct gb_server *server, const struct goblin_stats *stats)
{
    if (server->options.node_memory_bytes != 0 && !gb_log_wants(server->log, GOBLIN_LOG_INFO)) {
        return;
    }
    const uint64_t objects = capacity_objects(server);
    const uint64_t disk_each = stats->disk_bytes / 100 * LIVE_PERCENT / gb_max(objects, 1);
    const struct gb_log_field fields[] = {
        GB_LOG_NUMBER("objects", stats->objects),
        GB_LOG_NUMBER("memory_indexes_about", objects),
        GB_LOG_NUMBER("with_key_bytes", KEY_BYTES),
        GB_LOG_NUMBER("disk_fills_from_value_bytes", disk_each - gb_min(disk_each, RECORD_BYTES)),
    };
    gb_log_always(server->log, GOBLIN_LOG_INFO, "capacity", fields, GB_ARRAY_LEN(fields));
}

static enum goblin_mode mode_of(const struct goblin_stats *stats)
{
    if (stats->volatile_mode != 0) {
        return GOBLIN_MODE_VOLATILE;
    }
    return stats->store_mode != 0 ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
}

static void log_creation(struct gb_server *server, const struct goblin_options *options,
                         const struct goblin_stats *stats)
{
    const struct gb_log_field fields[] = {
        GB_LOG_TEXT("store", options->dirs[0]),
        GB_LOG_TEXT("mode", gb_modes_name(mode_of(stats))),
        GB_LOG_NUMBER("size_bytes", stats->disk_bytes),
    };
    gb_log_always(server->log, GOBLIN_LOG_INFO, "created", fields, 3);
}

/* Opens the cache as it is, which takes an empty directory in place of a lost drive. */
static int adopt_new_drives(const struct goblin_options *options, struct goblin_error *error)
{
    struct goblin_options unchanged = *options;
    struct goblin *store = NULL;
    unchanged.size_bytes = 0;
    unchanged.create = false;
    unchanged.readd_drives = true;
    unchanged.mode = GOBLIN_MODE_CACHE;
    const int rc = goblin_open(&store, &unchanged, error);
    if (rc < 0) {
        return rc;
    }
    return goblin_close(store);
}

/* Resizes a cache to the size, drives and mode in the options. Returns GOBLIN_MISS if there is no
 * store, a negative error if the server must not start, and otherwise GOBLIN_OK. */
static int adapt_store(struct gb_server *server, const struct goblin_options *options,
                       struct goblin_error *error)
{
    struct resizing resizing = {.log = server->log};
    struct goblin_resize_result result = {.dropped = 0};
    struct goblin_resize_options resize = {.store = options,
                                           .on_progress = log_progress,
                                           .arg = &resizing,
                                           .check_only = true,
                                           .caches_only = true,
                                           .mode = server->options.requested_mode,
                                           .result = &result};
    /* The first call only checks whether there is anything to change. */
    int rc = goblin_resize(&resize, error);
    if (rc == -ENOENT) {
        return GOBLIN_MISS;
    }
    if (rc != GOBLIN_OK) {
        /* Leave other errors to goblin_open, which explains them. */
        return rc == GOBLIN_EOPTION ? rc : GOBLIN_OK;
    }
    resize.check_only = false;
    rc = goblin_resize(&resize, error);
    if (rc == GOBLIN_ENOTSTORE && options->create &&
        adopt_new_drives(options, &(struct goblin_error){}) >= 0) {
        rc = goblin_resize(&resize, error);
    }
    if (rc == GOBLIN_OK || result.dropped > 0) {
        const struct gb_log_field field[] = {GB_LOG_NUMBER("objects_dropped", result.dropped)};
        gb_log_always(server->log, GOBLIN_LOG_INFO, "resized", field, 1);
    }
    return rc == -ENOENT ? GOBLIN_OK : rc;
}

void gb_server_explain_missing_store(const struct gb_server_options *options,
                                     struct goblin_error *error)
{
    if (options->no_create_flag != NULL) {
        gb_explain_set(error,
                       "%s: no store here, and %s is set; check that the drive is mounted, or "
                       "create the store with goblin init",
                       options->store.dirs[0], options->no_create_flag);
    }
}

/* Returns whether the store grants a reader to each loop. Other errors than a lack of memory are
 * left to the loops. */
static bool readers_fit(struct gb_server *server)
{
    struct goblin_reader **readers = calloc(server->sizing.loops, sizeof(struct goblin_reader *));
    unsigned count = 0;
    int rc = 0;
    while (readers != NULL && rc >= 0 && count < server->sizing.loops) {
        rc = goblin_reader_create(&readers[count++], server->store, &server->sizing.reader);
    }
    while (count > 0) {
        goblin_reader_destroy(readers[--count]);
    }
    free(readers);
    return rc != -ENOMEM;
}

/* Makes the loops' readers smaller if keys occupy their memory. That happens if the store was
 * filled with fewer loops, by another program, or by a release that reserved less. */
static void fit_readers(struct gb_server *server)
{
    struct goblin_reader_options *reader = &server->sizing.reader;
    const unsigned planned = reader->buffers;
    while (reader->buffers > READER_BUFFERS_MIN && !readers_fit(server)) {
        reader->buffers = (unsigned)gb_max(reader->buffers / 2, READER_BUFFERS_MIN);
        reader->requests = (unsigned)gb_max(reader->requests / 2, READER_REQUESTS_MIN);
    }
    if (reader->buffers < planned) {
        const struct gb_log_field field[] = {GB_LOG_TEXT(
            "text", "keys fill the memory, so reads get fewer buffers; increase --memory")};
        gb_log_event(server->log, GOBLIN_LOG_WARN, "sizing", field, 1);
    }
}

/* Opens or creates the store, and keeps the record of its creator (creator.h) on all drives. */
static int open_with_creator(struct gb_server *server, const struct goblin_options *options,
                             bool is_new, struct goblin_error *error)
{
    const enum gb_creator own = server->options.creator;
    const bool creates = is_new && options->create;
    enum gb_creator creator = creates ? own : gb_creator_read(options);
    if (creator == GB_CREATOR_SERVE && own != GB_CREATOR_SERVE) {
        creator = GB_CREATOR_NONE; /* this start has chosen the mode */
    }
    if (creates) {
        gb_creator_prepare(options, creator); /* first, so that no kill leaves a store without it */
    }
    const int rc = goblin_open(&server->store, options, error);
    if (rc >= 0) {
        gb_creator_write(options, creator);
    } else if (creates && rc != -EBUSY) {
        gb_creator_write(options, GB_CREATOR_NONE);
    }
    return rc;
}

/* Outside cache mode, clients would take the objects that a restore has not reached for deleted. */
static int check_restored(const struct gb_server *server, const struct goblin_stats *stats,
                          struct goblin_error *error)
{
    const struct gb_server_options *options = &server->options;
    if (stats->restore_unfinished == 0 || stats->store_mode == 0 || options->store.degraded ||
        options->create_backend != nullptr) {
        return GOBLIN_OK;
    }
    return gb_explain_fail(error, -ENODATA,
                           "%.250s: a restore did not finish; repeat it with --overwrite, accept "
                           "the store with goblin check --repair, or serve it with --degraded",
                           options->store.dirs[0]);
}

int gb_server_open_store(struct gb_server *server, struct goblin_error *error)
{
    struct goblin_options options = server->options.store;
    if (options.log == NULL) {
        options.log = gb_log_engine;
        options.log_arg = server->log;
    }
    gb_store_options_complete(&options, (uint32_t)server->options.origin.page_bytes);
    int existed = adapt_store(server, &options, error);
    int rc = existed;
    if (existed >= 0) {
        rc = open_with_creator(server, &options, existed == GOBLIN_MISS, error);
    }
    gb_mapping_trim_heaps(); /* the allocator would keep what a resize or a recovery has freed */
    if (rc < 0) {
        gb_memory_advice_explain(&server->advice, rc, error);
    }
    if (existed == GOBLIN_MISS && rc == -ENOENT) {
        gb_server_explain_missing_store(&server->options, error);
    }
    if (rc >= 0) {
        struct goblin_stats stats;
        goblin_stats(server->store, &stats);
        server->context.mode = mode_of(&stats);
        server->context.disk_bytes = stats.disk_bytes;
        server->context.value_limit_bytes = stats.disk_bytes / 2;
        if (existed == GOBLIN_MISS) {
            log_creation(server, &options, &stats);
        }
        log_start(server, &stats);
        log_capacity(server, &stats);
        if (stats.store_mode != 0 && stats.memory_used_bytes > stats.memory_budget_bytes / 2) {
            fit_readers(server);
        }
        rc = check_restored(server, &stats, error);
    }
    return rc;
}
