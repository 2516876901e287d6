/*
 * Damage to values in store mode: one stored bit of a payload is changed. The key must stay,
 * through garbage collection and crashes, and reads of that unit of it must return GOBLIN_ECORRUPT.
 *
 * Only values in segments with a footer are damaged: elsewhere recovery cannot tell damage from a
 * write that the crash interrupted, and discards the record.
 */
#include "base/bits.h"
#include "engine/disk/segment_reader.h"
#include "sim/store/simrun_internal.h"

#define MARK UINT64_C(0x64616d6167650000)

void simdamage_init(struct simrun *run)
{
    gb_rng_init(&run->damage.rng, run->seed ^ MARK);
    run->damage.enabled =
        gb_rng_below(&run->damage.rng, 100) < 50 && run->options.mode != GOBLIN_MODE_CACHE;
}

static int stop(void *arg, const struct gb_entry *entry)
{
    (void)arg;
    (void)entry;
    return 1;
}

/* Also makes the footer durable, because the open may have just written it. */
static bool has_footer(struct simrun *run, uint64_t place)
{
    struct gb_segments *segments = &run->store->segments;
    struct gb_segment_reader tape;
    uint64_t used = 0;
    bool sealed = false;
    if (gb_segment_reader_open_narrow(&tape, segments, gb_segment_at(segments, place)) == 0) {
        (void)gb_segment_reader_records(&tape, stop, NULL, &used, &sealed);
        gb_segment_reader_close(&tape);
    }
    return sealed && run->disk->ops->file_sync(gb_segment_at(segments, place)->file) == 0;
}

/* The place of byte `at` of the item's payload. */
static uint64_t place_of(const struct gb_item *item, uint64_t at)
{
    if (gb_item_form(item) != GB_FORM_EXTENTS) {
        return atomic_load(&item->place) + at;
    }
    const unsigned char *list = gb_item_side(item) + GB_EXTENTS_HEADER;
    struct gb_extent extent = {.len = 0};
    for (; at >= extent.len; list += GB_EXTENT_SIZE) {
        at -= extent.len;
        (void)gb_extent_decode(&extent, list);
    }
    return extent.place + at;
}

static void damage_key(struct simrun *run, unsigned key)
{
    struct simdamage *damage = &run->damage;
    struct goblin *store = run->store;
    const struct goblin_slice name = simrun_name(run, key);
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, name.data, name.len, &lookup);
    gb_catalog_unlock(&lookup); /* the store has no other thread */
    if (item == NULL || gb_item_size(item) == 0) {
        return;
    }
    uint64_t at = gb_rng_below(&damage->rng, gb_item_size(item));
    uint64_t place = place_of(item, at);
    char path[64];
    if (!has_footer(run, place) || !has_footer(run, atomic_load(&item->place)) ||
        gb_segment_path(&store->segments, gb_place_slot(place), path, sizeof(path)) < 0 ||
        simdisk_flip(run->disk, path, gb_place_offset(place), 0x10) < 0) {
        return;
    }
    damage->list[damage->count].write = gb_item_flags(item) & SIMSTATE_WRITE;
    damage->list[damage->count++].unit = at / GB_UNIT;
    run->result->damaged++;
    simrun_trace(run, "byte %llu of key %u is damaged", (unsigned long long)at, key);
}

void simdamage_draw(struct simrun *run)
{
    struct simdamage *damage = &run->damage;
    for (unsigned i = 0; damage->enabled && i < 4 && damage->count < SIMRUN_DAMAGES_MAX; i++) {
        damage_key(run, (unsigned)gb_rng_below(&damage->rng, run->key_count));
    }
}

bool simdamage_within(const struct simrun *run, const struct goblin_info *info, uint64_t from,
                      uint64_t until)
{
    /* A read from the start of the value covers the metadata before it. */
    uint64_t first = from == 0 ? 0 : (info->meta_len + from) / GB_UNIT;
    uint64_t end = gb_units(info->meta_len + until);
    for (unsigned i = 0; i < run->damage.count; i++) {
        uint64_t unit = run->damage.list[i].unit;
        if (run->damage.list[i].write == (info->flags & SIMSTATE_WRITE) && unit >= first &&
            unit < end) {
            return true;
        }
    }
    return false;
}
