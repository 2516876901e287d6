/*
 * A hash, set or sorted set while one command works on it.
 *
 * Problem: A collection of 1 MiB can have 200,000 members, and one command can name as many. Its
 * time must not grow with their product, nor its memory far beyond the stored size.
 *
 * Method: The pairs stay encoded (proto/redis/pairs.h), and new ones are appended. An array has the
 * offset of each *position*. A hash table of positions is built once a command has searched a few
 * times.
 *
 * Invariants: A removed member keeps its position until the collection is saved. Stored hashes are
 * in order of insertion, and sorted sets by score and name.
 */
#ifndef GB_SERVER_COLLECTION_H
#define GB_SERVER_COLLECTION_H

#include "proto/redis/pairs.h"
#include "server/redis/core/redis_reply.h"

#define GB_COLLECTION_NONE SIZE_MAX

/* With only `call` set, it is empty. */
struct gb_collection {
    struct gb_redis_call *call;
    struct gb_redis_key key;
    size_t count;
    size_t positions;
    bool is_changed;

    unsigned char *bytes;
    size_t len;
    size_t capacity;
    uint32_t *offsets; /* 0: removed */
    size_t offsets_capacity;
    uint32_t *slots; /* positions plus one */
    size_t slot_count;
    unsigned searches;
};

/* Reads the collection at argument `i`; an absent one is empty. After false, the reply is
 * written. */
bool gb_collection_open(struct gb_collection *out, struct gb_redis_call *call, size_t i,
                        enum gb_redis_type type);
/* Frees its memory before the end of the command. */
void gb_collection_close(struct gb_collection *collection);
/* Stores any changes, or deletes it if it is empty. After false, the reply is written. */
bool gb_collection_save(struct gb_collection *collection);

/* Returns the position of a member, or GB_COLLECTION_NONE. */
size_t gb_collection_find(struct gb_collection *collection, struct goblin_slice name);
/* The pair is valid until the next gb_collection_set. Its name is NULL if there is no member. */
struct gb_pair gb_collection_at(const struct gb_collection *collection, size_t position);
double gb_collection_score(const struct gb_collection *collection, size_t position);
/* Replaces the member at a position, or with GB_COLLECTION_NONE adds one. */
void gb_collection_set(struct gb_collection *collection, size_t position, struct gb_pair pair);
/* Returns false for GB_COLLECTION_NONE. */
bool gb_collection_remove(struct gb_collection *collection, size_t position);

/* Compares like memcmp, with a prefix before the longer name. */
int gb_collection_compare(struct goblin_slice a, struct goblin_slice b);

#endif
