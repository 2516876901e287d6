/*
 * Publishing: how a new record becomes what a key means. Shared by put, the streaming writer and
 * whatever moves records on disk.
 */
#ifndef GB_ENGINE_PUT_H
#define GB_ENGINE_PUT_H

#include "engine/core/store.h"
#include "engine/log/lane.h"

/* One publication. */
struct gb_publication {
    struct gb_lane *lane; /* locked by the caller */
    uint64_t hash;
    struct gb_append append;
    const struct goblin_put_options *options;
    enum gb_form form;
    uint64_t object_size;          /* payload: metadata and value */
    const void *resident_parts[2]; /* where the first bytes of the payload can be copied from */
    size_t resident_len[2];
    uint32_t resident_want; /* at least this many, besides what residency gives */
    uint64_t relocates; /* publish only if the key still has this sequence; 0: not a relocation */
    bool ram_only;      /* in RAM alone, without a record (see admission.h); all is at hand */
    bool buries;        /* between: the log must be told that what it has of the key is gone */
    uint64_t version;   /* out: of the object now */
    uint64_t serial;    /* out: to wait for */
};

/* Appends the record, checks the condition, draws the sequence and swings the slot. An answer of
 * enum goblin_answer, or a fault; on anything but GOBLIN_OK nothing was stored. */
int gb_publish(struct goblin *store, struct gb_publication *publication);

/* Lays the item alone. NULL: no room in RAM. */
struct gb_item *gb_publish_lay(struct goblin *store, struct gb_publication *publication,
                               uint32_t *footprint);

/* goblin_put for a value too large for one record: through a writer. Options are checked. */
int gb_put_streamed(struct goblin *store, struct goblin_slice key, struct goblin_slice value,
                    const struct goblin_put_options *options, uint64_t *version);

/* Whether the condition holds for what is there (NULL: nothing). */
int gb_check_condition(const struct goblin_put_options *options, const struct gb_item *item);

/* After a change was refused with `answer`: whether it was for want of RAM that expired objects may
 * have held. They are gone then, and it is worth another try. No lock is held. */
bool gb_put_purged(struct goblin *store, int answer);

/* Takes `by_ms`, which is positive, from an expiry that is older than the open (gc/catch_up.h).
 * Returns as goblin_amend. */
int gb_amend_shorten(struct goblin *store, struct goblin_slice key, int64_t by_ms, bool nowait);

/* Counts what was to be done without waiting and cannot be; -EAGAIN. */
int gb_would_wait(struct goblin *store);

/* A caller's expiry as a record holds it: before 1970 is as past as any, and the year 2527 is the
 * latest. */
static inline int64_t gb_put_expiry(const struct goblin *store, int64_t expires_ms)
{
    expires_ms = expires_ms < 0 ? 1 : (int64_t)gb_min((uint64_t)expires_ms, GB_SIZE_MASK);
    if (expires_ms == 0 || !store->options.steady_expiry) {
        return expires_ms;
    }
    struct gb_steady *steady = (struct gb_steady *)(uintptr_t)&store->uptime.steady;
    return gb_steady_import(steady, &store->options, expires_ms);
}

/* The options of a put, checked. */
int gb_check_put(const struct goblin *store, struct goblin_slice key, uint64_t value_len,
                 const struct goblin_put_options *options);

#endif
