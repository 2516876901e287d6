/* Resizing on a simulated disk: every change, with and without room for a second copy, cut off at
 * points spread over its whole length. */
#include <errno.h>
#include <string.h>

#include "base/parts.h"
#include "engine/maintenance.h"
#include "engine/resize/resize.h"
#include "lib/sanitized.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define OBJECTS 120u
/* Spread over the resize, and as many at its very end. */
#define CUTS    (GB_SANITIZED ? 7u : 14u)

struct change {
    const char *from[3];
    const char *to[3];
    unsigned from_mib;
    unsigned to_mib;
    bool cramped; /* the disk has no room for a second copy */
    /* Further objects, whose keys do not fit in the memory twice. */
    unsigned long_keys;
};

static const struct change changes[] = {
    {{"/a"}, {"/a"}, 24, 48, false, 0},       {{"/a"}, {"/a"}, 48, 24, true, 0},
    {{"/a"}, {"/a", "/b"}, 24, 32, true, 0},  {{"/a", "/b", "/c"}, {"/b", "/c"}, 48, 48, false, 0},
    {{"/a", "/b"}, {"/b"}, 32, 32, false, 0}, {{"/a"}, {"/a", "/b"}, 32, 48, true, 1200},
};

static size_t count_of(const char *const dirs[3])
{
    if (dirs[2] != NULL) {
        return 3;
    }
    return dirs[1] != NULL ? 2 : 1;
}

static size_t size_of(uint64_t number)
{
    if (number % 40 == 1) {
        return 1500 * GB_KIB;
    }
    return number % 3 == 0 ? 150 * GB_KIB : number * 7;
}

static bool is_deleted(uint64_t number)
{
    return number % 10 == 5;
}

static void use(struct gb_simstore *sim, const char *const dirs[3], unsigned mib)
{
    sim->options.dirs = dirs;
    sim->options.dir_count = count_of(dirs);
    sim->options.size_bytes = mib * GB_MIB;
}

static uint64_t version_of(struct gb_simstore *sim, uint64_t number)
{
    struct gb_key key;
    struct goblin_info info;
    assert_int_equal(goblin_stat(sim->store, gb_key_at(&key, number), &info), GOBLIN_OK);
    return info.version;
}

static struct goblin_slice long_key_at(uint64_t key[125], uint64_t number)
{
    memset(key, 1, 125 * sizeof(key[0]));
    key[0] = number;
    return (struct goblin_slice){key, 125 * sizeof(key[0])};
}

/* Older values and deleted keys stay in the log, and the store is not closed cleanly. */
static struct gb_simstore *create(const struct change *change, enum goblin_mode mode,
                                  uint64_t versions[OBJECTS])
{
    void *state = NULL;
    assert_int_equal(gb_simstore_setup(&state), 0);
    struct gb_simstore *sim = state;
    sim->options.mode = mode;
    sim->options.lanes = 2;
    use(sim, change->from, change->from_mib);
    sim->options.memory_bytes = change->long_keys > 0 ? 8 * GB_MIB : sim->options.memory_bytes;
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < change->long_keys; i++) {
        uint64_t key[125];
        assert_int_equal(
            goblin_put(sim->store, long_key_at(key, i), GOBLIN_LITERAL("v"), NULL, NULL),
            GOBLIN_OK);
    }
    for (uint64_t i = 0; i < UINT64_C(2) * OBJECTS; i++) {
        gb_simstore_put(sim, i % OBJECTS, i < OBJECTS ? 100 : size_of(i % OBJECTS));
        versions[i % OBJECTS] = version_of(sim, i % OBJECTS);
    }
    for (uint64_t i = 0; i < OBJECTS; i++) {
        struct gb_key key;
        assert_true(!is_deleted(i) || goblin_delete(sim->store, gb_key_at(&key, i), NULL) > 0);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    goblin_reader_destroy(sim->reader);
    gb_store_abandon(sim->store);
    sim->reader = NULL;
    sim->store = NULL;
    if (change->cramped) {
        simdisk_fill(sim->disk, 10 * GB_MIB);
    }
    return sim;
}

static int resize(struct gb_simstore *sim, const struct change *change, struct goblin_error *error)
{
    use(sim, change->to, change->to_mib);
    const struct goblin_resize_options options = {.store = &sim->options,
                                                  .from_dirs = change->from,
                                                  .from_dir_count = count_of(change->from)};
    return gb_resize_on(sim->disk, &options, false, error);
}

static int refuse_leftovers(void *arg, const char *name)
{
    (void)arg;
    return strcmp(name, GB_RESIZE_NAME) == 0 || strncmp(name, GB_RESIZE_PREFIX, 4) == 0;
}

static void expect_all(struct gb_simstore *sim, const struct change *change,
                       const uint64_t versions[OBJECTS])
{
    for (size_t i = 0; i < sim->options.dir_count; i++) {
        assert_int_equal(
            sim->disk->ops->list(sim->disk, sim->options.dirs[i], refuse_leftovers, NULL), 0);
    }
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < OBJECTS; i++) {
        assert_int_equal(gb_simstore_has(sim, i), !is_deleted(i));
        if (!is_deleted(i)) {
            gb_simstore_expect(sim, i, size_of(i), i);
            assert_int_equal(version_of(sim, i), versions[i]);
        }
    }
    for (uint64_t i = 0; i < change->long_keys; i++) {
        uint64_t key[125];
        struct goblin_info info;
        assert_int_equal(goblin_stat(sim->store, long_key_at(key, i), &info), GOBLIN_OK);
    }
    gb_simstore_put(sim, OBJECTS, 1);
    assert_true(version_of(sim, OBJECTS) > versions[OBJECTS - 1]);
    void *state = sim;
    assert_int_equal(gb_simstore_teardown(&state), 0);
}

static uint64_t operations(struct gb_simstore *sim)
{
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    return counts.operations[SIMDISK_ANY];
}

/* Returns whether the change has come through. */
static bool settle(struct gb_simstore *sim, const struct change *change, uint64_t cut_at)
{
    struct goblin_error error = {""};
    struct gb_resize_inspection survey;
    const struct goblin_resize_options options = {.store = &sim->options};
    use(sim, change->from, 0);
    for (int attempt = 0; attempt < 2; attempt++) { /* settling is cut off too */
        simdisk_restart(sim->disk);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, attempt == 0 ? cut_at : 0);
        int rc = gb_resize_recover_on(sim->disk, &options, false, &error);
        if (attempt == 0) {
            simdisk_power_cut(sim->disk);
        } else if (rc < 0) {
            fail_msg("%s", error.text);
        }
    }
    use(sim, change->to, change->to_mib);
    assert_int_equal(gb_resize_recover_on(sim->disk, &options, false, &error), GOBLIN_OK);
    bool through = gb_resize_inspect(&survey, sim->disk, &options, NULL) == GOBLIN_EXISTS;
    if (!through) {
        use(sim, change->from, change->from_mib);
    }
    return through;
}

static void cut_off_everywhere(const struct change *change, enum goblin_mode mode, uint64_t seed)
{
    uint64_t versions[OBJECTS];
    struct goblin_error error = {""};
    struct gb_simstore *sim = create(change, mode, versions);
    uint64_t length = operations(sim);
    if (resize(sim, change, &error) != GOBLIN_OK) {
        fail_msg("%s", error.text);
    }
    length = operations(sim) - length;
    expect_all(sim, change, versions);
    unsigned through = 0;
    for (uint64_t i = 0; i < UINT64_C(2) * CUTS; i++) {
        uint64_t step = i < CUTS ? length / CUTS : 5;
        uint64_t at = i < CUTS ? 1 + i * step + seed % step : length - (i - CUTS) * step - seed % 5;
        sim = create(change, mode, versions);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, at);
        (void)resize(sim, change, &error);
        if (settle(sim, change, 1 + (seed + i * 37) % 150)) {
            through++;
        }
        expect_all(sim, change, versions);
    }
    assert_in_range(through, change->cramped ? CUTS + 3 : 1, 2 * CUTS - 1);
}

static void resize__loses_nothing_wherever_it_is_cut_off(void **state)
{
    (void)state;
    uint64_t seed = gb_seed_get();
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        cut_off_everywhere(&changes[i], i + 1 == 5 ? GOBLIN_MODE_CACHE : GOBLIN_MODE_STORE, seed);
    }
}

#define OWNERS 150u

/* Returns how many of an owner and its one part the store has. */
static unsigned count_fragments(struct gb_simstore *sim, uint64_t number)
{
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    struct gb_key key;
    const struct goblin_slice owner = gb_key_at(&key, OBJECTS + number);
    struct goblin_info info;
    unsigned count = gb_simstore_has(sim, OBJECTS + number) ? 1 : 0;
    if (goblin_stat(sim->store, gb_parts_key(owner, 0, buffer), &info) == GOBLIN_OK) {
        count++;
    }
    return count;
}

/* Puts all parts before their owners, which have an expiry. The disk has no room for a copy. */
static struct gb_simstore *create_with_parts(const struct change *change)
{
    static const unsigned char value[200 * GB_KIB];
    uint64_t versions[OBJECTS];
    struct gb_simstore *sim = create(change, GOBLIN_MODE_VOLATILE, versions);
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < UINT64_C(2) * OWNERS; i++) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        struct gb_key key;
        struct goblin_slice name = gb_key_at(&key, OBJECTS + i % OWNERS);
        struct goblin_slice bytes = {value, GB_PARTS_OWNER_BYTES};
        struct goblin_put_options options = {.marks = GB_PARTS_MARKS, .flags = gb_parts_flags(1)};
        if (i < OWNERS) {
            name = gb_parts_key(name, 0, buffer);
            bytes.len = sizeof(value);
        } else {
            options.flags = gb_parts_add(0, 0, options.flags);
            options.expires_ms = sim->now_ms + INT64_C(86400000);
        }
        assert_int_equal(goblin_put(sim->store, name, bytes, &options, NULL), GOBLIN_OK);
    }
    gb_simstore_close(sim);
    simdisk_fill(sim->disk, 12 * GB_MIB);
    return sim;
}

static void resumed_copy_that_sheds_keys__keeps_owners_and_parts_together(void **state)
{
    (void)state;
    const struct change change = {{"/a"}, {"/a"}, 64, 32, false, 1200};
    uint64_t total = 0;
    for (uint64_t cut = 0; cut < 6; cut++) {
        struct gb_simstore *sim = create_with_parts(&change);
        struct goblin_error error;
        const uint64_t before = operations(sim);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, total * cut / 6);
        assert_true(resize(sim, &change, &error) == GOBLIN_OK || cut > 0);
        if (cut == 0) {
            total = operations(sim) - before;
        } else {
            simdisk_restart(sim->disk);
            assert_true(resize(sim, &change, &error) >= 0);
        }
        gb_simstore_open(sim);
        unsigned whole = 0;
        for (uint64_t i = 0; i < OWNERS; i++) {
            assert_int_not_equal(count_fragments(sim, i), 1);
            whole += count_fragments(sim, i) / 2;
        }
        assert_in_range(whole, 1, OWNERS - 1);
        assert_int_equal(gb_simstore_teardown((void **)&sim), 0);
    }
}

static void store_mode__refuses_what_does_not_fit(void **state)
{
    (void)state;
    static const struct change tight[] = {
        {{"/a"}, {"/a"}, 24, 8, false, 0},  /* by its size alone */
        {{"/a"}, {"/a"}, 24, 11, false, 0}, /* found while copying */
        {{"/a"}, {"/a"}, 24, 12, true, 0},
    };
    for (size_t i = 0; i < sizeof(tight) / sizeof(tight[0]); i++) {
        uint64_t versions[OBJECTS];
        struct goblin_error error = {""};
        struct gb_simstore *sim = create(&tight[i], GOBLIN_MODE_STORE, versions);
        assert_int_equal(resize(sim, &tight[i], &error), -ENOSPC);
        assert_non_null(strstr(error.text, "nothing was changed"));
        use(sim, tight[i].from, tight[i].from_mib);
        expect_all(sim, &tight[i], versions);
    }
}

static void cache__keeps_its_newest_objects(void **state)
{
    struct gb_simstore *sim = *state;
    static const struct change change = {{"/a"}, {"/a"}, 64, 16, false, 0};
    use(sim, change.from, change.from_mib);
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < 400; i++) {
        gb_simstore_put(sim, i, 100 * GB_KIB);
    }
    gb_simstore_close(sim);
    simdisk_fill(sim->disk, GB_MIB);
    assert_int_equal(resize(sim, &change, NULL), GOBLIN_OK);
    gb_simstore_open(sim);
    assert_false(gb_simstore_has(sim, 0));
    for (uint64_t i = 350; i < 400; i++) {
        gb_simstore_expect(sim, i, 100 * GB_KIB, i);
    }
}

/* The resize, not the next program to open the cache, evicts for the reserve of free segments. */
static void cache__counts_all_that_a_shrink_costs(void **state)
{
    struct gb_simstore *sim = *state;
    static const char *const dirs[3] = {"/a"};
    struct goblin_stats stats;
    use(sim, dirs, 64);
    gb_simstore_open(sim);
    for (uint64_t i = 0; i < 400; i++) {
        gb_simstore_put(sim, i, 100 * GB_KIB);
    }
    uint64_t objects = 400;
    for (unsigned mib = 32; mib >= 16; mib -= 8) {
        struct goblin_resize_result result = {.dropped = 0};
        const struct goblin_resize_options options = {.store = &sim->options, .result = &result};
        gb_simstore_close(sim);
        use(sim, dirs, mib);
        assert_int_equal(gb_resize_on(sim->disk, &options, false, NULL), GOBLIN_OK);
        objects -= result.dropped;
        gb_simstore_open(sim);
        gb_maintenance_tick(sim->store);
        goblin_stats(sim->store, &stats);
        assert_int_equal(stats.objects, objects);
    }
}

static void store_mode__keeps_a_damaged_key_without_room_for_a_second_copy(void **state)
{
    (void)state;
    uint64_t versions[OBJECTS];
    struct gb_simstore *sim = create(&changes[1], GOBLIN_MODE_STORE, versions);
    gb_simstore_open(sim);
    struct gb_key name;
    const struct goblin_slice key = gb_key_at(&name, OBJECTS - 2);
    struct gb_lookup lookup;
    uint64_t place = atomic_load(&gb_catalog_lock(sim->store, key.data, key.len, &lookup)->place);
    gb_catalog_unlock(&lookup);
    char path[64];
    assert_int_equal(
        gb_segment_path(&sim->store->segments, gb_place_slot(place), path, sizeof(path)), 0);
    gb_simstore_close(sim);
    assert_int_equal(simdisk_flip(sim->disk, path, gb_place_offset(place) + 1, 1), 0);
    simdisk_fill(sim->disk, 10 * GB_MIB);

    struct goblin_error error = {""};
    if (resize(sim, &changes[1], &error) != GOBLIN_OK) {
        fail_msg("%s", error.text);
    }
    gb_simstore_open(sim);
    struct goblin_buffer value = {};
    assert_int_equal(goblin_load(sim->reader, key, &value, NULL, NULL), GOBLIN_ECORRUPT);
    goblin_buffer_free(&value);
    assert_int_equal(version_of(sim, OBJECTS - 2), versions[OBJECTS - 2]);
    void *finished = sim;
    assert_int_equal(gb_simstore_teardown(&finished), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(resize__loses_nothing_wherever_it_is_cut_off),
        cmocka_unit_test(resumed_copy_that_sheds_keys__keeps_owners_and_parts_together),
        cmocka_unit_test(store_mode__refuses_what_does_not_fit),
        cmocka_unit_test(store_mode__keeps_a_damaged_key_without_room_for_a_second_copy),
        GB_ON_A_SIMULATED_DISK(cache__keeps_its_newest_objects),
        GB_ON_A_SIMULATED_DISK(cache__counts_all_that_a_shrink_costs),
    };
    return cmocka_run_group_tests_name("resize", tests, NULL, NULL);
}
