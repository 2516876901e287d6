/*
 * What is particular to the packed index: its capacity, its behaviour at the memory limit,
 * switching between the indexes, and the cursors of goblin_iterate. The simulators and the tests
 * that use GB_WITH_PACKED_INDEX cover what both indexes have in common.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <goblin/backup.h>
#include <goblin/batch.h>
#include <goblin/resize.h>

#include "base/rng.h"
#include "engine/gc/relocate.h"
#include "engine/log/batches.h"
#include "engine/maintenance.h"
#include "engine/resize/resize.h"
#include "lib/simstore.h"
#include "lib/stubs.h"

#define MEMORY (8 * GB_MIB)

/* Long keys, so that few objects fill the memory. They share the first half of their 200 bytes. */
struct long_key {
    char text[201];
};

static struct goblin_slice key_at(struct long_key *key, uint64_t number, bool in_order)
{
    uint64_t first = in_order ? number : gb_rng_mix(number);
    (void)snprintf(key->text, sizeof(key->text), "%0116llx%084d", (unsigned long long)first, 0);
    return (struct goblin_slice){key->text, 200};
}

static int put(struct goblin *store, uint64_t number, bool in_order)
{
    struct long_key key;
    const struct goblin_slice value = {&number, sizeof(number)};
    return goblin_put(store, key_at(&key, number, in_order), value, NULL, NULL);
}

/* Returns whether the object exists, and if so checks its value. */
static bool get(struct goblin_reader *reader, uint64_t number, bool in_order)
{
    struct long_key key;
    struct goblin_buffer value = {.data = NULL};
    int rc = goblin_load(reader, key_at(&key, number, in_order), &value, NULL, NULL);
    assert_true(rc == GOBLIN_OK || rc == GOBLIN_MISS);
    if (rc == GOBLIN_OK) {
        assert_int_equal(value.len, sizeof(number));
        assert_memory_equal(value.data, &number, sizeof(number));
    }
    goblin_buffer_free(&value);
    return rc == GOBLIN_OK;
}

static void open_sized(struct gb_simstore *sim, enum goblin_mode mode, enum goblin_index index,
                       uint64_t size_bytes)
{
    sim->options.mode = mode;
    sim->options.index = index;
    sim->options.memory_bytes = MEMORY;
    sim->options.size_bytes = size_bytes;
    sim->options.chunk_bytes = sim->options.first_chunk_bytes = 16 * GB_KIB;
    gb_simstore_open(sim);
}

static void open_small(struct gb_simstore *sim, enum goblin_mode mode, enum goblin_index index)
{
    open_sized(sim, mode, index, 48 * GB_MIB);
}

/* Puts new keys from `first` on until one is refused. Returns the number of that key. */
static uint64_t fill(struct gb_simstore *sim, uint64_t first, bool in_order)
{
    uint64_t number = first;
    int rc = GOBLIN_OK;
    while ((rc = put(sim->store, number, in_order)) == GOBLIN_OK) {
        if (++number % 512 == 0) {
            assert_in_range(gb_simstore_stats(sim).memory_used_bytes, 0, sim->options.memory_bytes);
        }
    }
    assert_int_equal(rc, -ENOMEM);
    return number;
}

/* ---- store mode at the limit ----------------------------------------------------------------- */

static void expect_refusals_to_change_nothing(struct gb_simstore *sim, uint64_t count)
{
    struct long_key keys[2];
    struct goblin_info info;
    const struct goblin_slice present = key_at(&keys[0], 1, false);
    const struct goblin_slice absent = key_at(&keys[1], count, false);
    const struct goblin_slice value = GOBLIN_LITERAL("new");
    const struct goblin_put_options expiring = {.expires_ms = sim->now_ms + 1000};
    struct goblin_change changes[] = {{.key = present, .value = value},
                                      {.key = absent, .value = value}};
    struct goblin_writer *writer = NULL;
    assert_int_equal(goblin_put(sim->store, present, value, &expiring, NULL), -ENOMEM);
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, 0, NULL), -ENOMEM);
    assert_int_equal(
        goblin_put(sim->store, absent, value, &(struct goblin_put_options){.nowait = true}, NULL),
        -EAGAIN);
    assert_int_equal(goblin_writer_begin(&writer, sim->store, absent, 0, NULL), GOBLIN_OK);
    assert_int_equal(goblin_writer_commit(writer, NULL), -ENOMEM);
    assert_int_equal(goblin_stat(sim->store, absent, &info), GOBLIN_MISS);
    assert_int_equal(goblin_stat(sim->store, present, &info), GOBLIN_OK);
    assert_int_equal(info.expires_ms, 0);
    assert_true(get(sim->reader, 1, false));
    assert_int_equal(gb_simstore_stats(sim).objects, count);
}

static void full_store__refuses_only_what_needs_memory(void **state)
{
    struct gb_simstore *sim = *state;
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    uint64_t count = fill(sim, 0, false);
    assert_in_range(count, MEMORY / 3 / 120, MEMORY / 120);
    expect_refusals_to_change_nothing(sim, count);
    /* Overwrites work, alone and in a batch, and so does the cleaner that they need. */
    for (uint64_t i = 0; gb_simstore_stats(sim).reinserted_bytes == 0; i += 1000) {
        for (uint64_t j = i; j < i + 1000; j++) {
            assert_int_equal(put(sim->store, gb_rng_mix(j) % count, false), GOBLIN_OK);
        }
    }
    struct long_key key;
    const uint64_t number = 2;
    struct goblin_change change = {.key = key_at(&key, 2, false), .value = {&number, 8}};
    assert_int_equal(goblin_batch_commit(sim->store, &change, 1, 0, NULL), GOBLIN_OK);
    for (uint64_t i = 0; i < count; i += 97) {
        assert_true(get(sim->reader, i, false));
    }
    /* Deleting keys from all leaves frees memory, less what the cleaner has taken meanwhile. */
    for (uint64_t i = 0; i < count / 3; i++) {
        assert_int_equal(goblin_delete(sim->store, key_at(&key, i, false), NULL), GOBLIN_OK);
    }
    assert_in_range(fill(sim, count, false) - count, count / 10, count / 2);
}

/* Like fill, but continues for as long as compactions free memory for more keys. */
static uint64_t fill_completely(struct gb_simstore *sim, uint64_t first)
{
    uint64_t end = first;
    for (unsigned refusals = 0; refusals < 1000; refusals++) {
        end = fill(sim, end, false);
    }
    return end;
}

/* The store is filled while the cleaner is idle, and has not allocated its buffers. */
static void full_store__replaces_deleted_keys_while_the_cleaner_works(void **state)
{
    struct gb_simstore *sim = *state;
    struct long_key key;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.index = GOBLIN_INDEX_PACKED;
    sim->options.memory_bytes = 16 * GB_MIB;
    sim->options.size_bytes = 96 * GB_MIB;
    gb_simstore_open(sim);
    const uint64_t count = fill_completely(sim, 0);
    assert_null(sim->store->cleaning.moving.chunks);
    for (uint64_t i = 0; sim->store->cleaning.moving.chunks == NULL; i++) {
        assert_int_equal(put(sim->store, gb_rng_mix(i) % count, false), GOBLIN_OK);
    }
    const uint64_t deleted = count / 100;
    for (uint64_t i = 0; i < deleted; i++) {
        assert_int_equal(goblin_delete(sim->store, key_at(&key, i, false), NULL), GOBLIN_OK);
    }
    const uint64_t end = fill_completely(sim, count);
    assert_true(end - count >= deleted);
    assert_non_null(sim->store->cleaning.moving.chunks);
    gb_mover_trim(sim->store, 0); /* as when the cleaner is idle again */
    assert_null(sim->store->cleaning.moving.chunks);
    assert_int_equal(fill_completely(sim, end), end);
}

/* Keys that arrive in order fill the leaves completely, but recovery replays them lane by lane. */
static void full_store__opens_again_in_the_same_memory(void **state)
{
    struct gb_simstore *sim = *state;
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    uint64_t count = fill(sim, 0, true);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, count);
    for (uint64_t i = 0; i < count; i += 7) {
        assert_int_equal(put(sim->store, i, true), GOBLIN_OK);
    }
    assert_in_range(gb_simstore_stats(sim).memory_used_bytes, 0, MEMORY);
    gb_simstore_close(sim);
    /* The hashed index cannot hold them, and says what can. */
    struct goblin_error error;
    sim->options.index = GOBLIN_INDEX_HASHED;
    assert_int_equal(gb_simstore_try_open(sim, &error), -ENOMEM);
    assert_non_null(strstr(error.text, "--index packed"));
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    assert_int_equal(gb_simstore_stats(sim).objects, count);
    assert_true(get(sim->reader, count - 1, true));
}

/* Groups of four keys with a long common prefix, which the lanes divide among them. */
static struct goblin_slice grouped_key(char text[1024], uint64_t number)
{
    int len = snprintf(text, 1024, "%016llx%0900d/%u", (unsigned long long)gb_rng_mix(number / 4),
                       0, (unsigned)(number % 4));
    return (struct goblin_slice){text, (size_t)len};
}

static uint64_t fill_grouped(struct gb_simstore *sim, uint64_t first)
{
    char text[1024];
    uint64_t next = first;
    while (goblin_put(sim->store, grouped_key(text, next), GOBLIN_LITERAL(""), NULL, NULL) > 0) {
        next++;
    }
    return next - first;
}

/* Replay takes one lane's segment at a time. It then holds that lane's new keys together with the
 * other lane's old ones, and pays for the prefixes of both. */
static void full_store__opens_again_after_its_keys_were_replaced(void **state)
{
    struct gb_simstore *sim = *state;
    char text[1024];
    sim->options.segment_bytes = 32 * GB_MIB;
    sim->options.dir_count = 1;
    open_sized(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED, 256 * GB_MIB);
    goblin_reader_destroy(sim->reader); /* its memory would be spare during recovery */
    sim->reader = NULL;
    uint64_t count = fill_grouped(sim, 0);
    uint64_t first = count / 16;
    for (uint64_t i = 0; i < count / 4 * 3; i++) {
        assert_int_equal(goblin_delete(sim->store, grouped_key(text, i), NULL), GOBLIN_OK);
        if (i >= first) {
            assert_int_equal(goblin_put(sim->store, grouped_key(text, count + i),
                                        GOBLIN_LITERAL(""), NULL, NULL),
                             GOBLIN_OK);
        }
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    goblin_reader_destroy(sim->reader);
    sim->reader = NULL;
    assert_int_equal(gb_simstore_stats(sim).objects, count - first);
    assert_in_range(gb_simstore_stats(sim).memory_used_bytes, 0, MEMORY);
}

static void full_store__opens_again_after_a_clear(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.segment_bytes = 32 * GB_MIB;
    sim->options.dir_count = 1;
    open_sized(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED, 256 * GB_MIB);
    goblin_reader_destroy(sim->reader);
    sim->reader = NULL;
    uint64_t count = fill_grouped(sim, 0);
    assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
    assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
    count = fill_grouped(sim, 2 * count);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, count);
}

/* The checkpoint has more keys than fit, but the log deletes most of them. */
static void check_reopening_in_less_memory(struct gb_simstore *sim, enum goblin_index index)
{
    open_sized(sim, GOBLIN_MODE_STORE, index, 128 * GB_MIB);
    uint64_t count = fill(sim, 0, false);
    gb_simstore_close(sim);
    sim->options.memory_bytes = 2 * MEMORY;
    gb_simstore_open(sim);
    uint64_t total = fill(sim, count, false);
    assert_true(total > 2 * count);
    assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
    for (uint64_t i = count / 2; i < total; i++) {
        struct long_key key;
        assert_int_equal(goblin_delete(sim->store, key_at(&key, i, false), NULL), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    sim->options.memory_bytes = MEMORY;
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, count / 2);
    for (uint64_t i = 0; i < total; i++) {
        assert_int_equal(get(sim->reader, i, false), i < count / 2);
    }
}

static void deleted_keys__need_no_memory_in_recovery(void **state)
{
    check_reopening_in_less_memory(*state, GOBLIN_INDEX_PACKED);
}

static void deleted_keys__need_no_memory_in_recovery_with_the_hashed_index(void **state)
{
    check_reopening_in_less_memory(*state, GOBLIN_INDEX_HASHED);
}

/* Recovery grows the hash table for short keys that are deleted before the long ones arrive. */
static void deleted_keys__leave_no_large_table_in_recovery(void **state)
{
    const uint64_t short_keys = 160000;
    struct gb_simstore *sim = *state;
    open_sized(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_HASHED, 128 * GB_MIB);
    uint64_t count = fill(sim, 0, false);
    assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
    gb_simstore_close(sim);
    sim->options.memory_bytes = 2 * MEMORY;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < short_keys; i++) {
        const struct goblin_slice key = {&i, sizeof(i)};
        assert_int_equal(goblin_put(sim->store, key, GOBLIN_LITERAL(""), NULL, NULL), GOBLIN_OK);
    }
    assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK);
    assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
    for (uint64_t i = 0; i < count; i++) {
        assert_int_equal(put(sim->store, i, false), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    sim->options.memory_bytes = MEMORY;
    gb_simstore_crash(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, count);
    for (uint64_t i = 0; i < count; i++) {
        assert_true(get(sim->reader, i, false));
    }
}

/* The log can hold far more members of settled batches than the memory can. */
static void settled_batches__need_no_memory_in_recovery(void **state)
{
    struct gb_simstore *sim = *state;
    struct goblin_change changes[] = {{.key = GOBLIN_LITERAL("a")}, {.key = GOBLIN_LITERAL("b")}};
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    assert_int_equal(goblin_batch_commit(sim->store, changes, 2, 0, NULL), GOBLIN_OK);
    assert_int_equal(gb_batches_settle(sim->store), 0);
    gb_simstore_crash(sim);
    struct gb_batches *batches = &sim->store->batches;
    struct gb_record member = {.type = GB_RECORD_PUT, .link = batches->known, .members = 2};
    assert_true(gb_record_is_member(&member));
    assert_int_equal(gb_batches_replay(sim->store, &member, 0), GB_VERDICT_COUNTS);
    assert_int_equal(batches->seen_count, 0);
    member.link++;
    assert_int_equal(gb_batches_replay(sim->store, &member, 0), GB_VERDICT_COUNTS);
    assert_int_equal(batches->seen_count, 1);
    assert_int_equal(gb_batches_verify(sim->store, false), 1);
}

static void fill_disk_halfway(void *disk, uint64_t done, uint64_t total)
{
    if (done > total / 2) {
        simdisk_fill(disk, 0);
    }
}

/* The old store's files are removed during the copy, which is interrupted. */
static void full_store__can_be_resized_with_either_index(void **state)
{
    static const char *const dirs[] = {"/hashed", "/packed"};
    struct gb_simstore *sim = *state;
    for (unsigned i = 0; i < 2; i++) {
        sim->options.dirs = &dirs[i];
        sim->options.dir_count = 1;
        open_small(sim, GOBLIN_MODE_STORE, i == 0 ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED);
        goblin_reader_destroy(sim->reader); /* the copy needs memory that these keys have taken */
        sim->reader = NULL;
        uint64_t count = fill(sim, 0, false);
        gb_simstore_close(sim);
        sim->options.size_bytes = 400 * GB_MIB;
        struct goblin_resize_options options = {
            .store = &sim->options, .on_progress = fill_disk_halfway, .arg = sim->disk};
        simdisk_fill(sim->disk, 16 * GB_MIB);
        struct goblin_error error = {""};
        assert_int_equal(gb_resize_on(sim->disk, &options, false, &error), -ENOSPC);
        if (strstr(error.text, "unfinished") == NULL) {
            fail_msg("%s", error.text);
        }
        simdisk_fill(sim->disk, GB_GIB);
        options.on_progress = NULL;
        assert_int_equal(gb_resize_on(sim->disk, &options, false, NULL), GOBLIN_EXISTS);
        gb_simstore_open(sim);
        assert_int_equal(gb_simstore_stats(sim).objects, count);
        gb_simstore_close(sim);
    }
}

/* Consuming the old store cannot be undone, so the keys must be known to fit beforehand. */
static void full_store__refuses_a_layout_that_leaves_its_keys_no_memory(void **state)
{
    struct gb_simstore *sim = *state;
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_HASHED);
    uint64_t count = fill(sim, 0, false);
    gb_simstore_close(sim);
    struct goblin_options target = sim->options;
    target.size_bytes = 6 * GB_GIB;
    const struct goblin_resize_options options = {.store = &target};
    simdisk_fill(sim->disk, 16 * GB_MIB);
    struct goblin_error error = {""};
    assert_int_equal(gb_resize_on(sim->disk, &options, false, &error), -ENOMEM);
    assert_non_null(strstr(error.text, "nothing was changed"));
    gb_simstore_open(sim);
    assert_int_equal(gb_simstore_stats(sim).objects, count);
}

/* Long keys leave gaps that compaction cannot close. That must not stop it for later keys. */
static void full_store__holds_as_much_after_other_keys(void **state)
{
    struct gb_simstore *sim = *state;
    unsigned char key[1100] = {};
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    int rc = GOBLIN_OK;
    for (uint64_t i = 0; rc == GOBLIN_OK; i++) {
        gb_store_le64(key, gb_rng_mix(i));
        rc = goblin_put(sim->store, (struct goblin_slice){key, i % 2 ? sizeof(key) : 100},
                        GOBLIN_LITERAL(""), NULL, NULL);
    }
    assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
    uint64_t count = fill(sim, 0, false);
    assert_in_range(gb_simstore_stats(sim).memory_ordered_bytes, 120 * count, 150 * count);
}

/* A restore can move the sequence beyond the 48 bits that stubs usually have for it. */
static void sequences__may_outgrow_the_stubs(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.index = GOBLIN_INDEX_PACKED;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < 2000; i++) {
        gb_simstore_put(sim, i, 4000);
    }
    assert_int_equal(goblin_skip_versions(sim->store, UINT64_C(1) << 61), GOBLIN_OK);
    for (uint64_t i = 0; gb_simstore_stats(sim).reinserted_bytes < GB_MIB; i++) {
        gb_simstore_put(sim, gb_rng_mix(i) % 1000 * 2, 4000);
        if (i % 64 == 0) {
            gb_stubs_drop_items(sim->store);
        }
    }
    gb_stubs_drop_items(sim->store);
    for (uint64_t i = 0; i < 2000; i++) {
        gb_simstore_expect(sim, i, 4000, i);
    }
}

/* ---- a cache at the limit -------------------------------------------------------------------- */

static void full_cache__evicts_the_oldest_unread_objects(void **state)
{
    struct gb_simstore *sim = *state;
    const uint64_t count = 90000;
    const uint64_t hot = 50;
    open_small(sim, GOBLIN_MODE_CACHE, GOBLIN_INDEX_PACKED);
    for (uint64_t i = 0; i < count; i++) {
        assert_int_equal(put(sim->store, i, false), GOBLIN_OK);
        if (i >= hot && i % 16 == 0) {
            assert_true(get(sim->reader, i / 16 % hot, false));
        }
        if (i % 512 == 0) {
            assert_in_range(gb_simstore_stats(sim).memory_used_bytes, 0, MEMORY);
        }
        if (i % 4096 == 0) {
            gb_maintenance_tick(sim->store);
        }
    }
    struct goblin_stats stats = gb_simstore_stats(sim);
    assert_in_range(stats.objects, MEMORY / 3 / 120 / 5 * 4, count / 2); /* a fifth is for values */
    assert_int_equal(stats.objects + stats.left_ram, count);
    assert_int_equal(stats.ordered_keys, stats.objects);
    for (uint64_t i = hot; i < count; i += 61) {
        bool newer = i >= count - stats.objects / 5 * 4; /* the lanes evict in turn */
        assert_true(!newer || get(sim->reader, i, false));
        assert_true(i > count - stats.objects / 4 * 5 || !get(sim->reader, i, false));
    }
}

/* The hash table keeps the size that it had when tiny items filled the arena. */
static void full_cache__takes_puts_when_the_hash_table_dwarfs_the_arena(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_CACHE;
    sim->options.index = GOBLIN_INDEX_PACKED;
    sim->options.memory_bytes = 40 * GB_MIB;
    sim->options.size_bytes = 256 * GB_MIB;
    sim->options.segment_bytes = 4 * GB_MIB;
    sim->options.lanes = 4;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < 500000; i++) {
        const struct goblin_slice tiny = {&i, sizeof(i)};
        assert_int_equal(goblin_put(sim->store, tiny, tiny, NULL, NULL), GOBLIN_OK);
    }
    for (uint64_t i = 0; i < 200000; i++) {
        assert_int_equal(put(sim->store, i, false), GOBLIN_OK);
    }
    assert_true(gb_simstore_stats(sim).left_ram > 0);
    assert_in_range(gb_simstore_stats(sim).memory_used_bytes, 0, sim->options.memory_bytes);
}

/* A third of the objects is read twice while the cache turns over once, which takes many
 * compactions of the index. */
static void full_cache__keeps_objects_that_are_read_now_and_then(void **state)
{
    struct gb_simstore *sim = *state;
    const uint64_t hot = 9000;
    uint64_t misses = 0;
    open_small(sim, GOBLIN_MODE_CACHE, GOBLIN_INDEX_PACKED);
    for (uint64_t i = 0; i < 8 * hot; i++) {
        assert_false(get(sim->reader, i, false));
        assert_int_equal(put(sim->store, i, false), GOBLIN_OK);
        if (i >= hot) {
            if (!get(sim->reader, i % hot, false)) {
                misses++;
            }
        }
    }
    assert_true(gb_simstore_stats(sim).left_ram > 3 * hot);
    assert_in_range(misses, 0, hot / 10);
}

static void full_cache__frees_memory_for_batches_and_readers(void **state)
{
    enum { CHANGES = 1000 };
    static struct long_key keys[CHANGES];
    static struct goblin_change changes[CHANGES];
    struct gb_simstore *sim = *state;
    sim->options.segment_bytes = 4 * GB_MIB;
    open_sized(sim, GOBLIN_MODE_CACHE, GOBLIN_INDEX_PACKED, 96 * GB_MIB);
    uint64_t next = 0;
    while (gb_simstore_stats(sim).left_ram == 0) {
        for (unsigned i = 0; i < 100; i++) {
            assert_int_equal(put(sim->store, next++, false), GOBLIN_OK);
        }
    }
    for (unsigned i = 0; i < CHANGES; i++) {
        changes[i] = (struct goblin_change){.key = key_at(&keys[i], next + i, false),
                                            .value = {&next, sizeof(next)}};
    }
    uint64_t evicted = gb_simstore_stats(sim).left_ram;
    changes[0].options = &(struct goblin_put_options){.condition = GOBLIN_IF_PRESENT};
    assert_int_equal(goblin_batch_commit(sim->store, changes, CHANGES, 0, NULL), GOBLIN_MISS);
    assert_int_equal(gb_simstore_stats(sim).left_ram, evicted);
    changes[0].options = NULL;
    assert_int_equal(goblin_batch_commit(sim->store, changes, CHANGES, 0, NULL), GOBLIN_OK);
    assert_true(get(sim->reader, next, false));
    assert_in_range(gb_simstore_stats(sim).memory_used_bytes, 0, MEMORY);
    struct goblin_reader *reader = NULL;
    const struct goblin_reader_options large = {.buffers = 60};
    assert_int_equal(goblin_reader_create(&reader, sim->store, &large), GOBLIN_OK);
    uint64_t used = gb_simstore_stats(sim).memory_used_bytes;
    goblin_reader_destroy(reader);
    assert_in_range(used, 0, MEMORY);
}

static void full_cache__drops_expired_objects_before_older_ones(void **state)
{
    struct gb_simstore *sim = *state;
    struct long_key key;
    const struct goblin_put_options expiring = {.expires_ms = sim->now_ms + 1000};
    open_small(sim, GOBLIN_MODE_CACHE, GOBLIN_INDEX_PACKED);
    for (uint64_t i = 0; i < 36000; i++) {
        if (i >= 4000 && i < 20000) {
            assert_int_equal(goblin_put(sim->store, key_at(&key, i, false), GOBLIN_LITERAL("v"),
                                        &expiring, NULL),
                             GOBLIN_OK);
        } else {
            sim->now_ms += i == 20000 ? 2000 : 0;
            assert_int_equal(put(sim->store, i, false), GOBLIN_OK);
        }
    }
    assert_int_equal(gb_simstore_stats(sim).left_ram, 0);
    assert_true(gb_simstore_stats(sim).left_expired > 0);
    assert_true(get(sim->reader, 0, false));
}

static void reads__bring_an_object_back_into_ram(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_key key;
    struct goblin_info info;
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    gb_simstore_put(sim, 1, 1000);
    gb_simstore_expect(sim, 1, 1000, 1);
    gb_stubs_drop_items(sim->store);
    assert_int_equal(gb_simstore_stats(sim).arena_live_bytes, 0);
    assert_int_equal(goblin_stat(sim->store, gb_key_at(&key, 1), &info), GOBLIN_OK);
    assert_int_equal(info.resident, 0);
    assert_int_equal(info.accesses, 1);
    gb_simstore_expect(sim, 1, 1000, 1);
    assert_int_equal(goblin_stat(sim->store, gb_key_at(&key, 1), &info), GOBLIN_OK);
    assert_int_equal(info.resident, 1000);
    assert_int_equal(info.accesses, 2);
}

/* ---- cursors --------------------------------------------------------------------------------- */

static int count_visit(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    (void)info;
    ++*(uint64_t *)arg;
    return 0;
}

static uint64_t visit_rest(struct goblin *store, uint64_t cursor)
{
    uint64_t visited = 0;
    assert_int_equal(goblin_iterate(store, &cursor, 0, count_visit, &visited), GOBLIN_OK);
    assert_int_equal(cursor, 0);
    return visited;
}

static void iterate__keeps_the_cursors_of_the_last_1024_iterations(void **state)
{
    struct gb_simstore *sim = *state;
    uint64_t cursors[1025] = {};
    uint64_t first_part = 0;
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    for (uint64_t i = 0; i < 100; i++) {
        assert_int_equal(put(sim->store, i, false), GOBLIN_OK);
    }
    for (unsigned i = 0; i < 1025; i++) {
        first_part = 0;
        for (unsigned call = 0; call < 3; call++) { /* an iteration needs one saved key */
            assert_int_equal(goblin_iterate(sim->store, &cursors[i], 1, count_visit, &first_part),
                             GOBLIN_OK);
        }
    }
    assert_in_range(first_part, 3, 50);
    assert_int_equal(visit_rest(sim->store, cursors[1]), 100 - first_part);
    assert_int_equal(visit_rest(sim->store, cursors[1024]), 100 - first_part);
    /* A cursor that is too old, or has been used already, starts again. */
    assert_int_equal(visit_rest(sim->store, cursors[0]), 100);
    assert_int_equal(visit_rest(sim->store, cursors[1]), 100);
}

static void iterate__keeps_fewer_cursors_if_their_keys_are_long(void **state)
{
    struct gb_simstore *sim = *state;
    static unsigned char key[GOBLIN_KEY_MAX];
    uint64_t visited = 0;
    uint64_t cursor = 0;
    open_small(sim, GOBLIN_MODE_STORE, GOBLIN_INDEX_PACKED);
    for (key[0] = 0; key[0] < 10; key[0]++) {
        assert_int_equal(goblin_put(sim->store, (struct goblin_slice){key, sizeof(key)},
                                    GOBLIN_LITERAL(""), NULL, NULL),
                         GOBLIN_OK);
    }
    uint64_t before = gb_simstore_stats(sim).memory_other_bytes;
    for (unsigned i = 0; i < 1024; i++) {
        cursor = visited = 0;
        assert_int_equal(goblin_iterate(sim->store, &cursor, 1, count_visit, &visited), GOBLIN_OK);
    }
    assert_in_range(gb_simstore_stats(sim).memory_other_bytes - before, 1, MEMORY / 32);
    assert_int_equal(visit_rest(sim->store, cursor), 10 - visited);
}

/* ---- switching ------------------------------------------------------------------------------- */

static void expect_index(struct gb_fixture *fixture, enum goblin_index option, bool packed)
{
    fixture->options.index = option;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_stats(fixture).packed_index, packed);
    assert_int_equal(gb_fixture_stats(fixture).objects, 2);
    gb_fixture_expect(fixture, 1, 100, 1);
    gb_fixture_expect(fixture, 2, 3 * GB_MIB, 2);
    gb_fixture_close(fixture);
}

static void store__keeps_its_index_until_another_is_chosen(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_put(fixture, 1, 100, 1), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 2, 3 * GB_MIB, 2), GOBLIN_OK);
    gb_fixture_close(fixture);
    fixture->options.read_only = true;
    expect_index(fixture, GOBLIN_INDEX_PACKED, true);
    fixture->options.read_only = false;
    expect_index(fixture, GOBLIN_INDEX_DEFAULT, false);
    expect_index(fixture, GOBLIN_INDEX_PACKED, true);
    expect_index(fixture, GOBLIN_INDEX_DEFAULT, true);
    struct goblin_error error;
    fixture->options.size_bytes *= 2;
    const struct goblin_resize_options resize = {.store = &fixture->options};
    assert_int_equal(goblin_resize(&resize, &error), GOBLIN_OK);
    expect_index(fixture, GOBLIN_INDEX_DEFAULT, true);
    expect_index(fixture, GOBLIN_INDEX_HASHED, false);
    expect_index(fixture, GOBLIN_INDEX_DEFAULT, false);
    fixture->options.index = (enum goblin_index)3;
    assert_int_equal(gb_fixture_try_open(fixture, &error), GOBLIN_EOPTION);
}

static void tool__does_not_evict_for_another_index(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_error error;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.memory_bytes = MEMORY;
    fixture->options.index = GOBLIN_INDEX_PACKED;
    assert_int_equal(gb_fixture_try_open(fixture, &error), GOBLIN_OK);
    for (uint64_t i = 0; i < 50000; i++) { /* with a long common prefix */
        char key[201];
        (void)snprintf(key, sizeof(key), "%0200llu", (unsigned long long)i);
        assert_int_equal(goblin_put(fixture->store, (struct goblin_slice){key, 200},
                                    GOBLIN_LITERAL("v"), NULL, NULL),
                         GOBLIN_OK);
    }
    gb_fixture_close(fixture);
    fixture->options.maintenance = true;
    fixture->options.index = GOBLIN_INDEX_HASHED;
    assert_int_equal(gb_fixture_try_open(fixture, &error), -ENOMEM);
    fixture->options.index = GOBLIN_INDEX_DEFAULT;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_stats(fixture).objects, 50000);
}

#define ON_A_REAL_DISK(test)                                                                       \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(full_store__refuses_only_what_needs_memory),
        GB_ON_A_SIMULATED_DISK(full_store__replaces_deleted_keys_while_the_cleaner_works),
        GB_ON_A_SIMULATED_DISK(full_store__opens_again_in_the_same_memory),
        GB_ON_A_SIMULATED_DISK(full_store__opens_again_after_its_keys_were_replaced),
        GB_ON_A_SIMULATED_DISK(full_store__opens_again_after_a_clear),
        GB_ON_A_SIMULATED_DISK(full_store__can_be_resized_with_either_index),
        GB_ON_A_SIMULATED_DISK(deleted_keys__need_no_memory_in_recovery),
        GB_ON_A_SIMULATED_DISK(deleted_keys__leave_no_large_table_in_recovery),
        GB_ON_A_SIMULATED_DISK(settled_batches__need_no_memory_in_recovery),
        GB_ON_A_SIMULATED_DISK(deleted_keys__need_no_memory_in_recovery_with_the_hashed_index),
        GB_ON_A_SIMULATED_DISK(full_store__refuses_a_layout_that_leaves_its_keys_no_memory),
        GB_ON_A_SIMULATED_DISK(full_store__holds_as_much_after_other_keys),
        GB_ON_A_SIMULATED_DISK(sequences__may_outgrow_the_stubs),
        GB_ON_A_SIMULATED_DISK(full_cache__evicts_the_oldest_unread_objects),
        GB_ON_A_SIMULATED_DISK(full_cache__keeps_objects_that_are_read_now_and_then),
        GB_ON_A_SIMULATED_DISK(full_cache__takes_puts_when_the_hash_table_dwarfs_the_arena),
        GB_ON_A_SIMULATED_DISK(full_cache__frees_memory_for_batches_and_readers),
        GB_ON_A_SIMULATED_DISK(full_cache__drops_expired_objects_before_older_ones),
        GB_ON_A_SIMULATED_DISK(reads__bring_an_object_back_into_ram),
        GB_ON_A_SIMULATED_DISK(iterate__keeps_the_cursors_of_the_last_1024_iterations),
        GB_ON_A_SIMULATED_DISK(iterate__keeps_fewer_cursors_if_their_keys_are_long),
        ON_A_REAL_DISK(store__keeps_its_index_until_another_is_chosen),
        ON_A_REAL_DISK(tool__does_not_evict_for_another_index),
    };
    return gb_fixture_run("packed", tests);
}
