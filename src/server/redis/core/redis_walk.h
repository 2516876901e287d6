/* Walks the keys of the client's database in the store, with either index. The transaction's
 * pending writes count too: the keys that they create follow in the last step. Threads: not a
 * loop. */
#ifndef GB_SERVER_REDIS_WALK_H
#define GB_SERVER_REDIS_WALK_H

#include "server/redis/core/redis_call.h"

struct gb_redis_walk {
    struct gb_redis_call *call;
    uint64_t cursor;            /* below 2^53; 0 at the start and after the end */
    uint64_t count;             /* the walk pauses after about so many of the database's keys */
    struct goblin_slice prefix; /* other keys may be skipped */
    void (*visit)(struct gb_redis_walk *walk, struct goblin_slice key,
                  const struct goblin_info *info);
};

/* Continues a walk. Returns false if its cursor is unknown. Errors end the attempt. */
bool gb_redis_walk(struct gb_redis_walk *walk);

#endif
