/* Any expiry time is accepted, and expired keys give their RAM back before a change is refused. */
#include <errno.h>

#include <goblin/batch.h>
#include <goblin/scan.h>

#include "engine/maintenance.h"
#include "lib/simstore.h"

#define LATEST_MS ((INT64_C(1) << 44) - 1)

enum way { BY_PUT, BY_WRITER, BY_BATCH, BY_TOUCH };

static int store_by(struct gb_simstore *sim, enum way way, struct goblin_slice key,
                    int64_t expires_ms)
{
    const struct goblin_put_options options = {.expires_ms = way == BY_TOUCH ? 0 : expires_ms};
    if (way == BY_WRITER) {
        struct goblin_writer *writer = NULL;
        assert_int_equal(goblin_writer_begin(&writer, sim->store, key, 0, &options), GOBLIN_OK);
        return goblin_writer_commit(writer, NULL);
    }
    if (way == BY_BATCH) {
        struct goblin_change change = {.key = key, .options = &options};
        return goblin_batch_commit(sim->store, &change, 1, GOBLIN_DURABILITY_NONE, NULL);
    }
    int rc = goblin_put(sim->store, key, GOBLIN_LITERAL("v"), &options, NULL);
    return way == BY_PUT ? rc
                         : goblin_touch(sim->store, key, expires_ms, GOBLIN_DURABILITY_WRITTEN);
}

static void expiry__is_clamped_at_both_ends(void **state)
{
    static const int64_t times[] = {INT64_MAX, -1, LATEST_MS + 1, INT64_MIN};
    struct gb_simstore *sim = *state;
    struct gb_key key;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < 16; i++) {
        assert_int_equal(store_by(sim, (enum way)(i / 4), gb_key_at(&key, i), times[i % 4]),
                         GOBLIN_OK);
    }
    for (unsigned life = 0; life < 2; life++) {
        for (unsigned i = 0; i < 16; i++) {
            struct goblin_info info = {};
            int found = goblin_stat(sim->store, gb_key_at(&key, i), &info);
            assert_int_equal(found, times[i % 4] > 0 ? GOBLIN_OK : GOBLIN_MISS);
            assert_true(found == GOBLIN_MISS || info.expires_ms == LATEST_MS);
        }
        assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
        gb_simstore_crash(sim);
    }
}

/* Long keys fill the memory soon. Together, two rounds of them would not fit. */
static void expired_keys__make_room_for_new_ones(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.size_bytes = 128 * GB_MIB;
    sim->options.memory_bytes = 8 * GB_MIB;
    gb_simstore_open(sim);
    uint64_t key[256] = {};
    for (unsigned round = 0; round < 4; round++) {
        sim->now_ms += 3600000;
        for (unsigned i = 0; i < 2000; i++) {
            key[0]++;
            const struct goblin_slice name = {key, sizeof(key)};
            assert_int_equal(store_by(sim, (enum way)(round % 3), name, sim->now_ms + 1000),
                             GOBLIN_OK);
        }
    }
    /* Writes remove what they need, and the cleaner the rest. */
    for (unsigned i = 0; i < 32; i++) {
        gb_maintenance_tick(sim->store);
    }
    assert_int_equal(gb_simstore_stats(sim).left_expired, 6000);
}

/* Stores `count` keys, of which the first `expired` then expire. */
static void store_and_expire(struct gb_simstore *sim, uint64_t count, uint64_t expired)
{
    sim->options.memory_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < count; i++) {
        const uint64_t key = __builtin_bswap64(i);
        assert_int_equal(store_by(sim, BY_PUT, (struct goblin_slice){&key, sizeof(key)},
                                  i < expired ? sim->now_ms + 1 : 0),
                         GOBLIN_OK);
    }
    sim->now_ms++;
}

static void many_expired_keys__are_removed_in_few_ticks(void **state)
{
    struct gb_simstore *sim = *state;
    store_and_expire(sim, 60000, 60000);
    gb_maintenance_tick(sim->store);
    assert_in_range(gb_simstore_stats(sim).left_expired, 20000, 50000);
}

static int count_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    (void)info;
    ++*(unsigned *)arg;
    return 0;
}

static void seek_over_expired_keys__has_them_removed_for_the_next(void **state)
{
    struct gb_simstore *sim = *state;
    store_and_expire(sim, 60000, 3000);
    unsigned count = 0;
    assert_int_equal(
        goblin_scan(sim->store, &(struct goblin_range){.limit = 2}, count_object, &count),
        GOBLIN_OK);
    assert_int_equal(count, 2);
    for (unsigned i = 0; i < 4; i++) {
        gb_maintenance_tick(sim->store);
    }
    assert_int_equal(gb_simstore_stats(sim).left_expired, 3000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(expiry__is_clamped_at_both_ends),
        GB_ON_A_SIMULATED_DISK(expired_keys__make_room_for_new_ones),
        GB_ON_A_SIMULATED_DISK(many_expired_keys__are_removed_in_few_ticks),
        GB_ON_A_SIMULATED_DISK(seek_over_expired_keys__has_them_removed_for_the_next),
    };
    return cmocka_run_group_tests_name("expiry", tests, NULL, NULL);
}
