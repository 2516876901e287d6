/*
 * The interface through which a Redis command reads and changes a *collection*: a hash, a set or a
 * sorted set. A *member* is one field of a hash, or one element of a set. Its *rank* is its
 * position in the collection's order, from 0; a sorted set is ordered by score.
 *
 * The interface hides the two stored forms. A collection is *compact*, one list of all its members
 * that is rewritten whole (compact.h), until a change leaves it above 16 KiB. From then on it is
 * *large*: a stack of *levels*, sorted lists of changes, so that a command reads and writes only a
 * little of it (large.h).
 *
 * A command opens a collection, changes it in one of three ways, and saves it:
 * - It changes one member, after gb_collection_find.
 * - It changes the members that its arguments name, in the order of gb_collection_next_argument.
 * - It removes members that gb_collection_at returns, in rising order of their ranks, or a range.
 *
 * For example, SREM key a b c can be written like this, without the checks of results:
 *
 *     gb_collection_open(&set, call, 1, GB_REDIS_SET);
 *     gb_collection_expect_arguments(&set, 2, 1);
 *     while ((i = gb_collection_next_argument(&set)) != 0) {
 *         member = gb_collection_find(&set, gb_redis_arg(call, i));
 *         gb_collection_remove(&set, &member);
 *     }
 *     gb_collection_save(&set);
 *
 * The command runs in an *attempt*, one try of its transaction (txn/txn.h). Any call here can end
 * the attempt, for example because it lacks memory or would have to wait for the drive. The
 * attempt's writes are then discarded, and the command is repeated or fails. For the rest of an
 * ended attempt, members appear absent and changes do nothing. If a function that opens, checks or
 * saves a collection returns false, the command just returns: its error reply has been written, or
 * its attempt has ended.
 */
#ifndef GB_SERVER_COLLECTION_H
#define GB_SERVER_COLLECTION_H

#include "server/redis/collection/compact.h"
#include "server/redis/collection/large.h"

/* The limit on a collection's size, counted as in the compact form. 64 MiB of names and values fit,
 * with a million scores. */
#define GB_COLLECTION_MAX_BYTES  (80 * GB_MIB)
#define GB_COLLECTION_TAKE_BYTES (256 * GB_KIB)      /* see gb_collection_take */
#define GB_COLLECTION_HASHES     (UINT64_C(1) << 32) /* the hash of a name is below this */

/* The member that the current argument names, when the arguments are visited in sorted order.
 * Several arguments with the same name become one change, from `stored` to `latest`. */
struct gb_current_name {
    struct goblin_slice name; /* NULL: none */
    struct gb_member stored;  /* before the command */
    struct gb_member latest;  /* after the arguments so far */
};

struct gb_collection {
    struct gb_redis_call *call;
    struct gb_redis_key key;
    size_t count; /* the number of members, with the command's changes */
    bool is_changed;
    struct gb_compact compact;
    struct gb_large *large; /* NULL: it is compact */
    /* The state of gb_collection_next_argument. */
    struct {
        uint64_t *sorted; /* hash << 32 | position, for each name; NULL: they are not sorted */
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
/* Frees the memory of a collection that has only been read, before the end of the command. */
void gb_collection_close(struct gb_collection *collection);
/* Stores any changes, or deletes the key if no member is left. Only `count` is valid afterwards. */
bool gb_collection_save(struct gb_collection *collection);
/* Stores the large collection at argument 1 under the key `to`, for COPY and RENAME. */
bool gb_collection_copy(struct gb_redis_call *call, enum gb_redis_type type, struct gb_txn_key *to,
                        enum gb_large_use use);
/* Gives a compact collection the large form. Its members become changes to an empty large one. */
bool gb_collection_convert(struct gb_collection *collection, enum gb_large_use use);
/* Replies with an error and returns false if a large collection has grown beyond its limit. */
bool gb_collection_check_size(struct gb_collection *collection);

/* Announces that the command will change the members named by every `step`th argument from `first`
 * on. */
bool gb_collection_expect_arguments(struct gb_collection *collection, size_t first, size_t step);
/* Returns the position of the next such argument, or 0 after the last. The arguments may be
 * returned in any order, but those with equal names keep their order. Call it until it returns 0,
 * because that last call records the last change. */
size_t gb_collection_next_argument(struct gb_collection *collection);

/* Looks up a member. Once the command has changed the collection, `name` must be the current
 * argument. */
struct gb_member gb_collection_find(struct gb_collection *collection, struct goblin_slice name);
/* Replaces `old`, which may be absent, by `member`. The value of a hash's field is not always
 * copied, so it must last as long as the command. */
void gb_collection_set(struct gb_collection *collection, const struct gb_member *old,
                       struct gb_member member);
/* Returns false for an absent member. */
bool gb_collection_remove(struct gb_collection *collection, const struct gb_member *member);
/* Removes the members of a sorted set from rank `start` to before `end`. */
void gb_collection_remove_ranks(struct gb_collection *zset, size_t start, size_t end);

/* ---- order (collection_order.c) ------------------------------------------------------------- */

/* Returns the member at a rank. Ranks are those from before the command's removals. Reading
 * consecutive ranks is cheap. */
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
    bool is_after; /* the point is after the members that equal it, and not before them */
};

/* Returns the number of members before a point. A name alone assumes that all scores are equal. */
size_t gb_collection_rank(struct gb_collection *zset, struct gb_collection_bound bound);

/* A request to visit the members whose names hash to a number from `from` to before `to`. The hash
 * of a name does not depend on the other members, so a hash can serve as the cursor of HSCAN. */
struct gb_collection_scan {
    uint64_t from;
    uint64_t to;    /* at most GB_COLLECTION_HASHES */
    uint64_t count; /* stop after this many members, but never between two with the same hash */
    bool (*visit)(void *arg, const struct gb_member *member); /* false abandons the scan */
    void *arg;
};

/* Returns the hash at which to continue; at the end, `to`. */
uint64_t gb_collection_scan(struct gb_collection *collection, struct gb_collection_scan scan);

/* Writes the value of a hash's field to the reply, and reads it first if it is not in memory. */
void gb_collection_reply_value(struct gb_redis_call *call, const struct gb_member *field);

#endif
