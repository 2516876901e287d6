/* Expired objects give their disk space back before a put is refused or an object is evicted, also
 * among so many other keys that the background scan of the index takes long to reach them. */
#include <errno.h>

#include "engine/maintenance.h"
#include "lib/simstore.h"

#define PERMANENT 400000u
#define FRAMES    UINT64_C(1000000) /* the number of the first expiring object */
#define TTL_MS    300

static unsigned char value[200 * GB_KIB];

static void open_with_permanent_keys(struct gb_simstore *sim, enum goblin_mode mode)
{
    sim->options.mode = mode;
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    sim->options.size_bytes = 78 * GB_MIB;
    sim->options.memory_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < PERMANENT; i++) {
        gb_simstore_put(sim, i, 1);
    }
    gb_maintenance_tick(sim->store); /* reserves the space for a checkpoint */
}

static int put_frame(struct gb_simstore *sim, uint64_t number, size_t size, int64_t expires_ms)
{
    struct gb_key key;
    const struct goblin_put_options options = {.expires_ms = expires_ms};
    return goblin_put(sim->store, gb_key_at(&key, FRAMES + number),
                      (struct goblin_slice){value, size}, &options, NULL);
}

/* Writes several times the free space, of which at most 1 MiB is unexpired. */
static void expect_space_for_frames(struct gb_simstore *sim, size_t size, bool by_touch)
{
    for (uint64_t i = 0; i < 40 * GB_MIB / size; i++) {
        struct gb_key key;
        int64_t expires_ms = sim->now_ms + TTL_MS;
        assert_int_equal(put_frame(sim, i, size, by_touch ? 0 : expires_ms), GOBLIN_OK);
        if (by_touch) {
            assert_int_equal(goblin_touch(sim->store, gb_key_at(&key, FRAMES + i), expires_ms,
                                          GOBLIN_DURABILITY_NONE),
                             GOBLIN_OK);
        }
        sim->now_ms += (int64_t)(TTL_MS * size / GB_MIB + 1);
    }
    assert_int_equal(gb_simstore_stats(sim).left_disk, 0);
    for (uint64_t i = 0; i < PERMANENT; i += 97) {
        assert_true(gb_simstore_has(sim, i));
    }
}

static void store__refuses_no_put_for_expired_extents(void **state)
{
    open_with_permanent_keys(*state, GOBLIN_MODE_STORE);
    expect_space_for_frames(*state, sizeof(value), false);
}

static void store__refuses_no_put_for_objects_that_a_touch_expired(void **state)
{
    open_with_permanent_keys(*state, GOBLIN_MODE_STORE);
    expect_space_for_frames(*state, 30 * GB_KIB, true);
}

static void cache__evicts_nothing_for_expired_objects(void **state)
{
    open_with_permanent_keys(*state, GOBLIN_MODE_CACHE);
    expect_space_for_frames(*state, 30 * GB_KIB, false);
}

/* Fills the store with objects of which every second expires. Returns their number. */
static uint64_t fill_with_two_lifetimes(struct gb_simstore *sim, size_t size)
{
    uint64_t count = 0;
    int rc = GOBLIN_OK;
    while (rc == GOBLIN_OK) {
        rc = put_frame(sim, count, size, sim->now_ms + (count % 2 == 0 ? TTL_MS : 86400000));
        if (rc == GOBLIN_OK) {
            count++;
        }
    }
    assert_int_equal(rc, -ENOSPC);
    return count;
}

static void store__finds_objects_that_expired_while_it_was_closed(void **state)
{
    struct gb_simstore *sim = *state;
    open_with_permanent_keys(sim, GOBLIN_MODE_STORE);
    uint64_t count = fill_with_two_lifetimes(sim, 30 * GB_KIB);
    gb_simstore_close(sim);
    sim->now_ms += TTL_MS;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < count / 3; i++) {
        assert_int_equal(put_frame(sim, count + i, 30 * GB_KIB, 0), GOBLIN_OK);
    }
}

/* Once a segment has been measured, it is not read again until more of it has expired. */
static void refusal__reads_nothing_while_nothing_expires(void **state)
{
    struct gb_simstore *sim = *state;
    open_with_permanent_keys(sim, GOBLIN_MODE_STORE);
    (void)fill_with_two_lifetimes(sim, 30 * GB_KIB);
    sim->now_ms += TTL_MS;
    uint64_t number = FRAMES;
    for (unsigned refused = 0; refused < 20; number++) {
        if (put_frame(sim, number, 30 * GB_KIB, 0) == -ENOSPC) {
            refused++;
        }
    }
    uint64_t reads = gb_simstore_stats(sim).device_reads;
    for (unsigned i = 0; i < 20; i++) {
        sim->now_ms += TTL_MS;
        assert_int_equal(put_frame(sim, number, 30 * GB_KIB, 0), -ENOSPC);
    }
    assert_int_equal(gb_simstore_stats(sim).device_reads, reads);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(store__refuses_no_put_for_expired_extents),
        GB_ON_A_SIMULATED_DISK(store__refuses_no_put_for_objects_that_a_touch_expired),
        GB_ON_A_SIMULATED_DISK(cache__evicts_nothing_for_expired_objects),
        GB_ON_A_SIMULATED_DISK(store__finds_objects_that_expired_while_it_was_closed),
        GB_ON_A_SIMULATED_DISK(refusal__reads_nothing_while_nothing_expires),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
