/*
 * Holds a Redis hash, set or sorted set in memory while one command works on it, if the collection
 * is stored in the *compact* form. That form is one list of name-value *pairs*
 * (proto/redis/pairs.h), which a command reads and rewrites whole. The value of a pair is a hash
 * field's value, a sorted set's score, or empty for a set.
 *
 * Problem: Collections above 16 KiB are normally converted to another form. But a compact one that
 * release 0.5 has written can have 200,000 members, and one command can name as many. The command's
 * time must not grow with the product of the two, nor its memory far beyond the stored size.
 *
 * Method: The pairs stay encoded in one buffer, and new or changed ones are appended. Each member
 * has a *position* in an array of offsets into that buffer. The first few searches are linear, and
 * then a hash table of positions is built.
 *
 * For example, after loading a, b and c, removing b and setting a again, the buffer holds the pairs
 * a b c a. Position 0 points to the second a, position 1 is a gap, and position 2 points to c. To
 * save the collection, gb_compact_arrange closes the gap, and gb_compact_encode writes a and c.
 *
 * Invariants: Positions do not change before gb_compact_arrange. Stored hashes are in order of
 * insertion, and sorted sets by score and name.
 *
 * Memory comes from the command's transaction. If an allocation fails, the transaction is repeated
 * or fails, and gb_compact_set does nothing. Most commands use this file through collection.h.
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

    size_t count;     /* of members */
    size_t positions; /* entries of `offsets`, with the gaps */
    size_t changes;   /* calls of gb_compact_set */

    unsigned char *bytes; /* the encoded pairs */
    size_t len;
    size_t capacity;
    uint32_t *offsets; /* for each position, where its pair is in `bytes`; 0: removed */
    size_t offsets_capacity;
    uint32_t *slots; /* the hash table, or NULL; a slot has a position plus one, or 0 */
    size_t slot_count;
    unsigned searches; /* made without the hash table */
};

/* Takes ownership of a stored value of `len` bytes. It must come from gb_txn_alloc, with space for
 * GB_COMPACT_SPARE_BYTES more. Returns the number of members, or 0 if the value is invalid. */
size_t gb_compact_load(struct gb_compact *out, enum gb_redis_type type, unsigned char *bytes,
                       size_t len);
/* Frees its memory before the end of the command, and leaves it empty. */
void gb_compact_close(struct gb_compact *collection);
/* Closes the gaps, puts the members in their stored order, and returns their encoded size. */
size_t gb_compact_arrange(struct gb_compact *collection, enum gb_redis_type type);
/* Writes the stored value, of the size that gb_compact_arrange has returned. */
void gb_compact_encode(const struct gb_compact *collection, unsigned char *to);

/* Returns the position of a member, or GB_COMPACT_NONE. */
size_t gb_compact_find(struct gb_compact *collection, struct goblin_slice name);
/* The pair is valid until the next gb_compact_set. Its name is NULL if there is no member. */
struct gb_pair gb_compact_at(const struct gb_compact *collection, size_t position);
/* Decodes the score from the pair of a sorted set. */
double gb_compact_score_of(struct gb_pair pair);
/* Replaces the member at a position, or with GB_COMPACT_NONE adds one. */
void gb_compact_set(struct gb_compact *collection, size_t position, struct gb_pair pair);
/* Removes the member at a position. Returns false if there is none, as for GB_COMPACT_NONE. */
bool gb_compact_remove(struct gb_compact *collection, size_t position);

#endif
