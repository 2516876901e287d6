/* When drives are synced, and what it means that one could not be. */
#include "engine/log/drive_cache.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "engine/core/store.h"

struct mood {
    int64_t fixed_ns; /* of a sync */
    double byte_ns;
    uint64_t gathered_bytes; /* from one sync to the next at the least: writers do not wait */
};

static const struct mood quick = {.fixed_ns = 10000, .byte_ns = 1};

/* Syncs as they are due, with probes between them. Returns the step that it comes to. */
static uint64_t step_where(struct gb_drive_cache *cache, struct mood mood)
{
    for (unsigned i = 0; i < 80 * GB_DRIVE_CACHE_SAMPLES; i++) {
        if (i % (2 * GB_DRIVE_CACHE_SAMPLES) == GB_DRIVE_CACHE_SAMPLES) {
            gb_drive_cache_probe(cache);
        }
        uint64_t bytes = gb_max(gb_drive_cache_step(cache), mood.gathered_bytes);
        gb_drive_cache_learn(cache, bytes, mood.fixed_ns + (int64_t)((double)bytes * mood.byte_ns));
    }
    return gb_drive_cache_step(cache);
}

static void step__grows_while_that_pays_and_follows_the_drive(void **state)
{
    (void)state;
    struct gb_drive_cache cache = {.bytes = 0};
    assert_int_equal(step_where(&cache, (struct mood){1000000, 0.25, 0}), 2 * GB_MIB);
    assert_int_equal(step_where(&cache, quick), GB_DRIVE_CACHE_LEAST);
    assert_int_equal(step_where(&cache, (struct mood){5000000, 0, 0}), GB_DRIVE_CACHE_MOST);
}

static void step__stays_when_the_drive_is_slow_for_a_moment(void **state)
{
    (void)state;
    struct gb_drive_cache cache = {.bytes = 0};
    assert_int_equal(step_where(&cache, quick), GB_DRIVE_CACHE_LEAST);
    for (unsigned i = 0; i < GB_DRIVE_CACHE_SAMPLES; i++) {
        gb_drive_cache_learn(&cache, GB_DRIVE_CACHE_LEAST, 50000000);
    }
    gb_drive_cache_learn(&cache, GB_DRIVE_CACHE_MOST, 1000); /* another sync had done its work */
    assert_int_equal(gb_drive_cache_step(&cache), GB_DRIVE_CACHE_LEAST);
}

static void step__that_writers_outrun_grows_only_where_any_sync_is_slow(void **state)
{
    (void)state;
    struct gb_drive_cache cache = {.bytes = 0};
    struct mood mood = quick;
    mood.gathered_bytes = 4 * GB_MIB;
    assert_int_equal(step_where(&cache, mood), GB_DRIVE_CACHE_LEAST);
    mood.fixed_ns = 5000000;
    mood.byte_ns = 0;
    assert_int_equal(step_where(&cache, mood), GB_DRIVE_CACHE_MOST);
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

static void probe__for_which_too_little_is_written_is_given_up(void **state)
{
    (void)state;
    struct gb_drive drive = {.cache.bytes = 0};
    store = (struct goblin){.drives = &drive, .drive_count = 1};
    assert_int_equal(step_where(&drive.cache, quick), GB_DRIVE_CACHE_LEAST);
    gb_drive_cache_probe(&drive.cache); /* there is no smaller one */
    gb_drive_cache_probe(&drive.cache);
    assert_int_equal(gb_drive_cache_step(&drive.cache), 2 * GB_DRIVE_CACHE_LEAST);
    gb_drive_cache_read(&drive.cache);
    gb_drive_caches_tick(&store); /* to which it began when the clock did */
    assert_int_equal(gb_drive_cache_step(&drive.cache), GB_DRIVE_CACHE_LEAST);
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
    gb_drive_caches_tick(&store);
    assert_int_equal(syncs, 0); /* nothing was written */
    gb_drive_cache_wrote(&store, 0, GB_DRIVE_CACHE_LEAST);
    gb_drive_caches_tick(&store);
    assert_int_equal(syncs, 0); /* nobody reads */
    gb_drive_cache_read(&drive.cache);
    gb_drive_caches_tick(&store);
    assert_int_equal(syncs, 1);
    assert_int_equal(atomic_load(&store.segments.failing_count), 0);

    answer = -EIO;
    gb_drive_cache_read(&drive.cache);
    gb_drive_cache_wrote(&store, 0, GB_DRIVE_CACHE_MOST);
    gb_drive_caches_tick(&store);
    assert_int_equal(syncs, 2);
    for (unsigned i = 0; i < COUNT; i++) {
        assert_int_equal(atomic_load(&store.segments.table[i].health.unsafe), i != CLEAN);
        assert_int_equal(atomic_load(&store.segments.table[i].health.failing), i != CLEAN);
    }
    gb_segments_fini(&store.segments);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(step__grows_while_that_pays_and_follows_the_drive),
        cmocka_unit_test(step__stays_when_the_drive_is_slow_for_a_moment),
        cmocka_unit_test(step__that_writers_outrun_grows_only_where_any_sync_is_slow),
        cmocka_unit_test(probe__for_which_too_little_is_written_is_given_up),
        cmocka_unit_test(failure__is_that_of_all_that_was_not_safe),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
