/*
 * The Goblin object engines, which use libgoblin's public API. goblin-fixed keeps fixed heads as
 * the study did, goblin uses adaptive residency, and goblin-link also sizes heads for a link rate.
 * Their puts survive a kill. goblin-unsafe gives that up, as RocksDB does without its log.
 */
#include "base/explain.h"
#include "bench/engines/engine.h"
#include "bench/engines/goblin_db.h"
#include "bench/util/scratch.h"

#include <goblin/goblin.h>
#include <goblin/reader.h>
#include <goblin/stats.h>
#include <goblin/writer.h>

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PUT_WHOLE_MAX_BYTES = 4 << 20, /* larger values are streamed */
    LINK_MIN_BPS = 1000000,        /* slower links are ignored: any head keeps them busy */
    ROUNDING_BYTES = 4096,
    SPARE_BYTES = 512 << 20,
};

struct goblin_engine {
    struct goblin *store;
    struct goblin_reader *reader; /* NULL while populating */
};

struct goblin_get {
    const struct gb_engine_get *get;
    /* Set once a chunk has been read from the device. */
    bool disk;
};

static int goblin_engine_close(void *engine)
{
    struct goblin_engine *goblin = engine;
    goblin_reader_destroy(goblin->reader);
    int rc = gb_goblin_db_close(goblin->store);
    free(goblin);
    return rc;
}

/* Returns the size for a new store: space for every value with its headers and rounding, plus slack
 * for the segments that several lanes are filling. */
static uint64_t goblin_disk_bytes(const struct gb_engine_config *config)
{
    return config->bytes + config->bytes / 16 + config->objects * ROUNDING_BYTES + SPARE_BYTES;
}

/* Opens the store with the engine's own `options`, and those that follow from `config`. */
static int goblin_engine_open(void **engine, const struct gb_engine_config *config,
                              enum gb_engine_phase phase, struct goblin_options options,
                              struct goblin_error *error)
{
    struct goblin_engine *goblin = calloc(1, sizeof(*goblin));
    if (!goblin) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    options.create = phase == GB_ENGINE_POPULATE;
    if (options.create) {
        options.size_bytes = config->disk_bytes ? config->disk_bytes : goblin_disk_bytes(config);
    }
    options.mode = config->keeps_all ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
    options.lanes = options.create ? config->workers : 0;
    options.memory_bytes = config->memory_bytes;
    options.first_chunk_bytes = (uint32_t)config->first_chunk_bytes;
    if (options.residency == GOBLIN_RESIDENCY_ADAPTIVE) {
        options.head_bytes = (uint32_t)config->min_head_bytes;
        options.link_rate_bps = config->link_rate_bps < LINK_MIN_BPS ? 0 : config->link_rate_bps;
    }
    int rc = gb_goblin_db_open(&goblin->store, config->dir, &options, error);
    if (rc >= 0 && phase != GB_ENGINE_POPULATE) {
        rc = goblin_reader_create(&goblin->reader, goblin->store, NULL);
        if (rc < 0) {
            gb_explain_set(error, "%s", goblin_strerror(rc));
        }
    }
    if (rc < 0) {
        goblin_engine_close(goblin);
        return rc;
    }
    *engine = goblin;
    return 0;
}

static int goblin_fixed_open(void **engine, const struct gb_engine_config *config,
                             enum gb_engine_phase phase, struct goblin_error *error)
{
    const struct goblin_options options = {.residency = GOBLIN_RESIDENCY_FIXED};
    return goblin_engine_open(engine, config, phase, options, error);
}

static int goblin_link_open(void **engine, const struct gb_engine_config *config,
                            enum gb_engine_phase phase, struct goblin_error *error)
{
    const struct goblin_options options = {.residency = GOBLIN_RESIDENCY_ADAPTIVE};
    return goblin_engine_open(engine, config, phase, options, error);
}

static int goblin_adaptive_open(void **engine, const struct gb_engine_config *config,
                                enum gb_engine_phase phase, struct goblin_error *error)
{
    struct gb_engine_config without_link = *config;
    without_link.link_rate_bps = 0;
    return goblin_link_open(engine, &without_link, phase, error);
}

static int goblin_unsafe_open(void **engine, const struct gb_engine_config *config,
                              enum gb_engine_phase phase, struct goblin_error *error)
{
    const struct goblin_options options = {.lose_writes_on_kill = true};
    struct gb_engine_config without_link = *config;
    without_link.link_rate_bps = 0;
    return goblin_engine_open(engine, &without_link, phase, options, error);
}

/* Writes a large value through a streaming writer, GB_ENGINE_PIECE_BYTES at a time. */
static int goblin_stream(struct goblin *store, struct goblin_slice key,
                         const struct gb_engine_value *value)
{
    struct goblin_writer *writer = NULL;
    int rc = goblin_writer_begin(&writer, store, key, value->size, NULL);
    if (rc < 0) {
        return rc;
    }
    for (uint64_t offset = 0; offset < value->size; offset += GB_ENGINE_PIECE_BYTES) {
        uint64_t left = value->size - offset;
        size_t len = left < GB_ENGINE_PIECE_BYTES ? (size_t)left : GB_ENGINE_PIECE_BYTES;
        const void *data = value->window(value->arg, offset, len);
        rc = data ? goblin_writer_write(writer, data, len) : -ENOMEM;
        if (rc < 0) {
            goblin_writer_abort(writer);
            return rc;
        }
    }
    return goblin_writer_commit(writer, NULL);
}

static int goblin_engine_put(void *engine, unsigned worker, const struct gb_engine_key *key,
                             const struct gb_engine_value *value)
{
    (void)worker;
    struct goblin_engine *goblin = engine;
    struct goblin_slice name = {key->data, key->len};
    int rc;
    if (value->size > PUT_WHOLE_MAX_BYTES) {
        rc = goblin_stream(goblin->store, name, value);
    } else {
        struct goblin_slice bytes = {value->window(value->arg, 0, (size_t)value->size),
                                     (size_t)value->size};
        rc = bytes.data ? goblin_put(goblin->store, name, bytes, NULL, NULL) : -ENOMEM;
    }
    if (rc < 0 && rc != -ENOSPC) { /* the caller decides whether a full store is an error */
        fprintf(stderr, "goblin: put: %s\n", goblin_strerror(rc));
    }
    return rc < 0 ? rc : 0;
}

static int goblin_barrier(void *engine, struct goblin_error *error)
{
    struct goblin_engine *goblin = engine;
    int rc = goblin_sync(goblin->store);
    if (rc < 0) {
        gb_explain_set(error, "goblin: sync: %s", goblin_strerror(rc));
        return rc;
    }
    return 0;
}

static int goblin_warm(void *engine)
{
    struct goblin_engine *goblin = engine;
    gb_goblin_db_warm(goblin->store);
    return 0;
}

static int goblin_on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct goblin_get *state = arg;
    state->get->chunk(state->get->arg, chunk->data, chunk->len);
    state->disk = state->disk || !chunk->resident;
    return GOBLIN_CHUNK_DONE;
}

static int goblin_engine_get(void *engine, const struct gb_engine_get *get)
{
    struct goblin_engine *goblin = engine;
    struct goblin_get state = {.get = get};
    struct goblin_request request = {
        .key = {get->key->data, get->key->len},
        .flags = get->quiet ? GOBLIN_GET_QUIET : 0,
        .on_chunk = goblin_on_chunk,
        .arg = &state,
    };
    int rc = goblin_get(goblin->reader, &request);
    if (rc < 0) {
        fprintf(stderr, "goblin: get: %s\n", goblin_strerror(rc));
        return rc;
    }
    if (rc == GOBLIN_MISS) {
        return GB_ENGINE_MISS;
    }
    return state.disk ? GB_ENGINE_DISK : GB_ENGINE_RAM;
}

static void goblin_engine_stats(void *engine, struct gb_engine_stats *stats)
{
    struct goblin_engine *goblin = engine;
    struct goblin_stats store_stats;
    goblin_stats(goblin->store, &store_stats);
    *stats = (struct gb_engine_stats){
        .known = true,
        .device_reads = store_stats.device_reads,
        .device_read_bytes = store_stats.device_read_bytes,
        .device_writes = store_stats.device_writes,
        .device_write_bytes = store_stats.device_write_bytes,
        .promotions = store_stats.promotions,
        .arena_moved_bytes = store_stats.arena_moved_bytes,
        .memory_used_bytes = store_stats.memory_used_bytes,
        .counted_write_bytes = store_stats.device_write_bytes,
        .counted_user_bytes = store_stats.put_bytes + store_stats.put_key_bytes,
        .live_bytes = store_stats.live_user_bytes,
        .disk_used_bytes = store_stats.disk_used_bytes,
        .disk_file_bytes = store_stats.disk_file_bytes,
    };
}

#define GOBLIN_OPERATIONS                                                                          \
    .keeps_bytes = true, .load_factor = 1.1, .disk_factor = 1.2, .put = goblin_engine_put,         \
    .barrier = goblin_barrier, .warm = goblin_warm, .get = goblin_engine_get,                      \
    .stats = goblin_engine_stats, .close = goblin_engine_close

const struct gb_engine_ops gb_engine_goblin_fixed = {
    .name = "goblin-fixed",
    .describe = "libgoblin with the study's policy: a 16 KiB head of everything",
    .open = goblin_fixed_open,
    GOBLIN_OPERATIONS,
};
const struct gb_engine_ops gb_engine_goblin = {
    .name = "goblin",
    .describe = "libgoblin as it comes: adaptive residency in the same budget",
    .open = goblin_adaptive_open,
    GOBLIN_OPERATIONS,
};
const struct gb_engine_ops gb_engine_goblin_link = {
    .name = "goblin-link",
    .describe = "adaptive residency that is told the study's --link-rate",
    .open = goblin_link_open,
    GOBLIN_OPERATIONS,
};
const struct gb_engine_ops gb_engine_goblin_unsafe = {
    .name = "goblin-unsafe",
    .describe = "goblin with lose_writes_on_kill, like RocksDB without its log",
    .open = goblin_unsafe_open,
    GOBLIN_OPERATIONS,
};
