/* When drives are synced, and what it means that one could not be. */
#include "engine/drive_cache.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "engine/store.h"

/* Syncs as they are due, with probes between them, on a drive where they take this long. Returns
 * the step that it comes to. */
static uint64_t step_where(struct gb_drive_cache *cache, int64_t fixed_ns, double byte_ns)
{
    for (unsigned i = 0; i < 400; i++) {
        if (i % 10 == 5) {
            gb_drive_cache_probe(cache);
        }
        uint64_t bytes = gb_drive_cache_step(cache);
        gb_drive_cache_learn(cache, bytes, fixed_ns + (int64_t)((double)bytes * byte_ns));
    }
    return gb_drive_cache_step(cache);
}

static void step__is_where_the_parts_of_a_sync_are_equal_and_follows_the_drive(void **state)
{
    (void)state;
    struct gb_drive_cache cache = {.bytes = 0};
    assert_int_equal(step_where(&cache, 1000000, 0.25), 4 * GB_MIB);
    assert_int_equal(step_where(&cache, 10000, 1), GB_DRIVE_CACHE_LEAST);
    assert_int_equal(step_where(&cache, 5000000, 0), GB_DRIVE_CACHE_MOST);
}

static void step__stays_when_the_machine_stops_for_a_moment(void **state)
{
    (void)state;
    struct gb_drive_cache cache = {.bytes = 0};
    assert_int_equal(step_where(&cache, 10000, 1), GB_DRIVE_CACHE_LEAST);
    gb_drive_cache_learn(&cache, GB_DRIVE_CACHE_LEAST, 200000000);
    gb_drive_cache_learn(&cache, GB_DRIVE_CACHE_LEAST, 50000000);
    gb_drive_cache_learn(&cache, GB_DRIVE_CACHE_MOST, 1000); /* another sync had done its work */
    assert_int_equal(gb_drive_cache_step(&cache), GB_DRIVE_CACHE_LEAST);
}

enum { OPEN, CLEAN, DIRTY, STREAMED, COUNT };

static struct goblin store;
static unsigned syncs;
static int answer;

static int sync_file(struct gb_file *file)
{
    assert_ptr_equal(file, store.drives[0].identity_file);
    syncs++;
    return answer;
}

static void make_store(struct gb_io *io, struct gb_file *file, struct gb_drive *drive)
{
    *drive =
        (struct gb_drive){.identity = {.slot_count = COUNT, .lanes = 1}, .identity_file = file};
    store = (struct goblin){.io = io, .drives = drive, .drive_count = 1};
    assert_int_equal(gb_segments_init(&store.segments, io, drive, 1), 0);
    for (unsigned i = 0; i < COUNT; i++) {
        store.segments.table[i].status = i == OPEN ? GB_SEGMENT_OPEN : GB_SEGMENT_SEALED;
    }
    atomic_store(&store.segments.table[DIRTY].dirty, true);
    atomic_store(&store.segments.table[STREAMED].stream_dirty, true);
    syncs = 0;
}

static void failure__is_that_of_all_that_was_not_safe(void **state)
{
    (void)state;
    static const struct gb_io_ops ops = {.file_sync = sync_file};
    struct gb_io io = {.ops = &ops};
    struct gb_file file = {.io = &io};
    struct gb_drive drive;
    make_store(&io, &file, &drive);
    answer = 0;
    gb_drive_caches_round(&store);
    assert_int_equal(syncs, 0); /* nothing was written */
    gb_drive_cache_wrote(&store, 0, GB_DRIVE_CACHE_LEAST);
    gb_drive_caches_round(&store);
    assert_int_equal(syncs, 0); /* nobody reads */
    gb_drive_cache_read(&drive.cache);
    gb_drive_caches_round(&store);
    assert_int_equal(syncs, 1);
    assert_int_equal(atomic_load(&store.segments.failing_count), 0);

    answer = -EIO;
    gb_drive_cache_read(&drive.cache);
    gb_drive_cache_wrote(&store, 0, GB_DRIVE_CACHE_MOST);
    gb_drive_caches_round(&store);
    assert_int_equal(syncs, 2);
    for (unsigned i = 0; i < COUNT; i++) {
        assert_int_equal(atomic_load(&store.segments.table[i].unsafe), i != CLEAN);
        assert_int_equal(atomic_load(&store.segments.table[i].failing), i != CLEAN);
    }
    gb_segments_fini(&store.segments);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(step__is_where_the_parts_of_a_sync_are_equal_and_follows_the_drive),
        cmocka_unit_test(step__stays_when_the_machine_stops_for_a_moment),
        cmocka_unit_test(failure__is_that_of_all_that_was_not_safe),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
