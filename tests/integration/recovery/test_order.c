/*
 * Tests changes with the condition GOBLIN_IN_ORDER, which keep their order through a power loss
 * without waiting for a sync.
 *
 * After a power loss, the store must have a prefix of the ordered changes: if A, B and C were made
 * in that order, it may have A alone, or A and B, but never A and C. This is not trivial, because
 * the changes go to different *lanes*, parallel logs that are synced separately. After a mere kill,
 * a store with shadow blocks must keep all of them. The main test makes random changes, records the
 * expected state after each, cuts the power of the simulated disk, and looks for the recovered
 * state in that history.
 */
#include <errno.h>
#include <string.h>

#include <goblin/batch.h>

#include "base/rng.h"
#include "engine/format/format_membership.h"
#include "engine/format/format_seal.h"
#include "engine/log/batches.h"
#include "engine/log/lane.h"
#include "engine/maintenance.h"
#include "lib/pattern.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define KEYS          12u
#define STEPS_MAX     40u
#define STREAMED_SIZE (300 * GB_KIB)
#define FILLERS       1000u /* unordered filler objects have keys from this number on */

/* flags[n][key] has the flags of the key's object after n changes, or 0 if the key is absent. Every
 * put has new flags, so they identify the value. */
struct history {
    uint32_t flags[STEPS_MAX + 1][KEYS];
    unsigned steps;
    unsigned synced_steps;
    uint32_t last_flags;
    struct gb_rng rng;
};

static unsigned char bytes[STREAMED_SIZE];

static void open_store(struct gb_simstore *sim)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lanes = 4;
    sim->options.size_bytes = 40 * GB_MIB;
    gb_simstore_open(sim);
}

static struct goblin_put_options ordered(uint32_t flags)
{
    return (struct goblin_put_options){
        .flags = flags, .condition = GOBLIN_IN_ORDER, .durability = GOBLIN_DURABILITY_NONE};
}

static void put(struct gb_simstore *sim, unsigned number, size_t size,
                struct goblin_put_options options)
{
    struct gb_key key;
    const struct goblin_slice value = {bytes, size};
    assert_int_equal(goblin_put(sim->store, gb_key_at(&key, number), value, &options, NULL),
                     GOBLIN_OK);
}

/* Makes one ordered change: a put, a streamed put, a delete, or a batch of a put and a delete. */
static void take_step(struct gb_simstore *sim, struct history *history)
{
    uint32_t *flags = history->flags[++history->steps];
    memcpy(flags, history->flags[history->steps - 1], sizeof(history->flags[0]));
    const unsigned number = (unsigned)gb_rng_below(&history->rng, KEYS);
    const unsigned other = (number + 1) % KEYS;
    const struct goblin_put_options options = ordered(++history->last_flags);
    const uint64_t roll = gb_rng_below(&history->rng, 10);
    struct gb_key keys[2];
    flags[number] = options.flags;
    if (roll < 2) {
        assert_true(goblin_delete(sim->store, gb_key_at(&keys[0], number), &options) >= 0);
        flags[number] = 0;
    } else if (roll < 4) {
        struct goblin_change changes[] = {
            {.key = gb_key_at(&keys[0], other), .remove = true},
            {.key = gb_key_at(&keys[1], number), .value = {bytes, 100}, .options = &options}};
        assert_int_equal(goblin_batch_commit(sim->store, changes, 2, options.durability, NULL),
                         GOBLIN_OK);
        flags[other] = 0;
    } else {
        put(sim, number, roll == 4 ? STREAMED_SIZE : 3000, options);
    }
}

static uint32_t read_flags(struct gb_simstore *sim, unsigned number)
{
    struct goblin_buffer value = {};
    struct goblin_info info;
    struct gb_key key;
    const int rc = goblin_load(sim->reader, gb_key_at(&key, number), &value, &info, NULL);
    goblin_buffer_free(&value);
    if (rc == GOBLIN_MISS) {
        return 0;
    }
    assert_int_equal(rc, GOBLIN_OK);
    return info.flags;
}

static void cut_power(struct gb_simstore *sim)
{
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
}

/* Asserts that the store has the state after some step since the last sync, and starts a new
 * history from it. Returns whether any step was lost. */
static bool expect_prefix(struct gb_simstore *sim, struct history *history)
{
    uint32_t found[KEYS];
    for (unsigned number = 0; number < KEYS; number++) {
        found[number] = read_flags(sim, number);
    }
    unsigned step = history->steps;
    while (memcmp(found, history->flags[step], sizeof(found)) != 0) {
        assert_true(step > history->synced_steps);
        step--;
    }
    const bool has_lost = step < history->steps;
    memcpy(history->flags[0], found, sizeof(found));
    history->steps = history->synced_steps = 0;
    return has_lost;
}

/* Syncs one lane, or everything, or writes enough garbage for the cleaner to free a segment. */
static void disturb(struct gb_simstore *sim, struct history *history)
{
    const uint64_t roll = gb_rng_below(&history->rng, 100);
    if (roll < 20) {
        struct gb_lane *lane = &sim->store->lanes[roll % sim->store->lane_count];
        assert_int_equal(gb_lane_synced(lane, gb_lane_serial(lane)), 0);
    } else if (roll < 23) {
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        history->synced_steps = history->steps;
    } else if (roll < 33) {
        for (unsigned i = 0; i < 20; i++) {
            gb_simstore_put(sim, FILLERS + gb_rng_below(&history->rng, 100), 40000);
        }
        gb_maintenance_tick(sim->store);
    }
}

static void power_loss__keeps_a_prefix_of_the_ordered_changes(void **state)
{
    struct gb_simstore *sim = *state;
    struct history history = {.steps = 0};
    gb_rng_init(&history.rng, gb_seed_get());
    open_store(sim);
    unsigned losses = 0;
    uint64_t reclaimed = 0;
    for (unsigned life = 0; life < 60; life++) {
        for (uint64_t steps = 1 + gb_rng_below(&history.rng, STEPS_MAX); steps > 0; steps--) {
            take_step(sim, &history);
            disturb(sim, &history);
        }
        reclaimed += gb_simstore_stats(sim).segments_reclaimed;
        cut_power(sim);
        if (expect_prefix(sim, &history)) {
            losses++;
        }
    }
    assert_true(losses > 0);
    assert_true(reclaimed > 0);
}

static const struct gb_io_ops *real_ops;

static int open_unless_batches(struct gb_io *io, const char *path, unsigned flags,
                               struct gb_file **out)
{
    if (strstr(path, GB_BATCHES_NAME) != NULL && (flags & GB_OPEN_CREATE) != 0) {
        return -EIO;
    }
    return real_ops->file_open(io, path, flags, out);
}

static void cleaner__frees_the_extents_of_streams_that_cannot_be_settled(void **state)
{
    struct gb_simstore *sim = *state;
    static struct gb_io_ops ops;
    real_ops = sim->disk->ops;
    ops = *real_ops;
    ops.file_open = open_unless_batches;
    sim->disk->ops = &ops;
    open_store(sim);
    const uint32_t count = 400; /* more than twice the store's size */
    for (uint32_t flags = 1; flags <= count; flags++) {
        put(sim, flags % KEYS, STREAMED_SIZE, ordered(flags));
        gb_maintenance_tick(sim->store);
    }
    assert_int_equal(atomic_load(&sim->store->batches.settled), 0);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    cut_power(sim);
    for (uint32_t flags = count; flags > count - KEYS; flags--) {
        assert_int_equal(read_flags(sim, flags % KEYS), flags);
    }
    gb_simstore_close(sim);
    sim->disk->ops = real_ops;
}

static void ordered_changes__wait_for_no_sync_and_survive_a_kill(void **state)
{
    struct gb_simstore *sim = *state;
    struct history history = {.steps = 0};
    gb_rng_init(&history.rng, gb_seed_get());
    sim->options.lose_writes_on_kill = false;
    open_store(sim);
    for (unsigned i = 0; i < 20; i++) {
        gb_maintenance_tick(sim->store); /* so that no change has to create a segment's file */
    }
    const uint64_t syncs = gb_simstore_stats(sim).device_syncs;
    while (history.steps < STEPS_MAX) {
        take_step(sim, &history);
    }
    assert_int_equal(gb_simstore_stats(sim).device_syncs, syncs);
    gb_simstore_crash(sim);
    assert_false(expect_prefix(sim, &history));
}

/* The segment file and the offset of the first byte of a key's value. */
struct location {
    char path[64];
    uint64_t offset;
};

static struct location locate(struct gb_simstore *sim, unsigned number)
{
    struct gb_key key;
    struct gb_lookup lookup;
    const struct goblin_slice name = gb_key_at(&key, number);
    const struct gb_item *item = gb_catalog_lock(sim->store, name.data, name.len, &lookup);
    gb_catalog_unlock(&lookup);
    struct gb_extent extent = {.place = atomic_load(&item->place)};
    if (gb_item_form(item) == GB_FORM_EXTENTS) {
        assert_int_equal(gb_extent_decode(&extent, gb_item_side(item) + GB_EXTENTS_HEADER), 0);
    }
    struct location location = {.offset = gb_place_offset(extent.place)};
    assert_true(gb_segment_path(&sim->store->segments, gb_place_slot(extent.place), location.path,
                                sizeof(location.path)) >= 0);
    return location;
}

/* Puts every key in order, and then damages the first key's value on disk, or the record header
 * before it. Filler objects first overwrite its shadow block, the copy from which recovery could
 * repair it. */
static void put_all_and_damage_first(struct gb_simstore *sim, uint32_t flags, size_t size,
                                     bool hits_header)
{
    put(sim, 0, size, ordered(flags));
    const struct location location = locate(sim, 0);
    for (unsigned round = 0; round < 8; round++) {
        assert_int_equal(goblin_flush(sim->store), GOBLIN_OK);
        for (unsigned i = 0; i < 40; i++) {
            gb_simstore_put(sim, FILLERS + i, 10);
        }
    }
    for (unsigned number = 1; number < KEYS; number++) {
        put(sim, number, 100, ordered(flags));
    }
    assert_int_equal(goblin_flush(sim->store), GOBLIN_OK);
    for (uint64_t i = 0; i < (hits_header ? GB_RECORD_HEADER : 1); i++) {
        assert_int_equal(simdisk_flip(sim->disk, location.path, location.offset - i, 0xff), 0);
    }
}

static void expect_all_but_first(struct gb_simstore *sim, uint32_t flags)
{
    assert_int_equal(read_flags(sim, 0), 0);
    for (unsigned number = 1; number < KEYS; number++) {
        assert_int_equal(read_flags(sim, number), flags);
    }
}

static void damage_and_a_kill__lose_no_later_change(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lose_writes_on_kill = false;
    open_store(sim);
    for (uint32_t flags = 1; flags <= 3; flags++) {
        put_all_and_damage_first(sim, flags, flags == 1 ? STREAMED_SIZE : 100, flags == 2);
        gb_simstore_crash(sim);
        expect_all_but_first(sim, flags);
        cut_power(sim);
        expect_all_but_first(sim, flags);
    }
}

/* After a failed sync or a power loss, a damaged record may be one that the device has dropped. So
 * recovery must drop the later ordered changes too. */
static void failed_sync_or_power_loss__make_a_missing_change_end_the_prefix(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lose_writes_on_kill = false;
    open_store(sim);
    put_all_and_damage_first(sim, 1, 100, false);
    simdisk_fail_nth(sim->disk, SIMDISK_SYNC, 1);
    struct gb_lane *lane = &sim->store->lanes[0];
    assert_true(gb_segment_sync(&sim->store->segments, lane->segment) < 0);
    gb_simstore_crash(sim);
    expect_all_but_first(sim, 0);

    put_all_and_damage_first(sim, 2, 100, false);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    assert_int_equal(sim->store->io->ops->file_sync(sim->store->pending.blocks.file), 0);
    assert_int_equal(sim->store->io->ops->sync_dir(sim->store->io, sim->dirs[0]), 0);
    cut_power(sim);
    expect_all_but_first(sim, 0);
}

static void synced_change__makes_its_predecessors_durable(void **state)
{
    struct gb_simstore *sim = *state;
    open_store(sim);
    for (uint32_t flags = 1; flags <= 8; flags++) {
        for (unsigned number = 1; number < KEYS; number++) {
            put(sim, number, number == flags ? STREAMED_SIZE : 100, ordered(flags));
        }
        struct goblin_put_options options = ordered(flags);
        options.durability = GOBLIN_DURABILITY_SYNCED;
        put(sim, 0, 100, options);
        cut_power(sim);
        for (unsigned number = 0; number < KEYS; number++) {
            assert_int_equal(read_flags(sim, number), flags);
        }
    }
}

static void metadata_update__refuses_the_bit(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_key key;
    open_store(sim);
    const struct goblin_amendment amendment = {.condition = GOBLIN_IN_ORDER};
    assert_int_equal(goblin_amend(sim->store, gb_key_at(&key, 0), &amendment, NULL), -EINVAL);
}

/* An ordered change names its predecessor by a distance, the difference of their batch numbers. The
 * record stores that distance together with its membership in a batch. */
static void membership__is_a_valid_record_for_any_distance(void **state)
{
    (void)state;
    const uint32_t distances[] = {0, 1, 16383, 16384, GB_DISTANCE_MAX};
    for (size_t i = 0; i < sizeof(distances) / sizeof(distances[0]); i++) {
        for (uint32_t members = 1; members <= 2; members++) {
            struct gb_record record = {.type = GB_RECORD_STANDIN, .link = 1};
            gb_record_set_membership(&record, (struct gb_membership){.members = members,
                                                                     .is_ordered = true,
                                                                     .is_listed = i % 2 == 0,
                                                                     .distance = distances[i]});
            assert_true(gb_format_record_valid(&record));
            const struct gb_membership decoded = gb_record_membership(&record);
            assert_true(decoded.is_ordered);
            assert_int_equal(decoded.is_listed, i % 2 == 0);
            assert_int_equal(decoded.distance, distances[i]);
            assert_int_equal(decoded.members, members == 1 ? 1 : GB_MEMBERS_MAX);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(power_loss__keeps_a_prefix_of_the_ordered_changes),
        GB_ON_A_SIMULATED_DISK(cleaner__frees_the_extents_of_streams_that_cannot_be_settled),
        GB_ON_A_SIMULATED_DISK(ordered_changes__wait_for_no_sync_and_survive_a_kill),
        GB_ON_A_SIMULATED_DISK(damage_and_a_kill__lose_no_later_change),
        GB_ON_A_SIMULATED_DISK(failed_sync_or_power_loss__make_a_missing_change_end_the_prefix),
        GB_ON_A_SIMULATED_DISK(synced_change__makes_its_predecessors_durable),
        GB_ON_A_SIMULATED_DISK(metadata_update__refuses_the_bit),
        cmocka_unit_test(membership__is_a_valid_record_for_any_distance),
    };
    return gb_fixture_run("order", tests);
}
