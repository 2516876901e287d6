/*
 * A storage engine behind the null server: filled when the server starts, asked for every reply.
 * What a client gets from it is what the engine leaves of the wire, with the least server there is.
 */
#ifndef GB_BENCH_NET_ENGINE_H
#define GB_BENCH_NET_ENGINE_H

#include <stddef.h>
#include <stdint.h>

#include "bench/engines/engine.h"
#include "goblin/error.h"

struct gb_net_set;

struct gb_net_engine {
    const struct gb_engine_ops *ops;
    void *engine;
};

/* Puts the set's objects into a new engine below `dir`, which exists, and opens it again to be
 * read. Owns: gb_net_engine_close. Errors: the engine's, explained. Blocks: for as long as that
 * takes. */
int gb_net_engine_open(struct gb_net_engine *engine, const struct gb_engine_ops *ops,
                       const char *dir, uint64_t memory_bytes, const struct gb_net_set *set,
                       struct goblin_error *error);
void gb_net_engine_close(struct gb_net_engine *engine);

/* Has the object's bytes handed to `chunk`, in order. Returns 0; -ENOENT; the engine's errors. */
int gb_net_engine_get(struct gb_net_engine *engine, const struct gb_net_set *set, uint64_t object,
                      gb_engine_chunk_fn chunk, void *arg);

#endif
