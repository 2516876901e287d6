/* The figures of <goblin/hit_ratio.h> and the fill of the memory, for workloads with known
 * results. */
#include <errno.h>
#include <string.h>

#include <goblin/hit_ratio.h>

#include "base/macros.h"
#include "base/rng.h"
#include "lib/fixture.h"
#include "lib/seed.h"

#define VALUE 8000u

static void open_cache(struct gb_fixture *fixture)
{
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.size_bytes = 16 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    fixture->options.memory_bytes = 32 * GB_MIB;
    fixture->options.lanes = 1;
    gb_fixture_open(fixture);
}

static struct goblin_hit_report report_of(const struct gb_fixture *fixture)
{
    struct goblin_hit_report report;
    goblin_hit_report(fixture->store, &report);
    assert_int_equal(report.misses_unknown + report.misses_disk + report.misses_memory +
                         report.misses_admission + report.misses_expired + report.misses_deleted +
                         report.misses_lost,
                     gb_fixture_stats(fixture).misses);
    return report;
}

static int ignore_chunk(void *arg, const struct goblin_chunk *chunk)
{
    (void)arg;
    (void)chunk;
    return GOBLIN_CHUNK_DONE;
}

static bool get_key(struct gb_fixture *fixture, struct goblin_slice key, unsigned flags)
{
    struct goblin_request request = {.key = key, .flags = flags, .on_chunk = ignore_chunk};
    int rc = goblin_get(fixture->reader, &request);
    assert_true(rc >= 0);
    return rc == GOBLIN_OK;
}

/* Returns the number of misses. */
static unsigned get_range(struct gb_fixture *fixture, uint64_t first, unsigned count)
{
    unsigned misses = 0;
    for (unsigned i = 0; i < count; i++) {
        struct gb_key key;
        if (!get_key(fixture, gb_key_at(&key, first + i), 0)) {
            misses++;
        }
    }
    return misses;
}

static void put_range(struct gb_fixture *fixture, uint64_t first, unsigned count, size_t size,
                      int64_t ttl_ms)
{
    static const unsigned char value[VALUE];
    const struct goblin_put_options options = {.expires_ms =
                                                   ttl_ms > 0 ? fixture->now_ms + ttl_ms : 0};
    for (unsigned i = 0; i < count; i++) {
        struct gb_key key;
        assert_int_equal(goblin_put(fixture->store, gb_key_at(&key, first + i),
                                    (struct goblin_slice){value, size}, &options, NULL),
                         GOBLIN_OK);
    }
}

static void delete_range(struct gb_fixture *fixture, unsigned first, unsigned count)
{
    for (unsigned i = first; i < first + count; i++) {
        struct gb_key key;
        assert_true(goblin_delete(fixture->store, gb_key_at(&key, i), NULL) >= 0);
    }
}

static void misses__are_exact_for_few_keys(void **state)
{
    struct gb_fixture *fixture = *state;
    open_cache(fixture);
    put_range(fixture, 0, 7, VALUE, 1000);
    put_range(fixture, 100, 100, VALUE, 0);
    delete_range(fixture, 100, 11);
    fixture->now_ms += 2000;
    assert_int_equal(get_range(fixture, 0, 200) + get_range(fixture, 0, 200), 222);
    struct gb_key key;
    assert_false(get_key(fixture, gb_key_at(&key, 100), GOBLIN_GET_QUIET));
    const struct goblin_hit_report report = report_of(fixture);
    assert_int_equal(report.misses_expired, 14);
    assert_int_equal(report.misses_deleted, 22);
    assert_int_equal(report.misses_unknown, 186);
    assert_int_equal(report.limit, GOBLIN_LIMIT_NONE);
    assert_false(report.has_curve || report.has_eviction_age);
}

static void busy_keys__have_their_causes_although_they_are_not_in_the_sample(void **state)
{
    struct gb_fixture *fixture = *state;
    open_cache(fixture);
    put_range(fixture, 100, 50000, 1, 0);
    for (unsigned i = 0; i < 100; i++) {
        put_range(fixture, 0, 3, 1, 1000);
        delete_range(fixture, 0, 1);
        fixture->now_ms += 2000;
        assert_int_equal(get_range(fixture, 0, 4), 4);
    }
    const struct goblin_hit_report report = report_of(fixture);
    assert_int_equal(report.misses_deleted, 100);
    assert_int_equal(report.misses_expired, 200);
}

static int stop_at_chunk(void *arg, const struct goblin_chunk *chunk)
{
    (void)arg;
    (void)chunk;
    return GOBLIN_CHUNK_STOP;
}

static void gets__are_hits_or_misses_unless_quiet_or_auxiliary(void **state)
{
    struct gb_fixture *fixture = *state;
    open_cache(fixture);
    put_range(fixture, 0, 1, 10, 0);
    put_range(fixture, 1, 1, VALUE, 0);
    put_range(fixture, 2, 1, 10, 1000);
    fixture->now_ms += 2000;
    struct gb_key key;
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(get_key(fixture, gb_key_at(&key, i), GOBLIN_GET_QUIET), i < 2);
        assert_int_equal(get_key(fixture, gb_key_at(&key, i), GOBLIN_GET_AUXILIARY), i < 2);
    }
    struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_int_equal(
        stats.gets + stats.hits + stats.hits_resident + stats.misses + stats.misses_expired, 0);
    for (unsigned i = 0; i < 2; i++) {
        struct goblin_request request = {.key = gb_key_at(&key, i), .on_chunk = stop_at_chunk};
        struct goblin_info info;
        assert_int_equal(goblin_stat(fixture->store, request.key, &info), GOBLIN_OK);
        assert_int_equal(info.accesses, 1);
        assert_int_equal(goblin_get(fixture->reader, &request), GOBLIN_ECANCELED);
    }
    stats = gb_fixture_stats(fixture);
    assert_int_equal(stats.gets, 2);
    assert_int_equal(stats.hits, 2);
}

static void eviction__is_not_blamed_for_keys_that_no_cache_would_have(void **state)
{
    struct gb_fixture *fixture = *state;
    open_cache(fixture);
    put_range(fixture, 0, 10, VALUE, 1000);
    put_range(fixture, 10, 2500, VALUE, 0);
    assert_int_equal(get_range(fixture, 0, 100), 100);
    struct goblin_hit_report report = report_of(fixture);
    assert_int_equal(report.misses_disk, 100);
    assert_int_equal(report.limit, GOBLIN_LIMIT_DISK);
    assert_int_equal(report.limit_bytes, 16 * GB_MIB);
    assert_false(report.has_curve);
    fixture->now_ms += 2000;
    delete_range(fixture, 10, 20);
    assert_int_equal(get_range(fixture, 0, 100), 100);
    assert_int_equal(goblin_clear(fixture->store), GOBLIN_OK);
    assert_int_equal(get_range(fixture, 50, 2000), 2000);
    report = report_of(fixture);
    assert_int_equal(report.misses_disk, 170);
    assert_int_equal(report.misses_expired, 10);
    assert_int_equal(report.misses_deleted, 2020);
    assert_int_equal(report.limit, GOBLIN_LIMIT_NONE);
}

static void eviction_age__is_the_time_that_the_cache_takes_to_turn_over(void **state)
{
    struct gb_fixture *fixture = *state;
    open_cache(fixture);
    for (unsigned i = 0; i < 4000; i++) {
        fixture->now_ms += 1000;
        put_range(fixture, i, 1, VALUE, 0);
    }
    const struct goblin_hit_report report = report_of(fixture);
    uint64_t objects = gb_fixture_stats(fixture).objects;
    assert_true(report.has_eviction_age);
    assert_in_range(report.eviction_age_ms / 1000, objects * 8 / 10, objects * 12 / 10);
    assert_false(report.has_curve); /* there were no gets */
}

/* With uniform gets, any policy hits in proportion to the keys that it holds. */
static void curve__is_proportional_for_uniform_gets(void **state)
{
    enum { KEYS = 8000 };
    struct gb_fixture *fixture = *state;
    open_cache(fixture);
    put_range(fixture, 0, KEYS, VALUE, 0);
    (void)report_of(fixture);
    struct gb_rng rng;
    gb_rng_init(&rng, gb_seed_get());
    for (unsigned i = 0; i < KEYS; i++) {
        uint64_t number = gb_rng_below(&rng, KEYS);
        put_range(fixture, number, get_range(fixture, number, 1), VALUE, 0);
    }
    const struct goblin_hit_report report = report_of(fixture);
    const struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_true(report.has_curve);
    assert_float_equal(report.hit_ratio[1], ((double)stats.hits / KEYS), 0.001);
    for (unsigned i = 0; i < GOBLIN_CURVE_POINTS; i++) {
        double expected = report.hit_ratio[1] * (1u << i) / 2;
        assert_float_equal(report.hit_ratio[i], expected, (expected * 0.15));
    }
    /* The keys that left before a restart are unknown, so one turnover shows too little. */
    gb_fixture_reopen(fixture);
    for (unsigned i = 0; i < KEYS / 2; i++) {
        put_range(fixture, i, get_range(fixture, i, 1), VALUE, 0);
    }
    assert_false(report_of(fixture).has_curve);
}

static void open_small_memory(struct gb_fixture *fixture, enum goblin_mode mode)
{
    fixture->options.mode = mode;
    fixture->options.memory_bytes = 8 * GB_MIB;
    fixture->options.write_block_bytes = 64 * GB_KIB;
    gb_fixture_open(fixture);
}

/* A long key without a prefix in common with others. */
static struct goblin_slice long_key(uint64_t words[static 16], unsigned number)
{
    struct gb_rng rng;
    gb_rng_init(&rng, number);
    for (unsigned i = 0; i < 16; i++) {
        words[i] = gb_rng_next(&rng);
    }
    return (struct goblin_slice){words, 16 * sizeof(words[0])};
}

static int put_long_key(struct gb_fixture *fixture, unsigned number)
{
    uint64_t words[16];
    return goblin_put(fixture->store, long_key(words, number), GOBLIN_LITERAL(""), NULL, NULL);
}

static void cache_full_of_keys__blames_the_memory(void **state)
{
    enum { KEYS = 70000 };
    struct gb_fixture *fixture = *state;
    open_small_memory(fixture, GOBLIN_MODE_CACHE);
    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(put_long_key(fixture, i), GOBLIN_OK);
    }
    unsigned evicted = 0;
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        uint64_t words[16];
        const bool found = get_key(fixture, long_key(words, i), 0);
        if (!found && i < KEYS) {
            evicted++;
        }
    }
    const struct goblin_hit_report report = report_of(fixture);
    assert_int_equal(report.limit, GOBLIN_LIMIT_MEMORY);
    assert_int_equal(report.limit_bytes, 8 * GB_MIB);
    assert_in_range(report.misses_memory, evicted * 8 / 10, evicted * 12 / 10);
    assert_int_equal(report.misses_disk, 0);
    assert_in_range(gb_fixture_stats(fixture).memory_fill_permille, 850, 1000);
}

static void curve_for_memory__ends_where_the_disk_is_full(void **state)
{
    enum { KEYS = 120000 };
    struct gb_fixture *fixture = *state;
    fixture->options.size_bytes = 20 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    fixture->options.lanes = 1;
    open_small_memory(fixture, GOBLIN_MODE_CACHE);
    struct gb_rng rng;
    gb_rng_init(&rng, gb_seed_get());
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        uint64_t words[16];
        unsigned number = i < KEYS ? i : (unsigned)gb_rng_below(&rng, KEYS);
        if (i < KEYS || !get_key(fixture, long_key(words, number), 0)) {
            assert_int_equal(put_long_key(fixture, number), GOBLIN_OK);
        }
    }
    const struct goblin_hit_report report = report_of(fixture);
    assert_int_equal(report.limit, GOBLIN_LIMIT_MEMORY);
    fixture->options.memory_bytes *= 4;
    gb_fixture_reopen(fixture);
    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(put_long_key(fixture, KEYS + i), GOBLIN_OK);
    }
    assert_float_equal(report.hit_ratio[3], ((double)gb_fixture_stats(fixture).objects / KEYS),
                       0.1);
}

static void memory_fill__is_the_share_of_the_keys_that_fit(void **state)
{
    struct gb_fixture *fixture = *state;
    open_small_memory(fixture, GOBLIN_MODE_STORE);
    assert_in_range(gb_fixture_stats(fixture).memory_fill_permille, 0, 10);
    unsigned keys = 0;
    uint64_t early_fill = 0;
    while (put_long_key(fixture, keys) == GOBLIN_OK) {
        early_fill = ++keys == 10000 ? gb_fixture_stats(fixture).memory_fill_permille : early_fill;
    }
    assert_in_range(gb_fixture_stats(fixture).memory_fill_permille, 980, 1000);
    assert_in_range(early_fill * keys / 10000, 850, 1150);
}

static void spent_write_budget__is_named(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.write_budget_day_bytes = 100 * GB_MIB;
    open_cache(fixture);
    unsigned refused = 0;
    for (unsigned i = 0; i < 20; i++) {
        if (gb_fixture_put(fixture, i, 400000, 1) == -EDQUOT) {
            refused++;
        }
    }
    assert_in_range(refused, 10, 19);
    delete_range(fixture, 20 - refused, refused);
    assert_int_equal(get_range(fixture, 0, 20), refused);
    const struct goblin_hit_report report = report_of(fixture);
    assert_int_equal(report.misses_admission, refused);
    assert_int_equal(report.limit, GOBLIN_LIMIT_ADMISSION);
    assert_false(report.has_curve || report.has_eviction_age);
}

static void expect_hot(const struct goblin_hot_key *hot, struct goblin_slice key, double share)
{
    assert_int_equal(hot->key_len, key.len);
    assert_memory_equal(hot->key, key.data, gb_min(key.len, GOBLIN_HOT_KEY_BYTES));
    assert_float_equal(hot->share, share, 0.04);
}

/* The gets repeat with a period of 16, which a fixed interval of samples would not see through. */
static void hot_keys__are_ranked_and_forgotten(void **state)
{
    struct gb_fixture *fixture = *state;
    open_cache(fixture);
    struct goblin_hot_key hot[3];
    assert_int_equal(goblin_hot_keys(fixture->store, hot, GB_ARRAY_LEN(hot)), 0);
    put_range(fixture, 0, 1, 10, 0);
    put_range(fixture, 1, 1, VALUE, 0);
    char absent[GOBLIN_KEY_MAX];
    memset(absent, 'a', sizeof(absent));
    const struct goblin_slice absent_key = {absent, sizeof(absent)};
    for (unsigned i = 0; i < 160000; i++) {
        if (i % 16 == 0) {
            assert_false(get_key(fixture, absent_key, 0));
        } else if (i % 2 == 1) {
            (void)get_range(fixture, 0, 1);
        } else {
            (void)get_range(fixture, i % 4 == 2 ? 1 : i, 1);
        }
    }
    struct gb_key key;
    assert_int_equal(goblin_hot_keys(fixture->store, hot, GB_ARRAY_LEN(hot)), 3);
    expect_hot(&hot[0], gb_key_at(&key, 0), 0.5);
    expect_hot(&hot[1], gb_key_at(&key, 1), 0.25);
    expect_hot(&hot[2], absent_key, 0.0625);
    fixture->now_ms += 61000;
    assert_int_equal(goblin_hot_keys(fixture->store, hot, GB_ARRAY_LEN(hot)), 0);
    for (unsigned i = 0; i < 1000; i++) {
        (void)get_range(fixture, 7, 1);
    }
    assert_int_equal(goblin_hot_keys(fixture->store, hot, GB_ARRAY_LEN(hot)), 1);
    expect_hot(&hot[0], gb_key_at(&key, 7), 1);
}

#define WITH_HASHED_INDEX(test)                                                                    \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)
#define WITH_BOTH_INDEXES(test) WITH_HASHED_INDEX(test), GB_WITH_PACKED_INDEX(test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_BOTH_INDEXES(misses__are_exact_for_few_keys),
        WITH_HASHED_INDEX(busy_keys__have_their_causes_although_they_are_not_in_the_sample),
        WITH_HASHED_INDEX(gets__are_hits_or_misses_unless_quiet_or_auxiliary),
        WITH_BOTH_INDEXES(eviction__is_not_blamed_for_keys_that_no_cache_would_have),
        WITH_HASHED_INDEX(eviction_age__is_the_time_that_the_cache_takes_to_turn_over),
        WITH_HASHED_INDEX(curve__is_proportional_for_uniform_gets),
        WITH_HASHED_INDEX(curve_for_memory__ends_where_the_disk_is_full),
        WITH_BOTH_INDEXES(cache_full_of_keys__blames_the_memory),
        WITH_BOTH_INDEXES(memory_fill__is_the_share_of_the_keys_that_fit),
        WITH_HASHED_INDEX(spent_write_budget__is_named),
        WITH_HASHED_INDEX(hot_keys__are_ranked_and_forgotten),
    };
    return gb_fixture_run("hit report", tests);
}
