/*
 * Reads one level of a large Redis hash, set or sorted set in bounded memory. As in an LSM tree,
 * such a collection is a stack of *levels*, sorted lists of entries. The *effect* of an entry is to
 * add a member (+1), replace it (0) or remove it (-1).
 *
 * A level has a *section* of entries for each of two orders. An entry's *key* is the hash of its
 * name in one, and its score in the other; entries with equal keys are sorted by name. A section is
 * divided into *blocks*, and its index has a *mark*, with a key and an offset, at the start of each
 * block but the first (proto/redis/levels.h). For example, if the marks have the keys 100 and 200,
 * a seek for key 150 starts at the first mark, which is block 1, and steps forward.
 *
 * Problem: A level may be on the drive, and far larger than a command's memory. A lookup should
 * read little of it, and a full scan or many sorted lookups should need few reads.
 *
 * Method: A cursor loads the index of its section, and reads entries through a buffer, its
 * *window*. The window starts with the size of a block, and doubles while the cursor moves forward
 * through it.
 *
 * Invariants: Stored bytes are not trusted. After an invalid entry or a failed read, the cursor is
 * at its end. The *attempt*, the current try of the command's transaction, has then ended too: it
 * is discarded, and the command is repeated or fails (txn/txn.h).
 */
#ifndef GB_SERVER_LEVEL_CURSOR_H
#define GB_SERVER_LEVEL_CURSOR_H

#include "proto/redis/levels.h"
#include "server/redis/core/redis_reply.h"
#include "server/txn/txn_parts.h"

/* A cursor does not read a longer value, and leaves its pointer NULL. Any value that is a number is
 * short enough, so the commands that increment one always have it. */
#define GB_LEVEL_SHORT_VALUE_MAX   GB_RESP_DECIMAL_MAX
/* The drive transfers about this much in the time that it takes to start a read. */
#define GB_LEVEL_READ_BYTES        (128 * GB_KIB)
/* A table of up to this size is replaced often. */
#define GB_LEVEL_SMALL_TABLE_BYTES GB_MIB

/* A level, and where its bytes are. */
struct gb_level {
    struct gb_redis_call *call;
    struct gb_level_header header;
    const unsigned char *bytes; /* the whole level in memory; NULL: it is at `offset` of `part` */
    struct gb_txn_key *owner;   /* the collection's key */
    struct gb_txn_part part;    /* the stored object that holds the level */
    uint64_t offset;
    bool may_warm;   /* its first read from the drive may bring it into the engine's RAM */
    bool is_merging; /* it is about to be replaced, so its blocks are not cached */
    uint64_t jumps;  /* reads of this command that did not continue another */
};

/* Set `level` and `order`, and zero the rest. Then seek or rewind. */
struct gb_level_cursor {
    struct gb_level *level;
    enum gb_order order;
    struct gb_level_entry entry; /* valid until the cursor moves; its name is NULL at the end */
    struct goblin_slice encoded; /* its bytes, without a long value */
    int64_t below;               /* the sum of the effects before it */
    uint32_t end;                /* the offset after it, in the section */

    uint64_t passed_key;  /* no earlier entry has a higher key */
    unsigned char *marks; /* the section's index, once it has been read */
    struct gb_level_window {
        unsigned char *bytes;
        uint32_t capacity;
        uint32_t offset; /* in the section */
        uint32_t len;
    } window;
};

/* Compares like memcmp, with a prefix before the longer name. */
int gb_level_compare_names(struct goblin_slice a, struct goblin_slice b);

/* Compares two entries in the order of a section. */
static inline int gb_level_compare(const struct gb_level_entry *a, const struct gb_level_entry *b)
{
    if (a->key != b->key) {
        return a->key < b->key ? -1 : 1;
    }
    return gb_level_compare_names(a->name, b->name);
}

/* Moves to the start of a block: the first for 0, and otherwise that of mark `block` - 1. */
void gb_level_rewind(struct gb_level_cursor *cursor, uint32_t block);
/* Moves to the first entry that is not below `target`, which must not be the cursor's own. */
void gb_level_seek(struct gb_level_cursor *cursor, const struct gb_level_entry *target);
void gb_level_next(struct gb_level_cursor *cursor);
/* Returns the block in which a search for `target` starts, which is the number of marks that are
 * not above it. May move the cursor. */
uint32_t gb_level_find_block(struct gb_level_cursor *cursor, const struct gb_level_entry *target);
/* Frees the cursor's memory. It can then be used again. */
void gb_level_reset(struct gb_level_cursor *cursor);

/* Where a value is in its level, so that one which the cursor has not read can be read later. */
struct gb_level_value {
    struct gb_level *level;
    uint32_t offset;
};

static inline struct gb_level_value gb_level_value_of(const struct gb_level_cursor *cursor)
{
    return (struct gb_level_value){cursor->level,
                                   gb_level_entries_at(&cursor->level->header, cursor->order) +
                                       cursor->end - (uint32_t)cursor->entry.value.len};
}

/* Passes `len` bytes of a value to `consume`, in one or more pieces. */
void gb_level_copy(struct gb_level_value value, size_t len,
                   void (*consume)(void *arg, struct goblin_slice bytes), void *arg);
/* Copies a range of a level whose `bytes` is NULL. Returns false if the attempt has ended. */
bool gb_level_read(struct gb_level *level, uint32_t offset, void *to, size_t len);
/* Offers all bytes of a table that has just been written to the block cache. */
void gb_level_remember(const struct gb_level *level, const unsigned char *bytes);
/* Frees the cached blocks of a level that a merge has replaced. */
void gb_level_forget(const struct gb_level *level);

#endif
