/* Outages that begin at the worst moment: in a nearly full store whose garbage collection is busy,
 * and with a drive that forgets what a failed sync left behind. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/writer.h>

#include "base/rng.h"
#include "engine/gc/health_probe.h"
#include "engine/log/footers.h"
#include "engine/log/lane.h"
#include "engine/maintenance.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define SIZE     40000u
#define KEYS_MAX 400u
#define OUTAGES  15u /* each kind with each error */

#define READS  (1u << SIMDISK_READ)
#define WRITES (1u << SIMDISK_WRITE)
#define SYNCS  (1u << SIMDISK_SYNC)
#define NAMES  (1u << SIMDISK_NAME)

struct scene {
    struct gb_simstore *sim;
    struct gb_rng rng;
    unsigned keys;
    uint64_t next_seed;
    uint64_t seeds[KEYS_MAX]; /* of each key's value */
};

static uint64_t version_of(struct gb_simstore *sim, uint64_t number)
{
    struct gb_key key;
    struct goblin_info info = {.version = 0};
    assert_true(goblin_stat(sim->store, gb_key_at(&key, number), &info) >= 0);
    return info.version;
}

/* A put that fails may have taken effect. */
static int put(struct scene *scene, uint64_t number, enum goblin_durability durability)
{
    uint64_t version = version_of(scene->sim, number);
    int rc = gb_simstore_try_put(scene->sim, number, SIZE, ++scene->next_seed, durability);
    if (version_of(scene->sim, number) != version) {
        scene->seeds[number] = scene->next_seed;
    }
    return rc;
}

static int overwrite(struct scene *scene)
{
    bool synced = gb_rng_below(&scene->rng, 8) == 0;
    return put(scene, gb_rng_below(&scene->rng, scene->keys),
               synced ? GOBLIN_DURABILITY_SYNCED : GOBLIN_DURABILITY_NONE);
}

static void begin(struct scene *scene, unsigned keys)
{
    struct gb_simstore *sim = scene->sim;
    gb_rng_init(&scene->rng, gb_seed_get());
    scene->keys = keys;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.residency = GOBLIN_RESIDENCY_FIXED;
    sim->options.head_bytes = 4096;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < keys; i++) {
        assert_int_equal(put(scene, i, GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

static void pass_half_a_minute(struct gb_simstore *sim)
{
    for (unsigned second = 0; second < 30; second++) {
        sim->now_ms += 1000;
        gb_maintenance_tick(sim->store);
    }
}

static void recover(struct gb_simstore *sim)
{
    pass_half_a_minute(sim);
    struct goblin_stats stats = gb_simstore_stats(sim);
    assert_int_equal(stats.reads_failing + stats.writes_failing, 0);
    assert_int_equal(stats.segments_lost, 0);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

static void cut_power(struct gb_simstore *sim)
{
    simdisk_power_cut(sim->disk);
    gb_simstore_crash(sim);
}

static void expect_all(struct scene *scene)
{
    for (unsigned i = 0; i < scene->keys; i++) {
        gb_simstore_expect(scene->sim, i, SIZE, scene->seeds[i]);
    }
}

static void nearly_full_store__recovers_from_every_outage(void **state)
{
    static const unsigned kinds[] = {READS, WRITES, SYNCS, WRITES | SYNCS, 1u << SIMDISK_ANY};
    static const int errors[] = {-EIO, -ENOSPC, -EROFS};
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    begin(&scene, KEYS_MAX);
    for (unsigned outage = 0; outage < OUTAGES; outage++) {
        for (unsigned i = 0; i < 40; i++) {
            assert_int_equal(overwrite(&scene), GOBLIN_OK);
        }
        simdisk_outage(sim->disk, kinds[outage % 5], errors[outage % 3]);
        simdisk_limit_outage(sim->disk, gb_rng_below(&scene.rng, 40), UINT64_MAX);
        for (unsigned i = 0; i < 80; i++) {
            int rc = overwrite(&scene);
            assert_true(rc == GOBLIN_OK || rc == errors[outage % 3] || rc == -EIO);
        }
        simdisk_outage(sim->disk, 0, 0);
        recover(sim);
    }
    assert_true(gb_simstore_stats(sim).disk_fill_permille > 800);
    cut_power(sim);
    expect_all(&scene);
}

static void seal(struct gb_simstore *sim)
{
    assert_int_equal(gb_lane_roll(&sim->store->lanes[0]), 0);
    assert_true(gb_footers_settle(sim->store, true) >= 0);
}

/* Deletes have taken the reserve, so garbage collection moves into the very last segment. */
static void last_segment__that_fails_during_a_move_is_used_again(void **state)
{
    for (unsigned trial = 0; trial < 8; trial++) {
        struct scene scene = {.sim = *state};
        struct gb_simstore *sim = scene.sim;
        sim->options.lanes = 1;
        sim->options.size_bytes = 8 * GB_MIB;
        begin(&scene, 0);
        while (put(&scene, scene.keys, GOBLIN_DURABILITY_WRITTEN) == GOBLIN_OK) {
            scene.keys++;
        }
        seal(sim);
        for (uint64_t i = 0; i < scene.keys; i += 3) {
            struct gb_key key;
            assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, i), NULL), GOBLIN_OK);
        }
        seal(sim);
        assert_int_equal(gb_simstore_stats(sim).segments_free, 1);
        simdisk_outage(sim->disk, WRITES | SYNCS, trial % 2 == 0 ? -EIO : -ENOSPC);
        simdisk_limit_outage(sim->disk, 2 + trial, UINT64_MAX);
        gb_maintenance_tick(sim->store);
        simdisk_outage(sim->disk, 0, 0);
        recover(sim);
        for (uint64_t i = 0; i < scene.keys / 2; i += 3) {
            assert_int_equal(put(&scene, i, GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
        }
        cut_power(sim);
        for (uint64_t i = 0; i < scene.keys; i++) {
            if (i % 3 != 0 || i < scene.keys / 2) {
                gb_simstore_expect(sim, i, SIZE, scene.seeds[i]);
            } else {
                assert_false(gb_simstore_has(sim, i));
            }
        }
        assert_int_equal(gb_simstore_teardown(state), 0);
        assert_int_equal(gb_simstore_setup(state), 0);
    }
}

/* The second sync would succeed without the lost writes. What it then calls durable must be. */
static void failed_sync__is_not_repeated_over_lost_writes(void **state)
{
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    sim->options.lanes = 1;
    begin(&scene, 20);
    for (unsigned round = 0; round < 12; round++) {
        struct gb_key key;
        const struct goblin_put_options written = {.durability = GOBLIN_DURABILITY_WRITTEN};
        assert_int_equal(gb_simstore_try_put(sim, 1000 + round, 2000, round, written.durability),
                         GOBLIN_OK);
        assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, --scene.keys), &written),
                         GOBLIN_OK);
        int64_t expires_ms = sim->now_ms + 86400000;
        assert_int_equal(
            goblin_touch(sim->store, gb_key_at(&key, 0), expires_ms, written.durability),
            GOBLIN_OK);
        simdisk_fail_nth(sim->disk, SIMDISK_SYNC, 1);
        assert_int_equal(goblin_sync(sim->store), -EIO);
        simdisk_drop_caches(sim->disk);
        recover(sim);
        cut_power(sim);
        gb_simstore_expect(sim, 1000 + round, 2000, round); /* RAM still had it */
        assert_false(gb_simstore_has(sim, scene.keys));
        struct goblin_info info;
        assert_int_equal(goblin_stat(sim->store, gb_key_at(&key, 0), &info), GOBLIN_OK);
        assert_int_equal(info.expires_ms, expires_ms);
        expect_all(&scene);
    }
}

static struct goblin_writer *begin_stream(struct gb_simstore *sim, uint64_t number)
{
    static const unsigned char bytes[200000];
    struct gb_key key;
    struct goblin_writer *writer = NULL;
    assert_int_equal(
        goblin_writer_begin(&writer, sim->store, gb_key_at(&key, number), sizeof(bytes), NULL),
        GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, bytes, sizeof(bytes)), GOBLIN_OK);
    return writer;
}

/* The stream's bytes cannot be verified, so it fails although its segment is safe again. */
static void failed_sync__is_repaired_in_place_under_an_idle_stream(void **state)
{
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    sim->options.lanes = 1;
    begin(&scene, 4);
    const struct gb_segment *segment = sim->store->lanes[0].segment;
    struct goblin_writer *writer = begin_stream(sim, 1000);
    assert_int_equal(put(&scene, 0, GOBLIN_DURABILITY_WRITTEN), GOBLIN_OK);
    simdisk_fail_nth(sim->disk, SIMDISK_SYNC, 1);
    assert_int_equal(goblin_sync(sim->store), -EIO);
    recover(sim);
    assert_int_equal(segment->cleaning.phase, GB_PHASE_REWRITTEN);
    assert_int_equal(goblin_writer_commit(writer, NULL), -EIO);
    assert_int_equal(goblin_writer_commit(begin_stream(sim, 1001), NULL), GOBLIN_OK);
    cut_power(sim);
    assert_false(gb_simstore_has(sim, 1000));
    expect_all(&scene);
}

/* Begins an outage of writes in which no file can be created. So the write probe has no empty
 * segment, and uses one with records. */
static void fail_writes_without_an_empty_segment(struct scene *scene, unsigned keys)
{
    struct gb_simstore *sim = scene->sim;
    sim->options.lanes = 1;
    begin(scene, keys);
    simdisk_outage(sim->disk, NAMES, -EIO);
    for (unsigned i = 0; put(scene, 0, GOBLIN_DURABILITY_WRITTEN) == GOBLIN_OK; i++) {
        assert_true(i < 1000); /* uses up the files that exist */
    }
    simdisk_outage(sim->disk, NAMES | SYNCS, -EIO);
    assert_int_equal(goblin_sync(sim->store), -EIO);
    pass_half_a_minute(sim);
    assert_int_equal(gb_outage_error(&sim->store->drives[0].write_outage), -EIO);
}

static void write_outage__ends_only_once_the_drive_can_be_read_too(void **state)
{
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    fail_writes_without_an_empty_segment(&scene, 4);
    simdisk_outage(sim->disk, NAMES | READS, -EIO);
    pass_half_a_minute(sim);
    assert_int_equal(gb_outage_error(&sim->store->drives[0].write_outage), -EIO);
    simdisk_outage(sim->disk, 0, 0);
    recover(sim);
    expect_all(&scene);
}

static void write_outage__ends_despite_a_bad_block_that_the_probe_does_not_write(void **state)
{
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    fail_writes_without_an_empty_segment(&scene, 4);
    char superblock[256];
    (void)snprintf(superblock, sizeof(superblock), "%s/GOBLIN", sim->dirs[0]);
    assert_int_equal(simdisk_unreadable(sim->disk, superblock, 0, GB_BLOCK), 0);
    simdisk_outage(sim->disk, NAMES, -EIO);
    pass_half_a_minute(sim);
    assert_int_equal(gb_outage_error(&sim->store->drives[0].write_outage), 0);
    simdisk_outage(sim->disk, 0, 0);
    expect_all(&scene);
}

static const struct gb_io_ops *disk_ops;
static const struct gb_file *unwritable_file;

static int64_t write_other_files(struct gb_file *file, const void *buffer, size_t len,
                                 uint64_t offset)
{
    if (file == unwritable_file) {
        return -EIO;
    }
    return disk_ops->file_write(file, buffer, len, offset);
}

static void write_outage__ends_although_one_segment_stays_unwritable(void **state)
{
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    fail_writes_without_an_empty_segment(&scene,
                                         (unsigned)(2 * GB_MIB / SIZE)); /* several segments */
    disk_ops = sim->store->io->ops;
    unwritable_file = gb_segment_at(&sim->store->segments, gb_place(0, 0))->file;
    struct gb_io_ops ops = *disk_ops;
    ops.file_write = write_other_files;
    sim->store->io->ops = &ops;
    simdisk_outage(sim->disk, NAMES, -EIO);
    pass_half_a_minute(sim);
    sim->store->io->ops = disk_ops;
    assert_int_equal(gb_outage_error(&sim->store->drives[0].write_outage), 0);
    simdisk_outage(sim->disk, 0, 0);
    expect_all(&scene);
}

/* After the failed sync, only the page cache has the values. The rewrite needs them there. */
static void write_probe__keeps_the_cached_pages_of_a_segment_whose_sync_failed(void **state)
{
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    sim->options.lanes = 1;
    begin(&scene, 4);
    simdisk_outage(sim->disk, NAMES, -EIO);
    for (unsigned i = 0; put(&scene, i % 4, GOBLIN_DURABILITY_WRITTEN) == GOBLIN_OK; i++) {
        assert_true(i < 1000);
    }
    simdisk_outage(sim->disk, NAMES | SYNCS, -EIO);
    assert_int_equal(goblin_sync(sim->store), -EIO);
    simdisk_outage(sim->disk, NAMES, -EIO);
    pass_half_a_minute(sim);
    simdisk_outage(sim->disk, 0, 0);
    recover(sim);
    cut_power(sim);
    expect_all(&scene);
}

/* The repair after a failed sync must read the segment, so syncs fail until reads work again. */
static void read_outage__after_a_failed_sync_is_reported_for_writes_too(void **state)
{
    struct scene scene = {.sim = *state};
    struct gb_simstore *sim = scene.sim;
    sim->options.lanes = 1;
    begin(&scene, 4);
    assert_int_equal(put(&scene, 0, GOBLIN_DURABILITY_WRITTEN), GOBLIN_OK);
    simdisk_outage(sim->disk, SYNCS, -EIO);
    assert_int_equal(gb_segment_sync(&sim->store->segments, sim->store->lanes[0].segment), -EIO);
    simdisk_outage(sim->disk, 0, 0);
    gb_health_probe_tick(sim->store); /* finds that writes work */
    simdisk_outage(sim->disk, READS, -EIO);
    gb_outage_suspect(&sim->store->drives[0].read_outage, -EIO);
    pass_half_a_minute(sim);
    assert_int_equal(goblin_sync(sim->store), -EIO);
    assert_int_equal(gb_simstore_stats(sim).reads_failing, 1);
    assert_int_equal(gb_simstore_stats(sim).writes_failing, 1);
    simdisk_outage(sim->disk, 0, 0);
    recover(sim);
    expect_all(&scene);
}

static void failed_delete__still_hides_the_value_in_a_cache(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_key key;
    sim->options.lanes = 1;
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_try_put(sim, 0, 100, 1, GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
    simdisk_outage(sim->disk, WRITES, -EIO);
    for (unsigned i = 0; gb_simstore_try_put(sim, 1, SIZE, i, GOBLIN_DURABILITY_NONE) >= 0; i++) {
        assert_true(i < 1000);
    }
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), NULL), -EIO);
    assert_false(gb_simstore_has(sim, 0));
    simdisk_outage(sim->disk, 0, 0);
    gb_simstore_close(sim);
    gb_simstore_open(sim);
    assert_false(gb_simstore_has(sim, 0));
}

static void read_outage__of_one_drive_makes_a_cache_evict_nothing(void **state)
{
    struct gb_simstore *sim = *state;
    char superblock[64];
    gb_simstore_open(sim);
    for (unsigned i = 0; i < 100; i++) {
        gb_simstore_put(sim, i, SIZE);
    }
    (void)snprintf(superblock, sizeof(superblock), "%s/GOBLIN", sim->dirs[1]);
    for (unsigned i = 0; i < 3000; i++) {
        /* The probes fail. Writing the superblock would end that. */
        (void)simdisk_unreadable(sim->disk, superblock, 0, GB_BLOCK);
        gb_outage_suspect(&sim->store->drives[1].read_outage, -EIO);
        gb_maintenance_tick(sim->store);
        sim->now_ms += 20;
        int rc =
            gb_simstore_try_put(sim, 100 + gb_rng_mix(i) % 150, SIZE, i, GOBLIN_DURABILITY_NONE);
        assert_true(rc == GOBLIN_OK || rc == -EIO);
    }
    assert_int_equal(gb_simstore_stats(sim).reads_failing, 1);
    assert_int_equal(gb_simstore_stats(sim).left_disk, 0);
}

/* Fills a new cache until it needs a file. Most of its disk is then still unused. */
static void directory_outage__makes_a_cache_evict_nothing(void **state)
{
    static const int errors[] = {-EIO, -ENOENT, -EMFILE};
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    uint64_t count = 0;
    for (unsigned i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
        simdisk_outage(sim->disk, NAMES, errors[i]);
        for (unsigned failures = 0; failures < 200;) {
            const int rc = gb_simstore_try_put(sim, count, SIZE, count, GOBLIN_DURABILITY_WRITTEN);
            if (rc == GOBLIN_OK) {
                count++;
            } else {
                assert_int_equal(rc, errors[i]);
                failures++;
                sim->now_ms += 5;
                gb_maintenance_tick(sim->store);
            }
            assert_int_equal(gb_simstore_stats(sim).left_disk, 0);
        }
        simdisk_outage(sim->disk, 0, 0);
        recover(sim);
    }
    for (uint64_t number = 0; number < count; number++) {
        gb_simstore_expect(sim, number, SIZE, number);
    }
}

static void one_file_that_cannot_be_created__lets_a_cache_evict(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    char path[64];
    const struct gb_segments *segments = &sim->store->segments;
    assert_int_equal(gb_segment_path(segments, segments->count - 1, path, sizeof(path)), 0);
    assert_int_equal(sim->disk->ops->make_dir(sim->disk, path), 0);
    for (unsigned i = 0; i < 2000; i++) {
        gb_simstore_put(sim, i, SIZE);
        sim->now_ms += 20;
    }
    assert_true(gb_simstore_stats(sim).left_disk > 0);
}

static void expect_evictions_without_drive_two(struct gb_simstore *sim)
{
    assert_int_equal(sim->disk->ops->rename(sim->disk, "/two/GOBLIN", "/two/away"), 0);
    unsigned stored = 0;
    for (unsigned i = 0; i < 3000; i++) {
        if (gb_simstore_try_put(sim, i, SIZE, i, GOBLIN_DURABILITY_WRITTEN) == GOBLIN_OK) {
            stored++;
        }
        sim->now_ms += 50;
        gb_maintenance_tick(sim->store);
    }
    assert_in_range(stored, 2700, 3000); /* a put fails when it tries a file of the lost drive */
    assert_true(gb_simstore_stats(sim).left_disk > 0);
    assert_int_equal(sim->disk->ops->rename(sim->disk, "/two/away", "/two/GOBLIN"), 0);
    recover(sim);
}

static void one_unmounted_drive__lets_a_cache_evict_on_the_other(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < 100; i++) {
        gb_simstore_put(sim, i, SIZE); /* opens files, through which the drive passes its probes */
        gb_maintenance_tick(sim->store);
    }
    expect_evictions_without_drive_two(sim);
}

/* Drive one loses its directory just as it needs its last file, which the probe creates later. */
static void recovered_directory__lets_a_cache_evict_while_another_is_unmounted(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.size_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    struct gb_segments *segments = &sim->store->segments;
    const struct gb_segment *end = &segments->table[sim->store->drives[0].identity.slot_count];
    struct gb_segment *last = segments->table;
    while (last->file != NULL) {
        last++;
    }
    assert_true(last < end);
    for (struct gb_segment *segment = last + 1; segment < end; segment++) {
        assert_int_equal(gb_segment_open_file(segments, segment, true), 0);
    }
    assert_int_equal(sim->disk->ops->rename(sim->disk, "/one/GOBLIN", "/one/away"), 0);
    uint64_t number = 0;
    while (last->status != GB_SEGMENT_SET_ASIDE) {
        struct gb_key key;
        const struct goblin_slice name = gb_key_at(&key, ++number);
        if (gb_store_lane(sim->store, name.data, name.len)->number == 0 || number % 16 == 0) {
            (void)gb_simstore_try_put(sim, number, SIZE, number, GOBLIN_DURABILITY_WRITTEN);
        }
        assert_in_range(number, 0, 10000);
    }
    assert_int_equal(sim->disk->ops->rename(sim->disk, "/one/away", "/one/GOBLIN"), 0);
    while (last->file == NULL) {
        sim->now_ms += 1000;
        gb_health_probe_tick(sim->store);
        assert_in_range(++number, 0, 10000);
    }
    expect_evictions_without_drive_two(sim);
}

static void count_line(void *arg, enum goblin_log_level level, const char *line)
{
    (void)level;
    (void)line;
    ++*(unsigned *)arg;
}

static void recurring_errors__do_not_flood_the_log(void **state)
{
    static unsigned lines;
    struct scene scene = {.sim = *state};
    scene.sim->options.log = count_line;
    scene.sim->options.log_arg = &lines;
    begin(&scene, 20);
    for (unsigned i = 0; i < 300; i++) {
        simdisk_outage(scene.sim->disk, i % 3 == 0 ? SYNCS : 0, -ENOSPC);
        (void)put(&scene, i % 20, GOBLIN_DURABILITY_SYNCED);
        scene.sim->now_ms += 150;
        gb_maintenance_tick(scene.sim->store);
    }
    assert_in_range(lines, 10, 80);
    recover(scene.sim);
    expect_all(&scene);
}

/* Crashes, and makes a block of the open segment unreadable: one of key 0's second value. */
static void crash_onto_bad_block(struct gb_simstore *sim, enum goblin_mode mode)
{
    sim->options.mode = mode;
    sim->options.lanes = 1;
    sim->options.dir_count = 1;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < 6; i++) {
        assert_int_equal(gb_simstore_try_put(sim, i % 5, SIZE, i, GOBLIN_DURABILITY_SYNCED),
                         GOBLIN_OK);
    }
    const struct gb_segment *segment = sim->store->lanes[0].segment;
    uint64_t offset = gb_align_down(atomic_load(&segment->written) - SIZE / 2, GB_BLOCK);
    char path[64];
    assert_int_equal(gb_segment_path(&sim->store->segments, segment->slot, path, sizeof(path)), 0);
    goblin_reader_destroy(sim->reader);
    gb_store_abandon(sim->store);
    sim->reader = NULL;
    sim->store = NULL;
    simdisk_crash_process(sim->disk);
    simdisk_restart(sim->disk);
    assert_int_equal(simdisk_unreadable(sim->disk, path, offset, GB_BLOCK), 0);
}

static void bad_block_after_a_crash__is_given_up_only_on_request(void **state)
{
    struct gb_simstore *sim = *state;
    struct goblin_error error;
    crash_onto_bad_block(sim, GOBLIN_MODE_STORE);
    assert_int_equal(gb_simstore_try_open(sim, &error), GOBLIN_ESEGMENT);
    assert_non_null(strstr(error.text, ".seg"));
    assert_non_null(strstr(error.text, "--degraded"));
    sim->options.degraded = true;
    gb_simstore_open(sim);
    assert_true(gb_simstore_stats(sim).damage_at_open > 0);
    sim->options.degraded = false;
    gb_simstore_crash(sim);
    for (unsigned i = 1; i < 5; i++) {
        gb_simstore_expect(sim, i, SIZE, i);
    }
}

static void bad_block_after_a_crash__brings_no_older_value_into_a_cache(void **state)
{
    struct gb_simstore *sim = *state;
    crash_onto_bad_block(sim, GOBLIN_MODE_CACHE);
    gb_simstore_open(sim);
    assert_false(gb_simstore_has(sim, 0));
    gb_simstore_crash(sim);
    assert_false(gb_simstore_has(sim, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(nearly_full_store__recovers_from_every_outage),
        GB_ON_A_SIMULATED_DISK(last_segment__that_fails_during_a_move_is_used_again),
        GB_ON_A_SIMULATED_DISK(failed_sync__is_not_repeated_over_lost_writes),
        GB_ON_A_SIMULATED_DISK(failed_sync__is_repaired_in_place_under_an_idle_stream),
        GB_ON_A_SIMULATED_DISK(read_outage__of_one_drive_makes_a_cache_evict_nothing),
        GB_ON_A_SIMULATED_DISK(directory_outage__makes_a_cache_evict_nothing),
        GB_ON_A_SIMULATED_DISK(one_file_that_cannot_be_created__lets_a_cache_evict),
        GB_ON_A_SIMULATED_DISK(one_unmounted_drive__lets_a_cache_evict_on_the_other),
        GB_ON_A_SIMULATED_DISK(recovered_directory__lets_a_cache_evict_while_another_is_unmounted),
        GB_ON_A_SIMULATED_DISK(recurring_errors__do_not_flood_the_log),
        GB_ON_A_SIMULATED_DISK(write_outage__ends_only_once_the_drive_can_be_read_too),
        GB_ON_A_SIMULATED_DISK(
            write_outage__ends_despite_a_bad_block_that_the_probe_does_not_write),
        GB_ON_A_SIMULATED_DISK(write_probe__keeps_the_cached_pages_of_a_segment_whose_sync_failed),
        GB_ON_A_SIMULATED_DISK(write_outage__ends_although_one_segment_stays_unwritable),
        GB_ON_A_SIMULATED_DISK(read_outage__after_a_failed_sync_is_reported_for_writes_too),
        GB_ON_A_SIMULATED_DISK(failed_delete__still_hides_the_value_in_a_cache),
        GB_ON_A_SIMULATED_DISK(bad_block_after_a_crash__is_given_up_only_on_request),
        GB_ON_A_SIMULATED_DISK(bad_block_after_a_crash__brings_no_older_value_into_a_cache),
    };
    return cmocka_run_group_tests_name("outages", tests, NULL, NULL);
}
