/*
 * The Raft log, term, vote and floor, in a store of their own: one object for each entry, and a
 * head under two keys. docs/internals/cluster-format.md has the bytes.
 *
 * Appends are not synced here: the owner calls goblin_sync from another thread and then raises
 * `synced`. Everything else is durable when it returns. After the error of a write the
 * journal is unusable; a failed read may be repeated.
 *
 * Threads: the node's. Blocks: on the device.
 */
#ifndef GB_CLUSTER_JOURNAL_H
#define GB_CLUSTER_JOURNAL_H

#include <goblin/reader.h>

#include "cluster/wire/message.h"

struct gb_journal_head {
    uint64_t cluster_id;
    uint64_t id;
    uint64_t term;
    uint64_t vote;
    bool data_is_empty;       /* a copy has begun and not ended */
    struct gb_snapshot floor; /* index 0: the node has not joined yet */
};

struct gb_journal_slot {
    uint64_t term;
    unsigned char *cached; /* its payload, or NULL */
    uint32_t len;
    enum gb_entry_type type;
};

/* From this a restarted node estimates cluster time. */
struct gb_journal_clock {
    int64_t offset_ms; /* the wall clock less cluster time */
    uint64_t term;     /* whose leader that time was taken from */
};

struct gb_journal {
    struct goblin *store;
    struct goblin_reader *reader;
    struct gb_journal_head head;   /* the owner changes it, then calls gb_journal_save */
    uint64_t serial;               /* of the head */
    struct gb_journal_clock clock; /* as gb_journal_init has found it */

    uint64_t first; /* entries first to last are there; first is at most the floor + 1 */
    uint64_t last;
    uint64_t synced;
    uint64_t marked; /* `synced` as the head or the mark has it */
    uint64_t bytes;  /* of disk that they may take */

    struct gb_journal_slot *slots; /* a ring, by index */
    uint64_t slot_count;           /* a power of two */
    uint64_t cached_from;          /* no earlier entry is cached */
    uint64_t cached_bytes;
    uint64_t cache_limit_bytes;
    struct gb_outbuf buffer;

    /* A write finds no space while reads fail. It is repeated if this returns true; may be NULL. */
    bool (*wait)(void *arg);
    void *wait_arg;
};

/* Writes the first head into an empty store. */
int gb_journal_create(struct goblin *store, const struct gb_journal_head *head);

/* Cuts a torn tail off. Borrows the store. Fini also after a failure.
 * Errors: GOBLIN_ECORRUPT: the head or a synced entry is missing; GOBLIN_EFORMAT; those of the
 * device. */
int gb_journal_init(struct gb_journal *journal, struct goblin *store, uint64_t cache_limit_bytes);
void gb_journal_fini(struct gb_journal *journal);

/* After GOBLIN_ECORRUPT from gb_journal_init: whether a synced entry is missing. */
static inline bool gb_journal_lacks_synced(const struct gb_journal *journal)
{
    return journal->last > 0 && journal->synced > journal->last;
}

/* Makes such a journal usable, without the missing entry and those behind it. */
int gb_journal_drop_tail(struct gb_journal *journal);

int gb_journal_save(struct gb_journal *journal);
/* Records `synced`. Without this or a later entry, damage to the last entries would pass for a torn
 * write. Durable with the next sync. 0 or an error. */
int gb_journal_mark(struct gb_journal *journal);

/* Durable with the next sync. 0 or an error. */
int gb_journal_put_clock(struct goblin *store, struct gb_journal_clock clock);

/* What an entry counts for: every sync pads to a block. */
static inline uint64_t gb_journal_cost(uint64_t payload_len)
{
    return payload_len + payload_len / 8 + 4608;
}

static inline struct gb_journal_slot *gb_journal_slot(const struct gb_journal *journal,
                                                      uint64_t index)
{
    return &journal->slots[index & (journal->slot_count - 1)];
}

/* Whether reading the entry needs no device. */
static inline bool gb_journal_is_cached(const struct gb_journal *journal, uint64_t index)
{
    const struct gb_journal_slot *slot = gb_journal_slot(journal, index);
    return slot->cached != NULL || slot->len == 0;
}

/* Of an entry or the floor; 0: unknown. */
uint64_t gb_journal_term(const struct gb_journal *journal, uint64_t index);
/* The entry lives until the next call on the journal. */
int gb_journal_read(struct gb_journal *journal, uint64_t index, struct gb_message_entry *entry);

int gb_journal_append(struct gb_journal *journal, const struct gb_message_entry *entry);
/* Removes the entries from `index` on. */
int gb_journal_cut(struct gb_journal *journal, uint64_t index);
/* Saves the head, and removes the entries before `first`, which is at most the floor + 1. */
int gb_journal_trim(struct gb_journal *journal, uint64_t first);
/* Removes all entries, and continues after a floor from elsewhere. */
int gb_journal_restart(struct gb_journal *journal, const struct gb_snapshot *floor);

#endif
