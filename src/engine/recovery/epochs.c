/* Converts between epochs and their ranges of sequence numbers. See epochs.h. */
#include "engine/recovery/epochs.h"

#include "base/assert.h"
#include "base/rng.h"
#include "engine/disk/drive.h"

#define RANGE_SIZE (2 * GB_EPOCHS_MARGIN)
/* A larger base would lengthen the encoded sequence of every record. */
#define BASE_LIMIT (UINT64_C(1) << 34)
#define STEPS_MAX  4096u /* epoch steps in one open; each costs a sync */

/* Returns the epoch of a store's first run. With several drives, only even epochs are used for
 * runs. */
static uint64_t first_epoch(const struct goblin *store)
{
    return store->drive_count > 1 ? 2 : 1;
}

/* Returns the sequence at which the first epoch's range begins. It is 0 on a simulated disk, which
 * has no seed and whose runs must be reproducible. */
static uint64_t sequence_base(const struct goblin *store)
{
    return store->io->seed == 0 ? 0 : gb_load_le64(store->drives[0].identity.store_id) % BASE_LIMIT;
}

/* Returns the last epoch whose range may have been used, if `sequence` is the highest one known. */
static uint64_t last_used_epoch(const struct goblin *store, uint64_t sequence)
{
    sequence -= gb_min(sequence, sequence_base(store));
    return (sequence + GB_EPOCHS_MARGIN) / RANGE_SIZE + first_epoch(store);
}

/* Returns the start of the range of the store's current epoch. */
static uint64_t range_start(const struct goblin *store)
{
    uint64_t epochs = store->epoch - gb_min(store->epoch, first_epoch(store));
    return sequence_base(store) + epochs * RANGE_SIZE;
}

uint64_t gb_epochs_last_used(const struct goblin *store)
{
    uint64_t used = last_used_epoch(store, atomic_load(&store->sequence));
    return store->epoch > 0 && used > store->epoch && used - store->epoch <= STEPS_MAX ? used : 0;
}

/* If the recovered sequence is too far ahead for the epoch to catch up, it instead advances by the
 * margin plus an amount that differs at each open. */
void gb_epochs_advance_sequence(struct goblin *store)
{
    GB_DEV_ASSERT(!store->options.read_only && !store->sealer.running);
    uint64_t found = atomic_load(&store->sequence);
    uint64_t begin = range_start(store);
    if (found > begin) {
        begin = found + GB_EPOCHS_MARGIN + gb_rng_mix(store->epoch) % RANGE_SIZE;
    }
    store->epoch_start_sequence = begin;
    atomic_store(&store->sequence, begin);
}

int gb_epochs_inherit(struct goblin *store, const struct goblin *old)
{
    GB_DEV_ASSERT(!store->options.read_only && !store->sealer.running);
    uint64_t reached = gb_max(atomic_load(&old->sequence), range_start(old));
    uint64_t last = gb_max(old->epoch, last_used_epoch(store, reached));
    /* Choose an even epoch above all that `old` may have used. Each drive gets the epoch before it
     * and then this one, which fills both of its superblocks. */
    uint64_t epoch = gb_align_down(last, 2) + 4;
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < 2 * store->drive_count; i++) {
        rc = gb_drives_write_epoch(&store->drives[i / 2], epoch - 1 + i % 2);
    }
    store->epoch = epoch;
    gb_epochs_advance_sequence(store);
    return rc;
}
