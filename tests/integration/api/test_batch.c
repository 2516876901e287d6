/* Batches: what they do, what they refuse, and that crashes leave all of one or nothing. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <goblin/batch.h>

#include "base/rng.h"
#include "engine/log/batches.h"
#include "engine/log/lane.h"
#include "engine/maintenance.h"
#include "lib/pattern.h"
#include "lib/simstore.h"

#define KEYS 24u

static struct goblin_change put_of(struct gb_key *key, uint64_t number, const char *value)
{
    return (struct goblin_change){
        .key = gb_key_at(key, number),
        .value = {value, strlen(value)},
    };
}

static struct goblin_change remove_of(struct gb_key *key, uint64_t number)
{
    return (struct goblin_change){.key = gb_key_at(key, number), .remove = true};
}

static int commit(struct goblin *store, struct goblin_change *changes, size_t count, size_t *which)
{
    return goblin_batch_commit(store, changes, count, GOBLIN_DURABILITY_DEFAULT, which);
}

/* What the key holds is this text; NULL: nothing. */
static void expect(struct goblin_reader *reader, uint64_t number, const char *text)
{
    struct goblin_buffer value = {0};
    struct gb_key key;
    int rc = goblin_load(reader, gb_key_at(&key, number), &value, NULL, NULL);
    assert_int_equal(rc, text == NULL ? GOBLIN_MISS : GOBLIN_OK);
    if (text != NULL) {
        assert_int_equal(value.len, strlen(text));
        assert_memory_equal(value.data, text, value.len);
    }
    goblin_buffer_free(&value);
}

static void put(struct goblin *store, uint64_t number, const char *text)
{
    struct gb_key key;
    assert_int_equal(goblin_put(store, gb_key_at(&key, number),
                                (struct goblin_slice){text, strlen(text)}, NULL, NULL),
                     GOBLIN_OK);
}

/* ---- what they do ---------------------------------------------------------------------------- */

static void batch__puts_and_deletes_at_once(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    struct gb_key keys[4];
    put(fixture->store, 1, "old");
    put(fixture->store, 2, "goes");
    const struct goblin_put_options options = {
        .meta = GOBLIN_LITERAL("meta"), .flags = 77, .marks = 5, .version = 1000};
    struct goblin_change changes[] = {
        put_of(&keys[0], 1, "new"), remove_of(&keys[1], 2), put_of(&keys[2], 3, "third"),
        remove_of(&keys[3], 4), /* not there */
    };
    changes[2].options = &options;
    assert_int_equal(commit(fixture->store, changes, 4, NULL), GOBLIN_OK);
    for (unsigned i = 0; i < 2; i++) {
        expect(fixture->reader, 1, "new");
        expect(fixture->reader, 2, NULL);
        expect(fixture->reader, 3, "third");
        expect(fixture->reader, 4, NULL);
        struct goblin_info info;
        assert_int_equal(goblin_stat(fixture->store, changes[0].key, &info), GOBLIN_OK);
        assert_int_equal(info.version, changes[0].version);
        assert_int_equal(goblin_stat(fixture->store, changes[2].key, &info), GOBLIN_OK);
        assert_int_equal(info.flags, 77);
        assert_int_equal(info.marks, 5);
        assert_int_equal(info.meta_len, 4);
        assert_int_equal(info.version, 1000);
        gb_fixture_reopen(fixture);
    }
}

static void batch__counts_as_what_it_consists_of(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    struct gb_key keys[3];
    put(fixture->store, 1, "old");
    put(fixture->store, 2, "goes");
    struct goblin_change changes[] = {put_of(&keys[0], 1, "new"), remove_of(&keys[1], 2),
                                      put_of(&keys[2], 3, "third")};
    assert_int_equal(commit(fixture->store, changes, 3, NULL), GOBLIN_OK);
    struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_int_equal(stats.batches, 1);
    assert_int_equal(stats.puts, 4);
    assert_int_equal(stats.deletes, 1);
    assert_int_equal(stats.left_overwritten, 1);
    assert_int_equal(stats.left_deleted, 1);
    assert_int_equal(stats.objects, 2);
}

static void batch__takes_the_last_change_of_a_key(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    struct gb_key keys[5];
    const struct goblin_put_options never = {.condition = GOBLIN_IF_PRESENT};
    struct goblin_change changes[] = {
        put_of(&keys[0], 1, "first"), put_of(&keys[1], 1, "second"), put_of(&keys[2], 2, "goes"),
        remove_of(&keys[3], 2),       put_of(&keys[4], 1, "last"),
    };
    size_t which = 99;
    changes[1].options = &never; /* judged by the state before the batch, although overruled */
    assert_int_equal(commit(fixture->store, changes, 5, &which), GOBLIN_MISS);
    assert_int_equal(which, 1);
    expect(fixture->reader, 1, NULL);
    const struct goblin_put_options absent = {.condition = GOBLIN_IF_ABSENT};
    changes[1].options = &absent;
    assert_int_equal(commit(fixture->store, changes, 5, NULL), GOBLIN_OK);
    expect(fixture->reader, 1, "last");
    expect(fixture->reader, 2, NULL);
    assert_int_equal(gb_fixture_stats(fixture).puts, 1);
    assert_int_equal(commit(fixture->store, changes, 5, &which), GOBLIN_EXISTS);
    assert_int_equal(which, 1);
    assert_int_equal(changes[1].version, changes[4].version);
}

static void batch__whose_condition_does_not_hold_changes_nothing(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    struct gb_key keys[3];
    put(fixture->store, 1, "one");
    put(fixture->store, 2, "two");
    struct goblin_info info;
    assert_int_equal(goblin_stat(fixture->store, gb_key_at(&keys[0], 2), &info), GOBLIN_OK);
    struct goblin_put_options options = {.condition = GOBLIN_IF_VERSION,
                                         .if_version = info.version + 1};
    struct goblin_change changes[] = {put_of(&keys[0], 1, "new"), put_of(&keys[1], 2, "new"),
                                      put_of(&keys[2], 3, "new")};
    changes[1].options = &options;
    size_t which = 99;
    assert_int_equal(commit(fixture->store, changes, 3, &which), GOBLIN_CHANGED);
    assert_int_equal(which, 1);
    assert_int_equal(changes[1].version, info.version);
    options.condition = GOBLIN_IF_ABSENT;
    assert_int_equal(commit(fixture->store, changes, 3, &which), GOBLIN_EXISTS);
    changes[1].options = NULL;
    changes[2].options = &options;
    options.condition = GOBLIN_IF_PRESENT;
    assert_int_equal(commit(fixture->store, changes, 3, &which), GOBLIN_MISS);
    assert_int_equal(which, 2);
    expect(fixture->reader, 1, "one");
    expect(fixture->reader, 2, "two");
    expect(fixture->reader, 3, NULL);
    changes[2].options = NULL;
    changes[1].options = &options;
    options =
        (struct goblin_put_options){.condition = GOBLIN_IF_VERSION, .if_version = info.version};
    assert_int_equal(commit(fixture->store, changes, 3, &which), GOBLIN_OK);
    expect(fixture->reader, 2, "new");
}

static void batch__says_what_is_wrong_with_it(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    static char large[GB_MIB];
    memset(large, 'v', sizeof(large));
    struct gb_key keys[2];
    struct goblin_change changes[2] = {put_of(&keys[0], 1, "one"), put_of(&keys[1], 2, "two")};
    size_t which = 99;
    assert_int_equal(commit(fixture->store, NULL, 0, &which), GOBLIN_OK);
    changes[1].key.len = 0;
    assert_int_equal(commit(fixture->store, changes, 2, &which), GOBLIN_EKEY);
    assert_int_equal(which, 1);
    changes[1] = put_of(&keys[1], 2, "two");
    changes[1].value = (struct goblin_slice){large, gb_lane_inline_max(fixture->store) + 1};
    assert_int_equal(commit(fixture->store, changes, 2, &which), GOBLIN_ETOOBIG);
    assert_int_equal(which, 1);
    const struct goblin_put_options absent = {.condition = GOBLIN_IF_ABSENT};
    changes[1] = remove_of(&keys[1], 2);
    changes[1].options = &absent;
    assert_int_equal(commit(fixture->store, changes, 2, &which), -EINVAL);
    assert_int_equal(goblin_batch_commit(fixture->store, changes, 2, 9, NULL), -EINVAL);
    assert_int_equal(commit(fixture->store, changes, GOBLIN_BATCH_MAX + 1, NULL), -EINVAL);
    expect(fixture->reader, 1, NULL);
}

static void batch__as_large_as_may_be_is_carried_out(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.lanes = 1;
    fixture->options.segment_bytes = GB_MIB;
    gb_fixture_open(fixture);
    static struct goblin_change changes[GOBLIN_BATCH_MAX];
    static struct gb_key keys[GOBLIN_BATCH_MAX];
    static const char value[8192] = "v";
    /* By its bytes. */
    uint64_t room = goblin_batch_room(fixture->store);
    size_t count = 0;
    for (; room >= 9000; count++) {
        changes[count] = put_of(&keys[count], 10000 + count, "");
        changes[count].value = (struct goblin_slice){value, sizeof(value)};
        room -= 2 * changes[count].key.len + sizeof(value) + 512;
    }
    for (unsigned i = 0; i < 10; i++) {
        assert_int_equal(commit(fixture->store, changes, count, NULL), GOBLIN_OK);
    }
    changes[count] = changes[0];
    changes[count].key = gb_key_at(&keys[count], 9999);
    changes[count + 1] = changes[0];
    changes[count + 1].key = gb_key_at(&keys[count + 1], 9998);
    assert_int_equal(commit(fixture->store, changes, count + 2, NULL), GOBLIN_ETOOBIG);
    assert_non_null(strstr(goblin_strerror(GOBLIN_ETOOBIG), "batch"));
    expect(fixture->reader, 9998, NULL);
    gb_fixture_close(fixture);
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_stats(fixture).objects, count);
}

static void batch__of_most_changes_is_carried_out(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.segment_bytes = 16 * GB_MIB;
    fixture->options.size_bytes = 512 * GB_MIB;
    fixture->options.ordered = GOBLIN_ORDERED_ALWAYS;
    gb_fixture_open(fixture);
    static struct goblin_change changes[GOBLIN_BATCH_MAX];
    static struct gb_key keys[GOBLIN_BATCH_MAX];
    for (unsigned i = 0; i < GOBLIN_BATCH_MAX; i++) {
        changes[i] = put_of(&keys[i], i, "value");
    }
    assert_int_equal(commit(fixture->store, changes, GOBLIN_BATCH_MAX, NULL), GOBLIN_OK);
    assert_int_equal(gb_fixture_stats(fixture).objects, GOBLIN_BATCH_MAX);
    for (unsigned i = 0; i < GOBLIN_BATCH_MAX; i++) {
        changes[i].remove = i % 2 == 0;
    }
    assert_int_equal(commit(fixture->store, changes, GOBLIN_BATCH_MAX, NULL), GOBLIN_OK);
    for (unsigned i = 0; i < GOBLIN_BATCH_MAX; i++) {
        expect(fixture->reader, i, i % 2 == 0 ? NULL : "value");
    }
}

static void batch__of_a_store_that_is_read_only_is_refused(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    gb_fixture_close(fixture);
    fixture->options.read_only = true;
    gb_fixture_open(fixture);
    struct gb_key key;
    struct goblin_change change = put_of(&key, 1, "one");
    assert_int_equal(commit(fixture->store, &change, 1, NULL), -EROFS);
}

/* ---- crashes --------------------------------------------------------------------------------- */

/* Every key anew, or deleted if it is a multiple of 5, each holding the text. */
static int change_all(struct gb_simstore *sim, const char *text, enum goblin_durability durability)
{
    struct goblin_change changes[KEYS];
    struct gb_key keys[KEYS];
    for (unsigned i = 0; i < KEYS; i++) {
        changes[i] = i % 5 == 0 ? remove_of(&keys[i], i) : put_of(&keys[i], i, text);
    }
    return goblin_batch_commit(sim->store, changes, KEYS, durability, NULL);
}

static void expect_all(struct gb_simstore *sim, const char *text)
{
    for (unsigned i = 0; i < KEYS; i++) {
        expect(sim->reader, i, i % 5 == 0 ? NULL : text);
    }
}

static void put_all(struct gb_simstore *sim, const char *text)
{
    for (unsigned i = 0; i < KEYS; i++) {
        put(sim->store, i, text);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

static void expect_as_put(struct gb_simstore *sim, const char *text)
{
    for (unsigned i = 0; i < KEYS; i++) {
        expect(sim->reader, i, text);
    }
}

/* Whether the batch took place; it must be whole, or not there at all. */
static bool is_there(struct gb_simstore *sim, const char *before, const char *after)
{
    struct gb_key key;
    struct goblin_info info;
    bool there = goblin_stat(sim->store, gb_key_at(&key, 0), &info) == GOBLIN_MISS;
    if (there) {
        expect_all(sim, after);
    } else {
        expect_as_put(sim, before);
    }
    return there;
}

static void cut_power(struct gb_simstore *sim)
{
    goblin_reader_destroy(sim->reader);
    sim->reader = NULL;
    gb_store_abandon(sim->store);
    sim->store = NULL;
    simdisk_restart(sim->disk);
    gb_simstore_open(sim);
}

static bool has_been_cut(struct gb_simstore *sim)
{
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    return counts.cuts != sim->before.cuts;
}

static void batch__is_whole_or_gone_wherever_the_power_fails(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lanes = 4;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    unsigned gone = 0;
    unsigned whole = 0;
    for (uint64_t n = 1;; n++) {
        put_all(sim, "before");
        simdisk_counts(sim->disk, &sim->before);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, n);
        int rc = change_all(sim, "after", GOBLIN_DURABILITY_SYNCED);
        if (!has_been_cut(sim)) {
            simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, 0);
            assert_int_equal(rc, GOBLIN_OK);
            expect_all(sim, "after");
            break;
        }
        cut_power(sim);
        bool there = is_there(sim, "before", "after");
        whole += there;
        gone += !there;
        assert_true(there || rc < 0);
    }
    assert_true(gone > 0 && whole > 0);
}

static void batch__that_was_not_safe_is_whole_or_gone_after_a_power_cut(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lanes = 3;
    sim->options.size_bytes = 96 * GB_MIB;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    unsigned gone = 0;
    unsigned whole = 0;
    for (unsigned i = 0; i < 24; i++) {
        put_all(sim, "before");
        assert_int_equal(goblin_checkpoint(sim->store), GOBLIN_OK); /* for opening to be fast */
        assert_int_equal(
            change_all(sim, "after",
                       i % 2 == 0 ? GOBLIN_DURABILITY_NONE : GOBLIN_DURABILITY_WRITTEN),
            GOBLIN_OK);
        if (i % 4 == 0) {
            (void)gb_lane_flush(&sim->store->lanes[i / 4 % 3], 0);
        }
        simdisk_power_cut(sim->disk);
        cut_power(sim);
        bool there = is_there(sim, "before", "after");
        whole += there;
        gone += !there;
    }
    assert_true(gone > 0 && whole > 0);
}

/* Gives every lane a segment and its write blocks, as a server's worker would. */
static void warm_up(struct gb_simstore *sim)
{
    for (uint64_t i = 0; i < 40; i++) {
        gb_simstore_put(sim, 1000 + i, 20000);
    }
    put_all(sim, "before");
    assert_int_equal(change_all(sim, "before", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    put_all(sim, "before");
}

static int try_all(struct gb_simstore *sim, const char *text)
{
    struct gb_key keys[KEYS];
    struct goblin_change changes[KEYS];
    for (unsigned i = 0; i < KEYS; i++) {
        changes[i] = i % 5 == 0 ? remove_of(&keys[i], i) : put_of(&keys[i], i, text);
    }
    return goblin_batch_try_commit(sim->store, changes, KEYS, NULL);
}

static void try_commit__never_waits_for_a_busy_drive(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.lose_writes_on_kill = false;
    sim->options.defer_listing = true;
    gb_simstore_open(sim);
    warm_up(sim);
    simdisk_hold_back(sim->disk, true);
    simdisk_counts(sim->disk, &sim->before);
    char texts[2][200];
    unsigned count = 0;
    int rc = GOBLIN_OK;
    while (rc == GOBLIN_OK) {
        count++;
        (void)snprintf(texts[count % 2], sizeof(texts[0]), "%190u", count);
        rc = try_all(sim, texts[count % 2]);
    }
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    assert_int_equal(rc, -EAGAIN);
    assert_true(count > 5);
    assert_int_equal(counts.waits, sim->before.waits);
    assert_int_equal(counts.side.writes, sim->before.side.writes);
    simdisk_hold_back(sim->disk, false);
    expect_all(sim, texts[(count - 1) % 2]);
    assert_int_equal(goblin_list_changes(sim->store, false), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_all(sim, texts[(count - 1) % 2]);
}

static void try_commit__refuses_a_long_batch_and_checks_conditions(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    warm_up(sim);
    static char text[GOBLIN_BATCH_SHORT_BYTES / 2 + 1];
    memset(text, 'x', sizeof(text) - 1);
    struct gb_key keys[GOBLIN_BATCH_SHORT_MAX + 1];
    struct goblin_change changes[GOBLIN_BATCH_SHORT_MAX + 1];
    for (unsigned i = 0; i <= GOBLIN_BATCH_SHORT_MAX; i++) {
        changes[i] = put_of(&keys[i], i, i < 2 ? text : "short");
    }
    assert_int_equal(goblin_batch_try_commit(sim->store, changes, 2, NULL), -EAGAIN);
    changes[0].value.len = changes[1].value.len = 1;
    assert_int_equal(goblin_batch_try_commit(sim->store, changes, GOBLIN_BATCH_SHORT_MAX + 1, NULL),
                     -EAGAIN);
    size_t which = 0;
    changes[1].options = &(struct goblin_put_options){.condition = GOBLIN_IF_ABSENT};
    assert_int_equal(goblin_batch_try_commit(sim->store, changes, 2, &which), GOBLIN_EXISTS);
    assert_int_equal(which, 1);
    expect_as_put(sim, "before");
}

static void delete_that_finds_nothing__saves_the_deferred_batch_behind_it(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.lose_writes_on_kill = false;
    sim->options.defer_listing = true;
    gb_simstore_open(sim);
    warm_up(sim);
    assert_int_equal(try_all(sim, "after"), GOBLIN_OK);
    struct gb_key key;
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), NULL), GOBLIN_MISS);
    gb_simstore_crash(sim);
    expect_all(sim, "after");
}

static void batch__that_is_written_survives_the_process(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    put_all(sim, "before");
    assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_WRITTEN), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_all(sim, "after");
}

/* Leaves a part of a batch in the log: one lane has it, the others not. */
static void tear(struct gb_simstore *sim, const char *before, const char *after)
{
    for (uint64_t i = 0; i < 16; i++) { /* so that there is something to be won in its segments */
        assert_int_equal(gb_simstore_try_put(sim, 1000 + i, 40000, i, GOBLIN_DURABILITY_NONE),
                         GOBLIN_OK);
    }
    put_all(sim, before);
    assert_int_equal(change_all(sim, after, GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    assert_int_equal(gb_lane_synced(&sim->store->lanes[0], gb_lane_serial(&sim->store->lanes[0])),
                     0);
    gb_simstore_crash(sim);
    expect_as_put(sim, before);
}

static void batch__that_came_to_nothing_never_comes_back(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    tear(sim, "before", "torn");
    /* Also when later ones are settled, and nothing tells but the log. */
    struct gb_key key;
    struct goblin_change change = put_of(&key, 100, "later");
    assert_int_equal(goblin_batch_commit(sim->store, &change, 1, GOBLIN_DURABILITY_SYNCED, NULL),
                     GOBLIN_OK);
    assert_int_equal(gb_batches_settle(sim->store), 0);
    gb_simstore_crash(sim);
    expect_as_put(sim, "before");
    expect(sim->reader, 100, "later");
    /* And when a checkpoint says so. */
    gb_simstore_close(sim);
    gb_simstore_open(sim);
    expect_as_put(sim, "before");
    gb_simstore_crash(sim);
    expect_as_put(sim, "before");
}

static void batch__that_came_to_nothing_may_be_begun_again(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    tear(sim, "before", "torn");
    assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_WRITTEN), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_all(sim, "after");
    assert_int_equal(gb_batches_settle(sim->store), 0);
    gb_simstore_crash(sim);
    expect_all(sim, "after");
}

/* ---- beside the cleaner ---------------------------------------------------------------------- */

static bool has_segments_before(const struct goblin *store, uint64_t sequence)
{
    bool has = false;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        has |= gb_segment_is_log(segment) && segment->generation < sequence;
    }
    return has;
}

/* Overwrites other keys until what was there before has been emptied out of its segments. */
static void churn(struct gb_simstore *sim)
{
    uint64_t now = atomic_load(&sim->store->sequence);
    for (uint64_t i = 0; has_segments_before(sim->store, now); i++) {
        assert_true(i < 50000);
        /* In no order, or there would always be segments in which nothing lives. */
        uint64_t number = 1000 + gb_rng_mix(i) % 200;
        int rc = gb_simstore_try_put(sim, number, 40000, i, GOBLIN_DURABILITY_NONE);
        assert_int_equal(rc, GOBLIN_OK);
        if (i % 8 == 0) {
            gb_maintenance_tick(sim->store);
        }
    }
}

static const struct gb_io_ops *real_ops;

static int open_but_note(struct gb_io *io, const char *path, unsigned flags, struct gb_file **out)
{
    return strstr(path, "BATCHES") != NULL ? -EIO : real_ops->file_open(io, path, flags, out);
}

static void refuse_note(struct gb_simstore *sim, bool refuse)
{
    static struct gb_io_ops ops;
    real_ops = refuse ? sim->disk->ops : real_ops;
    ops = *real_ops;
    ops.file_open = open_but_note;
    sim->disk->ops = refuse ? &ops : real_ops;
}

/* Half of the batch is written over, and all of its segments are emptied. */
static void replace_half(struct gb_simstore *sim)
{
    for (unsigned i = 0; i < KEYS; i += 2) {
        put(sim->store, i, "newer");
    }
    churn(sim);
}

static void expect_half_replaced(struct gb_simstore *sim, const char *text)
{
    for (unsigned i = 0; i < KEYS; i++) {
        expect(sim->reader, i, i % 2 == 0 ? "newer" : i % 5 == 0 ? NULL : text);
    }
}

static void batch__stays_whole_when_its_segments_are_emptied(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    put_all(sim, "before");
    assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    replace_half(sim);
    assert_true(atomic_load(&sim->store->batches.settled) > 0);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_half_replaced(sim, "after");
}

/* What moves keeps what it is, and what leaves has a stand-in. */
static void batch__stays_whole_when_it_could_not_be_settled_before(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    put_all(sim, "before");
    assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    churn(sim); /* so that all files are made */
    assert_int_equal(change_all(sim, "again", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    uint64_t settled = atomic_load(&sim->store->batches.settled);
    refuse_note(sim, true);
    replace_half(sim);
    refuse_note(sim, false);
    assert_int_equal(atomic_load(&sim->store->batches.settled), settled);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_half_replaced(sim, "again");
    assert_int_equal(gb_batches_settle(sim->store), 0);
    churn(sim);
    gb_simstore_crash(sim);
    expect_half_replaced(sim, "again");
}

static int skip_sync(struct gb_file *file)
{
    (void)file;
    return 0;
}

/* The kill leaves the file BATCHES written but not synced. The cleaner of the next run
 * frees the members of settled batches, so a power cut must not unsettle them. */
static void batch__that_an_open_finds_settled_stays_so_after_a_power_cut(void **state)
{
    for (unsigned seed = 0; seed < 16; seed++) { /* a cut keeps some of what is not durable */
        assert_int_equal(gb_simstore_teardown(state), 0);
        assert_int_equal(gb_simstore_setup(state), 0);
        struct gb_simstore *sim = *state;
        sim->disk->ops->destroy(sim->disk);
        sim->disk = simdisk_create(seed);
        sim->options.mode = GOBLIN_MODE_STORE;
        gb_simstore_open(sim);
        put_all(sim, "before");
        assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
        real_ops = sim->store->io->ops;
        struct gb_io_ops ops = *real_ops;
        ops.file_sync = skip_sync;
        sim->store->io->ops = &ops;
        assert_int_equal(gb_batches_settle(sim->store), 0);
        sim->store->io->ops = real_ops;
        gb_simstore_crash(sim);
        assert_true(gb_batches_are_settled(&sim->store->batches));
        simdisk_power_cut(sim->disk);
        gb_simstore_crash(sim);
        assert_true(gb_batches_are_settled(&sim->store->batches));
    }
}

static void batch__that_came_to_nothing_stays_so_when_its_segments_are_emptied(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    tear(sim, "before", "torn");
    churn(sim);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_as_put(sim, "before");
    churn(sim);
    gb_simstore_crash(sim);
    expect_as_put(sim, "before");
}

static void batches__are_settled_before_there_are_too_many(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < 2500; i++) { /* a keeper that never comes */
        assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    }
    assert_true(atomic_load(&sim->store->batches.settled) > 0);
    assert_true(sim->store->batches.unsettled_members < 33000);
    gb_simstore_crash(sim);
    (void)is_there(sim, "before", "after");
}

/* ---- the note -------------------------------------------------------------------------------- */

static void batch__is_taken_to_be_whole_when_the_note_is_lost(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    gb_simstore_open(sim);
    put_all(sim, "before");
    assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_SYNCED), GOBLIN_OK);
    replace_half(sim);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    assert_int_equal(simdisk_flip(sim->disk, "/one/BATCHES", 100, 1), 0);
    gb_simstore_crash(sim); /* one copy is enough */
    expect_half_replaced(sim, "after");
    assert_int_equal(simdisk_flip(sim->disk, "/one/BATCHES", 100 + GB_BLOCK, 1), 0);
    gb_simstore_crash(sim);
    expect_half_replaced(sim, "after");
}

/* ---- admission ------------------------------------------------------------------------------- */

static void batch__passes_admission(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.admit = GOBLIN_ADMIT_SECOND;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < KEYS; i++) {
        put(sim->store, i, "ram");
    }
    assert_int_equal(gb_simstore_stats(sim).admission_refused, KEYS);
    assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    assert_int_equal(gb_simstore_stats(sim).admission_refused, KEYS);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_all(sim, "after");
}

/* ---- durability of what rests on a batch ----------------------------------------------------- */

static void what_is_found__is_as_safe_as_was_asked(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    struct gb_key key;
    const struct goblin_put_options written = {.durability = GOBLIN_DURABILITY_WRITTEN};
    put_all(sim, "before");
    assert_int_equal(change_all(sim, "after", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    assert_int_equal(goblin_delete(sim->store, gb_key_at(&key, 0), &written), GOBLIN_MISS);
    gb_simstore_crash(sim);
    expect_all(sim, "after");
    put_all(sim, "before");
    assert_int_equal(change_all(sim, "again", GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    assert_int_equal(
        goblin_touch(sim->store, gb_key_at(&key, 1), sim->now_ms + 1000, GOBLIN_DURABILITY_WRITTEN),
        GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_all(sim, "again");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(batch__puts_and_deletes_at_once),
        GB_ON_BOTH_PATHS(batch__counts_as_what_it_consists_of),
        GB_ON_BOTH_PATHS(batch__takes_the_last_change_of_a_key),
        GB_ON_BOTH_PATHS(batch__whose_condition_does_not_hold_changes_nothing),
        GB_ON_BOTH_PATHS(batch__says_what_is_wrong_with_it),
        GB_ON_BOTH_PATHS(batch__as_large_as_may_be_is_carried_out),
        GB_ON_BOTH_PATHS(batch__of_most_changes_is_carried_out),
        GB_ON_BOTH_PATHS(batch__of_a_store_that_is_read_only_is_refused),
        GB_ON_A_SIMULATED_DISK(batch__is_whole_or_gone_wherever_the_power_fails),
        GB_ON_A_SIMULATED_DISK(batch__that_was_not_safe_is_whole_or_gone_after_a_power_cut),
        GB_ON_A_SIMULATED_DISK(try_commit__never_waits_for_a_busy_drive),
        GB_ON_A_SIMULATED_DISK(try_commit__refuses_a_long_batch_and_checks_conditions),
        GB_ON_A_SIMULATED_DISK(delete_that_finds_nothing__saves_the_deferred_batch_behind_it),
        GB_ON_A_SIMULATED_DISK(batch__that_is_written_survives_the_process),
        GB_ON_A_SIMULATED_DISK(batch__that_came_to_nothing_never_comes_back),
        GB_ON_A_SIMULATED_DISK(batch__that_came_to_nothing_may_be_begun_again),
        GB_ON_A_SIMULATED_DISK(batch__stays_whole_when_its_segments_are_emptied),
        GB_ON_A_SIMULATED_DISK(batch__stays_whole_when_it_could_not_be_settled_before),
        GB_ON_A_SIMULATED_DISK(batch__that_an_open_finds_settled_stays_so_after_a_power_cut),
        GB_ON_A_SIMULATED_DISK(batch__that_came_to_nothing_stays_so_when_its_segments_are_emptied),
        GB_ON_A_SIMULATED_DISK(batches__are_settled_before_there_are_too_many),
        GB_ON_A_SIMULATED_DISK(batch__is_taken_to_be_whole_when_the_note_is_lost),
        GB_ON_A_SIMULATED_DISK(batch__passes_admission),
        GB_ON_A_SIMULATED_DISK(what_is_found__is_as_safe_as_was_asked),
    };
    return gb_fixture_run("batch", tests);
}
