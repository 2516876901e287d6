/*
 * A storage engine as the backend of the null server (net_null.h). The engine is filled when the
 * server starts, and read for every response. The null server adds minimal overhead, so a client
 * measures how much of the link's rate the engine can deliver.
 */
#ifndef GB_BENCH_NET_ENGINE_H
#define GB_BENCH_NET_ENGINE_H

#include <stddef.h>
#include <stdint.h>

#include "bench/engines/engine.h"
#include "goblin/error.h"

struct gb_net_null;
struct gb_net_set;

struct gb_net_engine {
    const struct gb_engine_ops *ops;
    void *engine;
};

/*
 * Creates the engine of `null` in the existing directory `dir`, stores the set's objects in it, and
 * reopens it for reading.
 *
 * Owns: release it with gb_net_engine_close.
 *
 * Errors: those of the engine, explained in `error`.
 *
 * Blocks: until all objects are stored and the engine is open.
 */
int gb_net_engine_open(struct gb_net_engine *engine, const struct gb_net_null *null,
                       const char *dir, struct goblin_error *error);
void gb_net_engine_close(struct gb_net_engine *engine);

/* Passes the object's bytes to `chunk`, in order. Returns 0, -ENOENT, or an error of the engine. */
int gb_net_engine_get(struct gb_net_engine *engine, const struct gb_net_set *set, uint64_t object,
                      gb_engine_chunk_fn chunk, void *arg);

#endif
