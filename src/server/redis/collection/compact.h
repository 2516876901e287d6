/*
 * A Redis hash, set or sorted set in the *compact* form, while one command works on it. The stored
 * value is one list of name-value pairs (proto/redis/pairs.h), which a command reads and rewrites
 * whole. Commands reach it through collection.h.
 *
 * Problem: A compact collection that release 0.5 has written can have 200,000 members, and one
 * command can name as many. The command's time must not grow with the product of the two, nor its
 * memory far beyond the stored size.
 *
 * Method: The pairs stay encoded in one buffer, and new ones are appended. Each member has a
 * *position* in an array of offsets into that buffer. A hash table of positions is built once a
 * command has searched a few times.
 *
 * Invariants: A removed member keeps its position until the collection is saved. Stored hashes are
 * in order of insertion, and sorted sets by score and name.
 */
#ifndef GB_SERVER_COMPACT_H
#define GB_SERVER_COMPACT_H

#include "proto/redis/pairs.h"
#include "server/redis/core/redis_reply.h"

#define GB_COMPACT_NONE        SIZE_MAX
#define GB_COMPACT_SPARE_BYTES 1024u /* so that a small change needs no second buffer */

/* With only `call` set, it is empty. */
struct gb_compact {
    struct gb_redis_call *call;

    size_t count;
    size_t positions;
    size_t changes;

    unsigned char *bytes;
    size_t len;
    size_t capacity;
    uint32_t *offsets; /* 0: removed */
    size_t offsets_capacity;
    uint32_t *slots; /* positions plus one */
    size_t slot_count;
    unsigned searches;
};

/* Takes a stored value, from gb_txn_alloc with GB_COMPACT_SPARE_BYTES more. Returns the number of
 * members, or 0 if it is invalid. */
size_t gb_compact_load(struct gb_compact *out, enum gb_redis_type type, unsigned char *bytes,
                       size_t len);
/* Frees its memory before the end of the command, and leaves it empty. */
void gb_compact_close(struct gb_compact *collection);
/* Closes the gaps, puts the members in their stored order, and returns their encoded size. */
size_t gb_compact_arrange(struct gb_compact *collection, enum gb_redis_type type);
void gb_compact_encode(const struct gb_compact *collection, unsigned char *to);

/* Returns the position of a member, or GB_COMPACT_NONE. */
size_t gb_compact_find(struct gb_compact *collection, struct goblin_slice name);
/* The pair is valid until the next gb_compact_set. Its name is NULL if there is no member. */
struct gb_pair gb_compact_at(const struct gb_compact *collection, size_t position);
double gb_compact_score_of(struct gb_pair pair);
/* Replaces the member at a position, or with GB_COMPACT_NONE adds one. */
void gb_compact_set(struct gb_compact *collection, size_t position, struct gb_pair pair);
/* Returns false for GB_COMPACT_NONE. */
bool gb_compact_remove(struct gb_compact *collection, size_t position);

#endif
