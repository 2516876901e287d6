/*
 * Tests volatile mode, in which a store that is short of disk space or memory evicts objects with
 * an expiry, and never the others.
 *
 * Objects without an expiry are called *lasting*. The tests call the objects with an expiry
 * *pages*, like the cached pages of a web site, and tell the two apart by their key's number. The
 * stores run on the simulated disk, and the tests run the background work themselves, with
 * gb_maintenance_tick.
 */
#include <errno.h>
#include <string.h>

#include <goblin/batch.h>

#include "base/parts.h"
#include "engine/maintenance.h"
#include "lib/pattern.h"
#include "lib/simstore.h"

#define DAY_MS     INT64_C(86400000)
#define FIRST_PAGE UINT64_C(1000000) /* lower numbers are lasting objects */

static unsigned char value[64 * GB_KIB];

static void open_volatile(struct gb_simstore *sim, enum goblin_index index, uint64_t size_bytes)
{
    sim->options.mode = GOBLIN_MODE_VOLATILE;
    sim->options.index = index;
    sim->options.dir_count = 1;
    sim->options.size_bytes = size_bytes;
    sim->options.shrink_reserve = true;
    gb_simstore_open(sim);
}

/* Long keys let few objects fill the memory. */
static struct goblin_slice key_of(uint64_t number, size_t len)
{
    static unsigned char key[1000];
    gb_pattern_fill(key, len, number, 0);
    return (struct goblin_slice){key, len};
}

static int put(struct gb_simstore *sim, uint64_t number, size_t key_len, size_t size)
{
    const struct goblin_put_options options = {.expires_ms =
                                                   number >= FIRST_PAGE ? sim->now_ms + DAY_MS : 0};
    int rc = goblin_put(sim->store, key_of(number, key_len), (struct goblin_slice){value, size},
                        &options, NULL);
    if (number % 64 == 0) {
        gb_maintenance_tick(sim->store);
    }
    return rc;
}

static void put_range(struct gb_simstore *sim, uint64_t first, uint64_t count, size_t key_len,
                      size_t size)
{
    for (uint64_t i = first; i < first + count; i++) {
        assert_int_equal(put(sim, i, key_len, size), GOBLIN_OK);
    }
}

static uint64_t count_present(struct gb_simstore *sim, uint64_t first, uint64_t count,
                              size_t key_len)
{
    uint64_t present = 0;
    for (uint64_t i = first; i < first + count; i++) {
        struct goblin_info info;
        if (goblin_stat(sim->store, key_of(i, key_len), &info) == GOBLIN_OK) {
            present++;
        }
    }
    return present;
}

static void read_once(struct gb_simstore *sim, struct goblin_slice key)
{
    struct goblin_buffer buffer = {};
    assert_int_equal(goblin_load(sim->reader, key, &buffer, NULL, NULL), GOBLIN_OK);
    goblin_buffer_free(&buffer);
}

static void disk__keeps_lasting_and_read_objects_through_turnovers_and_a_kill(void **state)
{
    struct gb_simstore *sim = *state;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 24 * GB_MIB);
    put_range(sim, 0, 1000, 20, 8000);
    for (uint64_t round = 0; round < 40; round++) {
        put_range(sim, FIRST_PAGE + round * 250, 250, 20, 8000);
        read_once(sim, key_of(FIRST_PAGE, 20));
    }
    const struct goblin_stats stats = gb_simstore_stats(sim);
    assert_int_equal(stats.lasting_objects, 1000);
    assert_in_range(stats.lasting_bytes, 1000 * 8000, 1000 * 8200);
    assert_in_range(stats.disk_fill_permille, 400, 650);
    assert_true(stats.left_disk > 8000);
    const uint64_t pages = count_present(sim, FIRST_PAGE, 10000, 20);
    assert_int_equal(goblin_flush(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    assert_int_equal(count_present(sim, 0, 1000, 20), 1000);
    assert_int_equal(count_present(sim, FIRST_PAGE, 10000, 20), pages);
    assert_int_equal(count_present(sim, FIRST_PAGE + 9800, 200, 20), 200);
}

static void disk__refuses_only_once_lasting_objects_fill_it(void **state)
{
    struct gb_simstore *sim = *state;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 24 * GB_MIB);
    put_range(sim, FIRST_PAGE, 4000, 20, 8000);
    uint64_t count = 0;
    while (put(sim, count, 20, 8000) == GOBLIN_OK) {
        count++;
    }
    const struct goblin_stats stats = gb_simstore_stats(sim);
    assert_int_equal(stats.objects, count);
    assert_true(count * 8000 > 16 * GB_MIB);
    assert_true(stats.disk_fill_permille > 900);
    /* An expiry makes old objects evictable. */
    for (uint64_t i = 0; i < count / 2; i++) {
        assert_int_equal(
            goblin_touch(sim->store, key_of(i, 20), sim->now_ms + DAY_MS, GOBLIN_DURABILITY_NONE),
            GOBLIN_OK);
    }
    put_range(sim, count, count / 4, 20, 8000);
    assert_int_equal(count_present(sim, count / 2, count / 2, 20), count / 2);
}

/* The lasting objects are the oldest in the log, where garbage collection begins, and a few
 * evictable ones are among them. */
static void writer__does_not_wait_for_a_copy_of_the_lasting_data(void **state)
{
    struct gb_simstore *sim = *state;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 96 * GB_MIB);
    for (uint64_t i = 0; i < 70; i++) {
        put_range(sim, i * 32, 32, 20, 32000);
        put_range(sim, 2 * FIRST_PAGE + i, 1, 20, 100);
    }
    for (uint64_t i = 0; i < 3000; i++) {
        const uint64_t moved = gb_simstore_stats(sim).reinserted_bytes;
        assert_int_equal(put(sim, FIRST_PAGE + i, 20, 32000), GOBLIN_OK);
        assert_in_range(gb_simstore_stats(sim).reinserted_bytes - moved, 0, 4 * GB_MIB);
    }
    assert_int_equal(count_present(sim, 0, 2240, 20), 2240);
}

static void check_memory(struct gb_simstore *sim, enum goblin_index index)
{
    open_volatile(sim, index, 96 * GB_MIB);
    put_range(sim, 0, 2000, 1000, 1);
    put_range(sim, FIRST_PAGE, 20000, 1000, 1);
    assert_true(gb_simstore_stats(sim).left_ram > 10000);
    assert_int_equal(count_present(sim, FIRST_PAGE + 19500, 500, 1000), 500);
    uint64_t count = 2000;
    int rc = GOBLIN_OK;
    while ((rc = put(sim, count, 1000, 1)) == GOBLIN_OK) {
        count++;
    }
    assert_int_equal(rc, -ENOMEM);
    assert_int_equal(gb_simstore_stats(sim).objects, count);
    assert_int_equal(goblin_flush(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, count);
    assert_int_equal(count_present(sim, 0, count, 1000), count);
}

static void memory__is_freed_from_keys_with_an_expiry_alone(void **state)
{
    check_memory(*state, GOBLIN_INDEX_HASHED);
}

static void packed_memory__is_freed_from_keys_with_an_expiry_alone(void **state)
{
    check_memory(*state, GOBLIN_INDEX_PACKED);
}

/* Reopens a store with too little memory for its keys. The first 500 pages must stay: they have
 * lost their expiry, although only the newest records of the log say so. */
static void check_less_memory(struct gb_simstore *sim, bool is_killed)
{
    sim->options.memory_bytes = 48 * GB_MIB;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 96 * GB_MIB);
    put_range(sim, 0, 1000, 1000, 1);
    put_range(sim, FIRST_PAGE, 18000, 1000, 1);
    for (uint64_t i = 0; i < 500; i++) {
        assert_int_equal(
            goblin_touch(sim->store, key_of(FIRST_PAGE + i, 1000), 0, GOBLIN_DURABILITY_WRITTEN),
            GOBLIN_OK);
    }
    assert_int_equal(gb_simstore_stats(sim).left_ram, 0);
    sim->options.memory_bytes = 16 * GB_MIB;
    if (is_killed) {
        gb_simstore_crash(sim);
    } else {
        gb_simstore_close(sim);
        gb_simstore_open(sim);
    }
    assert_int_equal(count_present(sim, 0, 1000, 1000), 1000);
    assert_int_equal(count_present(sim, FIRST_PAGE, 500, 1000), 500);
    assert_int_equal(count_present(sim, FIRST_PAGE + 17000, 1000, 1000), 1000);
    const uint64_t objects = gb_simstore_stats(sim).objects;
    assert_in_range(objects, 4000, 14000);
    sim->options.memory_bytes = 48 * GB_MIB;
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, objects);
}

static void less_memory__evicts_for_good_and_only_what_has_an_expiry(void **state)
{
    check_less_memory(*state, false);
}

static void less_memory_after_a_kill__keeps_what_lost_its_expiry_later(void **state)
{
    check_less_memory(*state, true);
}

/* Stores a value that consists of four objects: an *owner* under the user's key, and three *parts*.
 * The parts have no expiry of their own, and must be evicted with their owner. */
static void put_with_parts(struct gb_simstore *sim, uint64_t number)
{
    struct goblin_put_options options = {.marks = GB_PARTS_MARKS};
    uint32_t flags = 0;
    for (unsigned slot = 0; slot < 3; slot++) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        options.flags = gb_parts_flags(slot);
        flags = gb_parts_add(flags, slot, options.flags);
        assert_int_equal(goblin_put(sim->store, gb_parts_key(key_of(number, 20), slot, buffer),
                                    (struct goblin_slice){value, 60000}, &options, NULL),
                         GOBLIN_OK);
    }
    options.flags = flags;
    options.expires_ms = number >= FIRST_PAGE ? sim->now_ms + DAY_MS : 0;
    assert_int_equal(
        goblin_put(sim->store, key_of(number, 20), GOBLIN_LITERAL("root"), &options, NULL),
        GOBLIN_OK);
}

static void parts__leave_with_their_owner_and_only_then(void **state)
{
    struct gb_simstore *sim = *state;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 24 * GB_MIB);
    for (uint64_t i = 0; i < 20; i++) {
        put_with_parts(sim, i);
    }
    for (uint64_t i = 0; i < 400; i++) {
        put_with_parts(sim, FIRST_PAGE + i);
        gb_maintenance_tick(sim->store);
    }
    const uint64_t owners = 20 + count_present(sim, FIRST_PAGE, 400, 20);
    assert_int_equal(count_present(sim, 0, 20, 20), 20);
    assert_in_range(owners, 50, 130);
    assert_int_equal(gb_simstore_stats(sim).objects, 4 * owners);
}

static void expect_lasting_values(struct gb_simstore *sim, uint64_t count)
{
    sim->now_ms += 1000;
    gb_maintenance_tick(sim->store);
    const struct goblin_stats stats = gb_simstore_stats(sim);
    assert_in_range(stats.lasting_bytes, count * 180000, count * 190000);
    /* Each value is about a hundredth of the store, and the open segments count as full. */
    assert_in_range(stats.disk_fill_permille, count * 7, count * 12 + 250);
}

static void gauges__count_parts_as_lasting_only_while_their_owner_is(void **state)
{
    struct gb_simstore *sim = *state;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 24 * GB_MIB);
    for (uint64_t i = 0; i < 300; i++) {
        put_with_parts(sim, i < 10 ? i : FIRST_PAGE + i);
        gb_maintenance_tick(sim->store);
    }
    expect_lasting_values(sim, 10);
    for (uint64_t i = 290; i < 300; i++) {
        assert_int_equal(
            goblin_touch(sim->store, key_of(FIRST_PAGE + i, 20), 0, GOBLIN_DURABILITY_NONE),
            GOBLIN_OK);
    }
    expect_lasting_values(sim, 20);
    gb_simstore_close(sim);
    sim->options.read_only = true;
    sim->options.create = false;
    gb_simstore_open(sim);
    assert_in_range(gb_simstore_stats(sim).lasting_bytes, 20 * 180000, 20 * 190000);
}

static uint64_t failures_after_ticks(struct gb_simstore *sim, unsigned ticks, int64_t step_ms)
{
    for (unsigned i = 0; i < ticks; i++) {
        sim->now_ms += step_ms;
        simdisk_pass_time(sim->disk, (uint64_t)step_ms * 1000);
        gb_maintenance_tick(sim->store);
    }
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    return counts.failed;
}

/* An eviction records the completed batches in a file, and reads a segment. If operations of either
 * `kind` fail with ENOSPC, the cleaner must pause between its attempts, and evict again once they
 * work. */
static void check_lack_of_space(struct gb_simstore *sim, enum simdisk_kind kind, size_t key_len,
                                size_t size)
{
    const uint64_t pages = 25000;
    const uint64_t first = FIRST_PAGE * (1 + kind);
    put_range(sim, first, pages, key_len, size);
    struct goblin_change batch[] = {{.key = GOBLIN_LITERAL("a")}, {.key = GOBLIN_LITERAL("b")}};
    assert_int_equal(goblin_batch_commit(sim->store, batch, 2, GOBLIN_DURABILITY_NONE, NULL),
                     GOBLIN_OK);
    simdisk_outage(sim->disk, 1u << kind, -ENOSPC);
    uint64_t next = first + pages;
    while (put(sim, next, key_len, size) == GOBLIN_OK) {
        next++;
        assert_true(next < first + 2 * pages);
    }
    const uint64_t failures = failures_after_ticks(sim, 50, 0);
    assert_true(failures > 0);
    assert_int_equal(failures_after_ticks(sim, 5, 0), failures);

    simdisk_outage(sim->disk, 0, 0);
    (void)failures_after_ticks(sim, 30, 1000);
    put_range(sim, next, pages, key_len, size);
}

static void disk__pauses_evictions_while_the_file_system_is_full(void **state)
{
    open_volatile(*state, GOBLIN_INDEX_HASHED, 24 * GB_MIB);
    check_lack_of_space(*state, SIMDISK_NAME, 20, 2000);
    check_lack_of_space(*state, SIMDISK_READ, 20, 2000);
}

static void memory__pauses_evictions_while_the_file_system_is_full(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.memory_bytes = 16 * GB_MIB;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 96 * GB_MIB);
    check_lack_of_space(sim, SIMDISK_NAME, 1000, 1);
    check_lack_of_space(sim, SIMDISK_READ, 1000, 1);
}

static void mode__must_match_the_store(void **state)
{
    struct gb_simstore *sim = *state;
    struct goblin_error error;
    open_volatile(sim, GOBLIN_INDEX_HASHED, 24 * GB_MIB);
    gb_simstore_close(sim);
    sim->options.mode = GOBLIN_MODE_STORE;
    assert_int_equal(gb_simstore_try_open(sim, &error), GOBLIN_EOPTION);
    assert_non_null(strstr(error.text, "the store is in volatile mode"));
    sim->options.mode = GOBLIN_MODE_CACHE; /* which opens a store of any mode */
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_stats(sim).volatile_mode, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(disk__keeps_lasting_and_read_objects_through_turnovers_and_a_kill),
        GB_ON_A_SIMULATED_DISK(disk__refuses_only_once_lasting_objects_fill_it),
        GB_ON_A_SIMULATED_DISK(writer__does_not_wait_for_a_copy_of_the_lasting_data),
        GB_ON_A_SIMULATED_DISK(memory__is_freed_from_keys_with_an_expiry_alone),
        GB_ON_A_SIMULATED_DISK(packed_memory__is_freed_from_keys_with_an_expiry_alone),
        GB_ON_A_SIMULATED_DISK(less_memory__evicts_for_good_and_only_what_has_an_expiry),
        GB_ON_A_SIMULATED_DISK(less_memory_after_a_kill__keeps_what_lost_its_expiry_later),
        GB_ON_A_SIMULATED_DISK(parts__leave_with_their_owner_and_only_then),
        GB_ON_A_SIMULATED_DISK(gauges__count_parts_as_lasting_only_while_their_owner_is),
        GB_ON_A_SIMULATED_DISK(disk__pauses_evictions_while_the_file_system_is_full),
        GB_ON_A_SIMULATED_DISK(memory__pauses_evictions_while_the_file_system_is_full),
        GB_ON_A_SIMULATED_DISK(mode__must_match_the_store),
    };
    return gb_fixture_run("volatile", tests);
}
