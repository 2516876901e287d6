/*
 * The journal holds Raft's persistent state: the log, the current term, the vote and the snapshot.
 * It lives in a Goblin store of its own. Each log entry is one object. Everything else is in the
 * "head", which is stored in two copies. journal.c explains crash recovery, and
 * docs/internals/cluster-format.md defines the bytes.
 *
 * Appends are not synced here: the owner calls goblin_sync on another thread, and then raises
 * `synced`. Unless noted, all other changes are durable when the function returns.
 *
 * Threads: the node's thread only.
 * Blocks: on the device.
 * Errors: after a failed write the journal is unusable. A failed read may be repeated.
 */
#ifndef GB_CLUSTER_JOURNAL_H
#define GB_CLUSTER_JOURNAL_H

#include <goblin/reader.h>

#include "cluster/store/archive.h"

/* The persistent state other than the entries. */
struct gb_journal_head {
    uint64_t cluster_id;
    uint64_t id;
    uint64_t term;
    /* The candidate that this node voted for in `term`; 0: none. */
    uint64_t vote;
    bool data_is_empty;          /* the data store is incomplete: a full copy has not finished */
    struct gb_snapshot snapshot; /* index 0: the node has not joined a cluster yet */
};

/* The in-memory description of one entry. */
struct gb_journal_slot {
    uint64_t term;
    unsigned char *cached; /* a copy of the payload, or NULL */
    uint32_t len;
    enum gb_entry_type type;
};

/* The saved data from which a restarted node estimates cluster time. */
struct gb_journal_clock {
    int64_t offset_ms; /* the wall clock minus cluster time */
    uint64_t term;     /* the term of the leader from which that time was taken */
};

/* The progress of a received copy. The data store has all objects of the first `sections`
 * (store_walk.h), and needs the effects after the entry `index`. */
struct gb_journal_copy {
    uint64_t index;
    unsigned sections; /* 0: the copy must start again */
};

struct gb_journal {
    struct goblin *store;
    struct goblin_reader *reader;
    struct gb_journal_head head;   /* the owner changes it, then calls gb_journal_save */
    uint64_t serial;               /* incremented each time the head is saved */
    struct gb_journal_clock clock; /* as loaded by gb_journal_init; not updated later */

    /* The journal holds the entries from `first` to `last`, and is empty if last = first - 1.
     * `first` is at most the snapshot's index + 1. */
    uint64_t first;
    uint64_t last;
    /* The entries up to this index are durable. */
    uint64_t synced;
    uint64_t marked; /* the value of `synced` that was last written to the head or the sync mark */
    uint64_t bytes;  /* total gb_journal_cost of the entries */

    struct gb_journal_slot *slots; /* a ring, addressed by log index */
    uint64_t slot_count;           /* a power of two */
    uint64_t cached_from;          /* no earlier entry is cached */
    uint64_t cached_bytes;
    uint64_t cache_limit_bytes;
    struct gb_outbuf buffer;

    /* Extends the log to the entries before `first`. Unless it is empty, it reaches first - 1. */
    struct gb_archive archive;
    uint64_t space_bytes; /* the archive gets what `bytes` leaves of this; set by the owner */

    /* Called when a write finds no space because reads are failing (gb_data_is_starved). The write
     * is repeated if this returns true. May be NULL. */
    bool (*wait)(void *arg);
    void *wait_arg;
};

/* Writes the first head into an empty store. Returns 0 or an error. */
int gb_journal_create(struct goblin *store, const struct gb_journal_head *head);

/*
 * Opens the journal in `store`, which it borrows, and removes any entries left over from a torn
 * write. Up to `cache_limit_bytes` of the newest payloads will be cached. Call gb_journal_fini even
 * after a failure.
 *
 * Errors: GOBLIN_ECORRUPT if the head or a synced entry is missing; GOBLIN_EFORMAT; device errors.
 */
int gb_journal_init(struct gb_journal *journal, struct goblin *store, uint64_t cache_limit_bytes);
void gb_journal_fini(struct gb_journal *journal);

/* Returns whether gb_journal_init failed with GOBLIN_ECORRUPT because a synced entry is missing. */
static inline bool gb_journal_lacks_synced(const struct gb_journal *journal)
{
    return journal->last > 0 && journal->synced > journal->last;
}

/* Makes such a journal usable by giving up the missing entry and all later ones. */
int gb_journal_drop_tail(struct gb_journal *journal);

/* Writes and syncs the head. Returns 0 or an error. */
int gb_journal_save(struct gb_journal *journal);
/* Writes the sync mark, which records `synced`. Without the mark or a later entry, damage to the
 * last entries would look like a torn write. The mark is durable after the next sync. Returns 0 or
 * an error. */
int gb_journal_mark_synced(struct gb_journal *journal);

/* Stores the clock, which is durable after the next sync. Returns 0 or an error. */
int gb_journal_put_clock(struct goblin *store, struct gb_journal_clock clock);

/* Stores the progress of a copy. Without sections it deletes the record, which is durable after the
 * next sync. Returns 0 or an error. */
int gb_journal_put_copy(struct gb_journal *journal, struct gb_journal_copy copy);
struct gb_journal_copy gb_journal_get_copy(const struct gb_journal *journal);

/* Returns the disk space that is charged for an entry. It includes a block of padding, since every
 * sync pads the store's log to a block. */
static inline uint64_t gb_journal_cost(uint64_t payload_len)
{
    return payload_len + payload_len / 8 + 4608;
}

static inline struct gb_journal_slot *gb_journal_slot(const struct gb_journal *journal,
                                                      uint64_t index)
{
    return &journal->slots[index & (journal->slot_count - 1)];
}

/* Returns whether the entry can be read without I/O. */
static inline bool gb_journal_is_cached(const struct gb_journal *journal, uint64_t index)
{
    if (index < journal->first) {
        return false;
    }
    const struct gb_journal_slot *slot = gb_journal_slot(journal, index);
    return slot->cached != NULL || slot->len == 0;
}

/* Returns the log's first entry, including those of the archive. */
static inline uint64_t gb_journal_oldest(const struct gb_journal *journal)
{
    const struct gb_archive *archive = &journal->archive;
    bool is_archived = archive->count > 0 && archive->bundles[0].first < journal->first;
    return is_archived ? archive->bundles[0].first : journal->first;
}

/* Returns the term of the entry or snapshot at `index`, or 0 if it is unknown. */
uint64_t gb_journal_term(const struct gb_journal *journal, uint64_t index);
/* Reads an entry from the oldest to `last`. Its payload stays valid until the next call on the
 * journal. Returns 0, GOBLIN_ECORRUPT if the entry is damaged or missing, or another error. */
int gb_journal_read(struct gb_journal *journal, uint64_t index, struct gb_message_entry *entry);

/* Appends the entry at index last + 1, without syncing. Returns 0 or an error. */
int gb_journal_append(struct gb_journal *journal, const struct gb_message_entry *entry);
/* Adds an entry from `first` on, which is committed and synced, to the archive. */
void gb_journal_archive(struct gb_journal *journal, uint64_t index,
                        const struct gb_message_entry *entry);
/* Removes the entries from `index` on, as when they conflict with the leader's log (Raft paper,
 * section 5.3). A crash leaves either all of them or none. */
int gb_journal_truncate(struct gb_journal *journal, uint64_t index);
/* Saves the head and removes the entries before `first`. Only entries that the snapshot covers may
 * be removed. Those in the archive stay, unless a gap would follow them. */
int gb_journal_trim(struct gb_journal *journal, uint64_t first);
/* Removes all entries and adopts `snapshot`, which did not come from this log. The next entry
 * follows the snapshot. */
int gb_journal_install_snapshot(struct gb_journal *journal, const struct gb_snapshot *snapshot);

#endif
