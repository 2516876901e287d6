/*
 * Counts the records of a segment (a file of the log) before garbage collection copies it for a
 * gain that may not exist. An open that loads a checkpoint, a saved index, does not read the
 * segments. It knows their live objects, but not how much of the rest is garbage and how much is
 * overhead that a copy would have too, such as padding. Those are a segment's *uncertain* bytes.
 *
 * reclaim.c passes each *victim*, the segment that it is about to collect, to this file. If the
 * victim's gain depends on its uncertain bytes, the file reads the segment's list of records and
 * stores exact counts, and the caller chooses a victim again. recount.h has more on the reasons.
 */
#include "engine/gc/recount.h"

#include "engine/disk/segment_reader.h"
#include "engine/gc/expired_space.h"

/* Returns whether collecting the victim may gain too little, if its uncertain bytes turn out not to
 * be garbage. */
static bool is_gain_uncertain(const struct goblin *store, const struct gb_victim *victim)
{
    const struct gb_segment *segment = victim->segment;
    uint64_t uncertain = segment->packing.uncertain_bytes;
    if (uncertain == 0 || segment->cleaning.failures > 0 || victim->eviction != GB_EVICTION_NONE) {
        return false;
    }
    /* Tombstones (DELETE records) are sure to be garbage only in the oldest segment of their lane,
     * the append stream to which they belong. Outside a cache, even that segment is recounted if it
     * would gain less than the minimum without its uncertain bytes. */
    return !victim->oldest ||
           (store->options.mode != GOBLIN_MODE_CACHE &&
            gb_expired_space_unexpired(store, segment) + uncertain + gb_victim_min_gain(store) >
                atomic_load(&segment->appended_bytes));
}

static int count_record(void *arg, const struct gb_entry *entry)
{
    gb_segment_count_appended(arg, &entry->record);
    return 0;
}

bool gb_recount_if_uncertain(struct goblin *store, const struct gb_victim *victim)
{
    struct gb_segment *segment = victim->segment;
    struct gb_segment_reader reader;
    if (!is_gain_uncertain(store, victim) ||
        gb_segment_reader_open_narrow(&reader, &store->segments, segment) < 0) {
        return false;
    }
    /* Count into a scratch segment, so that a failed read leaves the estimates as they are. */
    struct gb_segment counts = {.slot = segment->slot};
    uint64_t used = 0;
    bool sealed = false;
    int rc = gb_segment_reader_records(&reader, count_record, &counts, &used, &sealed);
    if (rc < 0) {
        gb_device_read_failed(store, gb_place(segment->slot, reader.window_offset), rc);
    } else {
        (void)pthread_mutex_lock(&store->segments.lock);
        atomic_store(&segment->appended_bytes, atomic_load(&counts.appended_bytes));
        atomic_store(&segment->tombstone_bytes, atomic_load(&counts.tombstone_bytes));
        atomic_store(&segment->records, atomic_load(&counts.records));
        segment->packing = counts.packing;
        (void)pthread_mutex_unlock(&store->segments.lock);
    }
    gb_segment_reader_close(&reader);
    return rc >= 0;
}
