/*
 * Lets recovery drop expired objects when the keys in a cache's log do not fit in memory. Recovery
 * *replays* the log: it applies the records, each of which has a rising sequence number, to the
 * index in RAM.
 *
 * An expired object cannot simply be skipped, because a later META record (a metadata update) may
 * *renew* it. For example, a PUT expires at 10:00, and a META record has extended that to 12:00. A
 * replay at 11:00 meets the PUT first, and must keep it. So this file reads ahead through the rest
 * of the log, and notes the sequence number of each renewed PUT in a Bloom filter. An expired
 * object that is not in the filter has expired *finally*, and is dropped. A false positive only
 * keeps an expired object for longer.
 *
 * A *volatile* store may evict only objects with an expiry, so it needs to know which objects lose
 * their expiry later in the log. It builds the same filter for the time INT64_MAX, at which only
 * objects without an expiry are alive. renewals.h describes the functions.
 */
#include "engine/recovery/renewals.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/rng.h"
#include "engine/recovery/recover.h"
#include "engine/recovery/run_state.h"
#include "engine/util/memory_shares.h"

/* A filter must drop more than 1/64 of the objects. Less is not worth reading the log again. */
#define MIN_GAIN_SHARE 64u

/* The Bloom filter of the objects that a META record keeps alive beyond `now_ms`. */
struct gb_renewals {
    int64_t now_ms;
    uint64_t seed;
    uint64_t word_count;
    uint64_t words[];
};

/* The place of a sequence number in the filter: three bits in one word. */
struct renewal_bits {
    uint64_t word;
    uint64_t bits;
};

/* The hash's lowest three groups of 6 bits select the bits, and the rest selects the word. */
static struct renewal_bits bits_of(const struct gb_renewals *renewals, uint64_t sequence)
{
    uint64_t hash = gb_rng_mix(sequence ^ renewals->seed);
    const uint64_t one = 1;
    return (struct renewal_bits){(hash >> 18) % renewals->word_count, one << (hash & 63) |
                                                                          one << (hash >> 6 & 63) |
                                                                          one << (hash >> 12 & 63)};
}

static bool is_noted(const struct gb_renewals *renewals, uint64_t sequence)
{
    const struct renewal_bits place = bits_of(renewals, sequence);
    return (renewals->words[place.word] & place.bits) == place.bits;
}

bool gb_renewals_is_final(const struct goblin *store, uint64_t sequence, int64_t expires_ms)
{
    const struct gb_renewals *renewals = store->budget.overflow.renewals;
    return renewals != NULL && store->options.mode == GOBLIN_MODE_CACHE &&
           gb_expired(expires_ms, renewals->now_ms) && !is_noted(renewals, sequence);
}

bool gb_renewals_may_persist(const struct goblin *store, uint64_t sequence)
{
    const struct gb_renewals *renewals = store->budget.overflow.renewals;
    return renewals != NULL && is_noted(renewals, sequence);
}

struct renewal_reading {
    struct goblin *store;
    uint64_t from; /* earlier records of the segment have been replayed */
};

/* The `link` of a META record is the sequence number of the PUT that it updates. */
static int note_if_renewal(void *arg, const struct gb_entry *entry)
{
    const struct renewal_reading *reading = arg;
    struct gb_renewals *renewals = reading->store->budget.overflow.renewals;
    const struct gb_record *record = &entry->record;
    if (record->type == GB_RECORD_META && entry->place >= reading->from &&
        !gb_expired(
            gb_run_state_adjust_expiry(reading->store, record->sequence, record->expires_ms),
            renewals->now_ms)) {
        const struct renewal_bits place = bits_of(renewals, record->link);
        renewals->words[place.word] |= place.bits;
    }
    return 0;
}

/* Reads the records that the replay has yet to visit. The log is divided into *lanes*, each a
 * series of files, the *segments*, whose `generation` gives their order. The replay of a lane
 * begins with its first segment that the checkpoint, the saved index, does not cover. */
static int read_renewals(struct goblin *store, struct gb_remaining_log log)
{
    const struct gb_segments *segments = &store->segments;
    uint64_t first[GB_LANES_MAX];
    for (unsigned i = 0; i < GB_LANES_MAX; i++) {
        first[i] = UINT64_MAX;
    }
    for (uint32_t i = 0; i < segments->count; i++) {
        const struct gb_segment *segment = &segments->table[i];
        if (segment->status == GB_SEGMENT_SEALED && !log.covered[i]) {
            first[segment->lane] = gb_min(first[segment->lane], segment->generation);
        }
    }
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < segments->count; i++) {
        const struct gb_segment *segment = &segments->table[i];
        if (segment->status == GB_SEGMENT_SEALED &&
            segment->generation >= gb_max(first[segment->lane], log.generation)) {
            struct renewal_reading reading = {
                store, segment->generation == log.generation ? log.offset : 0};
            rc = gb_remaining_log_read(store, segment, note_if_renewal, &reading);
        }
    }
    return rc;
}

/* Notes the objects that a META record of `log` keeps alive beyond `now_ms`. Each new filter has
 * another seed, so that it does not repeat the false positives of the last. */
static int build_filter(struct goblin *store, struct gb_remaining_log log, int64_t now_ms)
{
    const struct gb_renewals *old = store->budget.overflow.renewals;
    uint64_t seed = gb_rng_mix(old != NULL ? old->seed + 1 : 1);
    gb_renewals_free(store);
    /* This is about 12 bits for each key that fits. The memory is available, because the write
     * buffers take more, and recovery does not use them. */
    uint64_t word_count =
        gb_memory_share(GB_MEMORY_RENEWALS, store->budget.total) / sizeof(uint64_t);
    struct gb_renewals *renewals = calloc(1, sizeof(*renewals) + word_count * sizeof(uint64_t));
    if (renewals == NULL) {
        return -ENOMEM;
    }
    *renewals = (struct gb_renewals){now_ms, seed, word_count};
    store->budget.overflow.renewals = renewals;
    return read_renewals(store, log);
}

static void drop_item(struct goblin *store, struct gb_locked *locked, const struct gb_item *item)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_CACHE);
    if (gb_store_forget_locked(store, locked, item)) {
        gb_counters_add_shared(&store->counters, GB_COUNT_left_expired, 1);
    }
}

static void drop_if_final(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    if (gb_renewals_is_final(arg, atomic_load(&item->sequence), gb_item_expiry(item))) {
        drop_item(arg, locked, item);
    }
}

/* Returns whether the store is a cache in which some expiry may have passed. A store that never
 * evicts writes a delete record for each expired object, which early_deletes.h finds. */
static bool may_have_expired(struct goblin *store)
{
    return store->options.mode == GOBLIN_MODE_CACHE &&
           gb_earliest_is_due(&store->expiry.earliest, gb_store_expiry_now_ms(store));
}

int gb_renewals_drop_expired(struct goblin *store, struct gb_remaining_log log)
{
    uint64_t count = gb_catalog_count(store);
    if (!may_have_expired(store)) {
        return GB_RECOVER_KEYS_DO_NOT_FIT;
    }
    int rc = build_filter(store, log, gb_store_expiry_now_ms(store));
    if (rc < 0) {
        return rc;
    }
    gb_catalog_walk(store, drop_if_final, store);
    return gb_catalog_count(store) < count - count / MIN_GAIN_SHARE ? 0
                                                                    : GB_RECOVER_KEYS_DO_NOT_FIT;
}

int gb_renewals_note_persisted(struct goblin *store, struct gb_remaining_log log)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_VOLATILE);
    return store->budget.overflow.renewals == NULL ? build_filter(store, log, INT64_MAX) : 0;
}

struct last_walk {
    struct goblin *store;
    int64_t now_ms;
};

static void drop_if_expired(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    const struct last_walk *walk = arg;
    if (gb_expired(gb_item_expiry(item), walk->now_ms)) {
        drop_item(walk->store, locked, item);
    }
}

void gb_renewals_finish(struct goblin *store)
{
    if (may_have_expired(store)) {
        struct last_walk walk = {store, gb_store_expiry_now_ms(store)};
        struct gb_catalog_cursor cursor = {};
        while (gb_catalog_step_expired(store, &cursor, walk.now_ms, drop_if_expired, &walk)) {
        }
    }
}

void gb_renewals_free(struct goblin *store)
{
    free(store->budget.overflow.renewals);
    store->budget.overflow.renewals = NULL;
}
