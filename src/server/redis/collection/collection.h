/*
 * A hash, set or sorted set while one command works on it, in either of its two forms. It is
 * *compact* (compact.h) until a change leaves it above 16 KiB, and *large* (large.h) from then on.
 *
 * A command opens a collection, changes it in one of three ways, and saves it:
 * - one member, after gb_collection_find;
 * - the members in its arguments, in the order of gb_collection_next_argument;
 * - by removing members that gb_collection_at returns, in rising order of their ranks, or a range.
 *
 * Once the attempt has ended, members appear absent and changes do nothing. After a result of
 * false, the reply has been written.
 */
#ifndef GB_SERVER_COLLECTION_H
#define GB_SERVER_COLLECTION_H

#include "server/redis/collection/compact.h"
#include "server/redis/collection/large.h"

/* Counted as in the compact form: 64 MiB of names and values fit, with a million scores. */
#define GB_COLLECTION_MAX_BYTES  (80 * GB_MIB)
#define GB_COLLECTION_TAKE_BYTES (256 * GB_KIB)
#define GB_COLLECTION_HASHES     (UINT64_C(1) << 32)

/* The name at which the sorted arguments are. Its repeats become one change. */
struct gb_current_name {
    struct goblin_slice name; /* NULL: none */
    struct gb_member stored;
    struct gb_member latest;
};

struct gb_collection {
    struct gb_redis_call *call;
    struct gb_redis_key key;
    size_t count;
    bool is_changed;
    struct gb_compact compact;
    struct gb_large *large; /* NULL: it is compact */
    struct {
        uint64_t *sorted; /* the hash of each name above its position; NULL: in their own order */
        size_t first;
        size_t step;
        size_t taken;
        uint32_t serial; /* how many names precede the current one in the command */
    } arguments;
    struct gb_current_name current;
};

/* Makes an empty collection that will replace the key's value. */
void gb_collection_init(struct gb_collection *out, struct gb_redis_call *call,
                        struct gb_txn_key *key, enum gb_redis_type type);
/* Opens the collection at argument `i`; an absent one is empty. */
bool gb_collection_open(struct gb_collection *out, struct gb_redis_call *call, size_t i,
                        enum gb_redis_type type);
/* The same, for a command that reads all members. */
bool gb_collection_open_all(struct gb_collection *out, struct gb_redis_call *call, size_t i,
                            enum gb_redis_type type);
/* Frees the memory of one that has only been read, before the end of the command. */
void gb_collection_close(struct gb_collection *collection);
/* Stores any changes, or deletes it if it is empty. Only `count` is valid afterwards. */
bool gb_collection_save(struct gb_collection *collection);
/* Stores the large collection at argument 1 under another key. */
bool gb_collection_copy(struct gb_redis_call *call, enum gb_redis_type type, struct gb_txn_key *to,
                        enum gb_large_use use);
/* Gives a compact collection the large form, with its members as changes. */
bool gb_collection_convert(struct gb_collection *collection, enum gb_large_use use);
/* Checks the size of a large collection. */
bool gb_collection_check_size(struct gb_collection *collection);

/* Announces changes of the names at every `step`th argument from `first`. */
bool gb_collection_expect_arguments(struct gb_collection *collection, size_t first, size_t step);
/* Returns the position of the next, or 0. Those with equal names keep their order. Call it until
 * it returns 0. */
size_t gb_collection_next_argument(struct gb_collection *collection);

/* After a change, only for the name of the current argument. */
struct gb_member gb_collection_find(struct gb_collection *collection, struct goblin_slice name);
/* Replaces `old`, which may be absent. A hash's value must last as long as the command. */
void gb_collection_set(struct gb_collection *collection, const struct gb_member *old,
                       struct gb_member member);
/* Returns false for an absent member. */
bool gb_collection_remove(struct gb_collection *collection, const struct gb_member *member);
/* Removes the members of a sorted set from rank `start` to before `end`. */
void gb_collection_remove_ranks(struct gb_collection *zset, size_t start, size_t end);

/* ---- order (collection_order.c) ------------------------------------------------------------- */

/* Ranks are those from before the command's removals. The next rank is cheap. */
struct gb_member gb_collection_at(struct gb_collection *collection, size_t rank);
/* Returns *count members from `rank` on that stay valid until `heap` is freed, or NULL. Lowers
 * *count if their names exceed GB_COLLECTION_TAKE_BYTES. */
struct gb_member *gb_collection_take(struct gb_collection *collection, size_t rank, size_t *count,
                                     struct gb_txn_heap *heap);

/* A point in a sorted set. */
struct gb_collection_bound {
    enum { GB_BOUND_SCORE, GB_BOUND_NAME, GB_BOUND_MEMBER } kind; /* the last has both */
    double score;
    struct goblin_slice name;
    bool is_after; /* the members that equal it */
};

/* Returns the number of members before a point. A name alone assumes that all scores are equal. */
size_t gb_collection_rank(struct gb_collection *zset, struct gb_collection_bound bound);

/* Visits members by the hashes of their names, which no other change affects. */
struct gb_collection_scan {
    uint64_t from;
    uint64_t to;    /* at most GB_COLLECTION_HASHES */
    uint64_t count; /* stop at the next hash after this many */
    bool (*visit)(void *arg, const struct gb_member *member); /* false abandons the scan */
    void *arg;
};

/* Returns the hash at which to continue; at the end, `to`. */
uint64_t gb_collection_scan(struct gb_collection *collection, struct gb_collection_scan scan);

/* Writes the value of a hash's field. */
void gb_collection_reply_value(struct gb_redis_call *call, const struct gb_member *field);

#endif
