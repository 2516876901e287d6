/*
 * A *large* Redis hash, set or sorted set, one that has grown beyond 16 KiB, while one command
 * works on it (ADR 63). Commands reach it through collection.h.
 *
 * Problem: A command on one member must neither read nor write a million of them.
 *
 * Method: As in an LSM tree, the collection is a stack of *levels*, sorted lists of entries
 * (proto/redis/levels.h), and the newest entry for a name wins. Level 0 is the oldest. The top
 * level, the *journal*, is in the *root*, the object under the user's key. The other levels, the
 * *tables*, are separate objects that never change. A small change rewrites only the root, which
 * mostly has 4 KiB. Tables belong to *classes* of size: below 48 KiB, below 768 KiB, below 12 MiB,
 * and larger. A full journal is merged with the tables up to its own class into a new table.
 *
 * A level has its entries in the *order* of their names' hashes, and for a sorted set also in the
 * order of their scores. A command's changes collect in memory until they are *flushed*, that is,
 * merged into the levels.
 *
 * Each entry has an *effect*: it adds a member (+1), replaces it (0) or removes it (-1). A member's
 * *rank*, the number of members below it, is thus a sum over the levels, and needs no walk. For
 * example, a table {+a +b +c} under a journal {-a +d} has 2 - 1 members below c.
 *
 * A store that is full refuses new data, but removals must still succeed. Their tables may use the
 * *reserve*, space that the store keeps back for writes that replace other data. Other errors end
 * the *attempt*, the current try of the command's transaction, which is then repeated or fails.
 *
 * Invariants: There are at most four tables. Older ones have higher classes, unless a full store
 * has postponed a merge. The effects of the entries for one name add up to 1 if it is a member, and
 * otherwise to 0. Nothing is visible to other commands before gb_large_save.
 */
#ifndef GB_SERVER_LARGE_H
#define GB_SERVER_LARGE_H

#include "server/redis/collection/level_cursor.h"

/* Hashes of up to this many fields keep their order of insertion, as in Redis. */
#define GB_LARGE_ORDERED_FIELDS 512u

/* A root with tables is padded, so that its journal can grow without making the stored value
 * longer. This limits the padding, so that an event loop can still write the root itself. */
#define GB_LARGE_PADDED_MAX_BYTES (48 * GB_KIB)

/* A member, or with a NULL name the absence of one. Valid until the collection is used again. */
struct gb_member {
    struct goblin_slice name;
    struct goblin_slice value; /* of a hash; if `data` is NULL, it is at `place` */
    double score;
    struct gb_level_value place;
    size_t position; /* in a compact collection; otherwise gb_level_entry.serial */
};

/* Changes that are in no level yet. Each entry owns one allocation, which starts with its name. */
struct gb_changes {
    struct gb_level_entry *entries;
    uint32_t count;
    uint32_t capacity;
    uint64_t bytes; /* when encoded */
};

/* Walks the levels from `first` to `last`, and sorted changes above them, as if they were one
 * level. */
struct gb_merge {
    struct gb_level_cursor *cursors; /* of all levels */
    uint32_t first;
    uint32_t last;
    const struct gb_level_entry *changes; /* those that remain */
    uint32_t change_count;
    struct gb_level_entry entry;          /* with the sum of the effects; a NULL name at the end */
    const struct gb_level_cursor *source; /* NULL: a change */
    /* The walk stops, as at the end, after this many removed names in a row; 0: never. */
    uint32_t max_skips;
    unsigned equal; /* a bit for each cursor at that name */
};

/* What the command does to the collection, which decides what it may do in a full store. */
enum gb_large_use {
    GB_LARGE_CHANGES,  /* any ordinary command */
    GB_LARGE_CONVERTS, /* converts it from the compact form, which it keeps if a table is refused */
    GB_LARGE_REPLACES, /* replaces a collection that has tables by new members */
    GB_LARGE_COPIES,   /* COPY */
    GB_LARGE_RENAMES,  /* RENAME */
};

/*
 * Selects the members that a command removes, if those are most of the collection. Entries that
 * record their removal would take more space than the rest, and a full store has space for only one
 * of the two. So the rest is written at once, by a merge of all levels that omits these members.
 */
struct gb_omission {
    bool (*selects)(void *arg, struct goblin_slice name, uint64_t score_key); /* NULL: none */
    void *arg;
};

struct gb_large {
    struct gb_redis_call *call;
    struct gb_redis_key *key;
    enum gb_large_use use;
    int refusal; /* with GB_LARGE_CONVERTS: the error with which the store has refused a table */
    uint32_t postponed; /* flushes into a full store's reserve that still need a merge of all */
    struct gb_level_totals totals; /* the count and size of the members, with all changes */
    struct gb_level_totals opened; /* the same, before the command */
    uint64_t new_bytes;            /* of the changes that set members */

    uint32_t tables; /* their number, and so the position of the journal in `levels` */
    struct gb_level levels[GB_LEVELS_TABLES_MAX + 1];
    struct gb_level_cursor cursors[GB_ORDERS][GB_LEVELS_TABLES_MAX + 1];
    unsigned char *root;  /* has the journal's bytes, unless those are read as needed */
    uint32_t root_size;   /* 0 before the first flush */
    uint32_t padded_size; /* of a root with tables; it limits the journal */
    struct gb_changes changes[GB_ORDERS];
    uint64_t copied_bytes;       /* of the names that the changes have copied */
    struct gb_omission omission; /* while it is set, a change only corrects the totals */

    struct gb_merge walk;  /* of gb_large_at */
    uint64_t walk_rank;    /* of its entry; UINT64_MAX if the cursors have moved since */
    uint32_t merged_count; /* of members in the levels */
};

/* ---- large_read.c --------------------------------------------------------------------------- */

/* Returns an empty collection, or NULL if the attempt has ended. */
struct gb_large *gb_large_create(struct gb_redis_call *call, struct gb_redis_key *key);
void gb_large_destroy(struct gb_large *large);
/* Takes the first `len` bytes of the key's value, from gb_txn_alloc. Returns GOBLIN_OK, GOBLIN_MISS
 * if a table is missing, or GOBLIN_ECORRUPT. */
int gb_large_load(struct gb_large *large, unsigned char *bytes, size_t len);

/* Looks up a member by name. This function and the next three see only the levels, and not the
 * changes that have not been flushed. */
struct gb_member gb_large_find(struct gb_large *large, struct goblin_slice name);
/* Returns the member at a rank. Ranks follow the scores of a sorted set, and otherwise the hashes.
 * Reading consecutive ranks is cheap. */
struct gb_member gb_large_at(struct gb_large *large, uint64_t rank);
/* Moves the cursors of one order to the first name that is not below `target`, and returns the
 * number of members before it. */
uint64_t gb_large_seek(struct gb_large *large, enum gb_order order,
                       const struct gb_level_entry *target);
/* Moves the cursors to the last mark (index entry) of any level that has at most `rank` members
 * below it, and returns their number. */
uint64_t gb_large_seek_near(struct gb_large *large, enum gb_order order, uint64_t rank);
/* Returns the member that the cursor's entry describes. */
struct gb_member gb_large_member_of(const struct gb_large *large,
                                    const struct gb_level_cursor *cursor);

/* Moves to the next name, and returns false at the end. Before the first call, set the struct's
 * first five members, and move the cursors to where the walk begins. */
bool gb_merge_next(struct gb_merge *merge);

/* ---- large_change.c ------------------------------------------------------------------------- */

/* Replaces `old` by `member`; either may be absent. A hash's value must last as long as the
 * command. Flush between two changes of one name. */
void gb_large_change(struct gb_large *large, const struct gb_member *old,
                     const struct gb_member *member);
/* Merges the changes into the levels. */
void gb_large_flush(struct gb_large *large);
/* Flushes the changes, and adds the write of the root to the transaction. */
void gb_large_save(struct gb_large *large);

/* ---- large_write.c -------------------------------------------------------------------------- */

/* Returns the header of a level that can hold the merge of the changes and the levels from
 * `first`. */
struct gb_level_header gb_large_plan_level(const struct gb_large *large, uint32_t first);

/* A level to be written: the merge of the changes and the levels from `first` up. */
struct gb_new_level {
    struct gb_large *large;
    uint32_t first;
    struct gb_level_header header; /* as planned; the write corrects its sections */
    unsigned char *bytes;          /* receives the level too; may be NULL if there is a sink */
};

/* Writes the struct gb_new_level in `new_level` to `sink`, which may be NULL. Returns 0 or an
 * error. */
int gb_large_write_level(void *new_level, const struct gb_txn_sink *sink);

#endif
