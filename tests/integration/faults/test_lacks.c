/* The process lacks a right or a resource: that is told by name, costs nothing and passes. */
#include <errno.h>
#include <string.h>

#include "engine/maintenance.h"
#include "lib/simstore.h"

#define OBJECTS 60u
#define SIZE    50000u

static const int lacks[] = {-EACCES, -EPERM, -EMFILE, -ENFILE, -EROFS, -EFBIG, -ENOMEM};

/* The disk's own operations, and what they answer instead; 0: they work. */
static const struct gb_io_ops *real;
static int lack;
static const char *only; /* the lack is for opening paths with this in them; NULL: for all */

static bool lacking(void)
{
    return lack < 0 && only == NULL;
}

static int file_open(struct gb_io *io, const char *path, unsigned flags, struct gb_file **out)
{
    bool refused = lacking() || (lack < 0 && strstr(path, only) != NULL);
    return refused ? lack : real->file_open(io, path, flags, out);
}

static int64_t file_read(struct gb_file *file, void *buffer, size_t len, uint64_t offset)
{
    return lacking() ? lack : real->file_read(file, buffer, len, offset);
}

static int64_t file_write(struct gb_file *file, const void *buffer, size_t len, uint64_t offset)
{
    return lacking() ? lack : real->file_write(file, buffer, len, offset);
}

static int file_sync(struct gb_file *file)
{
    return lacking() ? lack : real->file_sync(file);
}

static int queue_reap(struct gb_queue *queue, struct gb_event *events, unsigned max, int timeout_ms)
{
    int count = real->queue_reap(queue, events, max, timeout_ms);
    for (int i = 0; lacking() && i < count; i++) {
        events[i].result = lack;
    }
    return count;
}

static void fill(struct gb_simstore *sim, enum goblin_mode mode)
{
    static struct gb_io_ops ops;
    real = sim->disk->ops;
    ops = *real;
    ops.file_open = file_open;
    ops.file_read = file_read;
    ops.file_write = file_write;
    ops.file_sync = file_sync;
    ops.queue_reap = queue_reap;
    sim->disk->ops = &ops;
    lack = 0;
    only = NULL;
    sim->options.mode = mode;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < OBJECTS; i++) {
        gb_simstore_put(sim, i, SIZE);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

static void expect_unharmed(struct gb_simstore *sim)
{
    for (unsigned i = 0; i < 4; i++) {
        sim->now_ms += GB_BACKOFF_MAX_MS;
        gb_maintenance_tick(sim->store);
    }
    for (uint64_t i = 0; i < OBJECTS; i++) {
        gb_simstore_expect(sim, i, SIZE, i);
    }
    struct goblin_stats stats = gb_simstore_stats(sim);
    assert_int_equal(stats.left_bad + stats.left_drive + stats.left_disk, 0);
    assert_int_equal(stats.segments_lost + stats.segments_failing, 0);
    assert_int_equal(stats.drives_retired + stats.drives_missing, 0);
}

static void open__fails_by_name_and_a_cache_keeps_everything(void **state)
{
    static const char *const paths[] = {".seg", "/two/GOBLIN", "/two/CHECKPOINT", "BATCHES"};
    struct gb_simstore *sim = *state;
    fill(sim, GOBLIN_MODE_CACHE);
    gb_simstore_close(sim);
    for (size_t l = 0; l < sizeof(lacks) / sizeof(lacks[0]); l++) {
        for (size_t p = 0; p < sizeof(paths) / sizeof(paths[0]); p++) {
            struct goblin_error error;
            lack = lacks[l];
            only = paths[p];
            assert_int_equal(gb_simstore_try_open(sim, &error), lack);
            assert_true(lack == -ENOMEM || strstr(error.text, strerror(-lack)) != NULL);
        }
    }
    lack = 0;
    gb_simstore_open(sim);
    expect_unharmed(sim);
}

static void get__fails_by_name_and_keeps_the_object(void **state)
{
    struct gb_simstore *sim = *state;
    fill(sim, GOBLIN_MODE_CACHE);
    for (size_t l = 0; l < sizeof(lacks) / sizeof(lacks[0]); l++) {
        struct gb_key key;
        struct goblin_buffer value = {};
        lack = lacks[l];
        assert_int_equal(goblin_load(sim->reader, gb_key_at(&key, l), &value, NULL, NULL), lack);
        goblin_buffer_free(&value);
    }
    lack = 0;
    expect_unharmed(sim);
}

static void write_through_lacks(struct gb_simstore *sim, enum goblin_mode mode)
{
    fill(sim, mode);
    for (size_t l = 0; l < sizeof(lacks) / sizeof(lacks[0]); l++) {
        lack = lacks[l];
        for (uint64_t i = 0; i < 12; i++) {
            size_t size = i % 3 == 2 ? 300000 : SIZE;
            assert_int_equal(
                gb_simstore_try_put(sim, OBJECTS + i, size, i, GOBLIN_DURABILITY_SYNCED), lack);
            gb_maintenance_tick(sim->store);
        }
        lack = 0;
        expect_unharmed(sim);
        assert_int_equal(gb_simstore_try_put(sim, OBJECTS, SIZE, l, GOBLIN_DURABILITY_SYNCED),
                         GOBLIN_OK);
        gb_simstore_crash(sim);
        gb_simstore_expect(sim, OBJECTS, SIZE, l);
    }
    expect_unharmed(sim);
}

static void put__fails_by_name_and_works_again_in_a_cache(void **state)
{
    write_through_lacks(*state, GOBLIN_MODE_CACHE);
}

static void put__fails_by_name_and_works_again_in_a_store(void **state)
{
    write_through_lacks(*state, GOBLIN_MODE_STORE);
}

static void cleaner__waits_and_then_goes_on(void **state)
{
    struct gb_simstore *sim = *state;
    fill(sim, GOBLIN_MODE_STORE);
    for (uint64_t i = 0; i < 1500; i++) {
        gb_simstore_put(sim, i % 7 == 0 ? i % OBJECTS : 0, SIZE);
        if (i % 20 == 19) {
            assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
            lack = -EACCES;
            gb_maintenance_tick(sim->store);
            lack = 0;
        }
    }
    expect_unharmed(sim);
    assert_true(gb_simstore_stats(sim).segments_reclaimed > 24);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(open__fails_by_name_and_a_cache_keeps_everything),
        GB_ON_A_SIMULATED_DISK(get__fails_by_name_and_keeps_the_object),
        GB_ON_A_SIMULATED_DISK(put__fails_by_name_and_works_again_in_a_cache),
        GB_ON_A_SIMULATED_DISK(put__fails_by_name_and_works_again_in_a_store),
        GB_ON_A_SIMULATED_DISK(cleaner__waits_and_then_goes_on),
    };
    return cmocka_run_group_tests_name("lacks", tests, NULL, NULL);
}
