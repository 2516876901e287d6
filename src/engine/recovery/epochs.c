/* Epochs and the sequences that belong to them. */
#include "engine/recovery/epochs.h"

#include "base/rng.h"
#include "engine/disk/drive.h"

#define RANGE     (2 * GB_EPOCHS_MARGIN)
#define BASES     (UINT64_C(1) << 34) /* a wider base lengthens every record's numbers */
#define STEPS_MAX 4096u               /* of the epoch at one open; each costs a sync */

static uint64_t first_epoch(const struct goblin *store)
{
    return store->drive_count > 1 ? 2 : 1;
}

/* A simulated disk has no seed, and its runs must replay. */
static uint64_t base_of(const struct goblin *store)
{
    return store->io->seed == 0 ? 0 : gb_load_le64(store->drives[0].identity.store_id) % BASES;
}

static uint64_t last_used(const struct goblin *store, uint64_t sequence)
{
    sequence -= gb_min(sequence, base_of(store));
    return (sequence + GB_EPOCHS_MARGIN) / RANGE + first_epoch(store);
}

/* Where the sequences of the store's epoch begin. */
static uint64_t range_of(const struct goblin *store)
{
    uint64_t epochs = store->epoch - gb_min(store->epoch, first_epoch(store));
    return base_of(store) + epochs * RANGE;
}

uint64_t gb_epochs_beyond(const struct goblin *store)
{
    uint64_t used = last_used(store, atomic_load(&store->sequence));
    return store->epoch > 0 && used > store->epoch && used - store->epoch <= STEPS_MAX ? used : 0;
}

/* A sequence too far ahead for the epoch to follow leaps by an amount that differs at each open. */
void gb_epochs_leap(struct goblin *store)
{
    uint64_t found = atomic_load(&store->sequence);
    uint64_t begin = range_of(store);
    if (found > begin) {
        begin = found + GB_EPOCHS_MARGIN + gb_rng_mix(store->epoch) % RANGE;
    }
    store->opening_sequence = begin;
    atomic_store(&store->sequence, begin);
}

int gb_epochs_succeed(struct goblin *store, const struct goblin *old)
{
    uint64_t reached = gb_max(atomic_load(&old->sequence), range_of(old));
    uint64_t last = gb_max(old->epoch, last_used(store, reached));
    uint64_t epoch = gb_align_down(last, 2) + 4;
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < 2 * store->drive_count; i++) {
        rc = gb_drives_note_epoch(&store->drives[i / 2], epoch - 1 + i % 2);
    }
    store->epoch = epoch;
    gb_epochs_leap(store);
    return rc;
}
