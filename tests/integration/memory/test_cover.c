/* Heads that are sized for a link: the estimate, and what a store keeps with it. */
#include <string.h>

#include "engine/core/store.h"
#include "engine/maintenance.h"
#include "lib/fixture.h"
#include "sim/disk/simdisk.h"
#include "sim/store/simshell.h"

enum { OBJECTS = 48, VALUE_BYTES = 900 << 10, PASSES = 4, REPEATS = 3 };

static const uint64_t gbit = 1000000000;

static void cover__follows_the_latency_and_ignores_rare_stalls(void **state)
{
    (void)state;
    struct gb_cover cover;
    gb_cover_init(&cover, gbit);
    for (unsigned i = 0; i < 5000; i++) {
        gb_cover_observe(&cover, i % 50 == 0 ? 1000000000 : 500000);
    }
    assert_int_equal(gb_cover_bytes(&cover, GB_MIB), 64 * GB_KIB);
    assert_int_equal(gb_cover_bytes(&cover, 70000), 70000);
    assert_int_equal((uint64_t)gb_cover_saved_ns(&cover, GB_MIB, 8192, 9192), 8000);
    assert_int_equal((uint64_t)gb_cover_saved_ns(&cover, GB_MIB, 64 * GB_KIB, GB_MIB), 0);
    for (unsigned i = 0; i < 5000; i++) {
        gb_cover_observe(&cover, 80000);
    }
    assert_int_equal(gb_cover_bytes(&cover, GB_MIB), 12 * GB_KIB);
    for (unsigned i = 0; i < 5000; i++) {
        gb_cover_observe(&cover, UINT64_MAX);
    }
    assert_int_equal(gb_cover_bytes(&cover, GB_MIB), GB_COVER_MAX_BYTES);
}

static struct goblin_slice value_of(uint64_t number)
{
    static unsigned char bytes[VALUE_BYTES + OBJECTS];
    for (size_t i = bytes[1] == 0 ? 0 : sizeof(bytes); i < sizeof(bytes); i++) {
        bytes[i] = (unsigned char)(i % 251);
    }
    return (struct goblin_slice){bytes + number, VALUE_BYTES};
}

/* Reads all objects, of which the first get spans, and then only the others. The latency is
 * set before each read, so the clock does not matter. Counts the reads that met a cover. */
static unsigned read_objects(struct goblin *store, uint32_t latency_ns)
{
    struct goblin_reader *reader = NULL;
    struct goblin_buffer buffer = {};
    unsigned covered = 0;
    assert_int_equal(goblin_reader_create(&reader, store, NULL), GOBLIN_OK);
    for (unsigned pass = 0; pass < PASSES; pass++) {
        for (unsigned n = pass == 0 ? 0 : OBJECTS; n < OBJECTS * REPEATS; n++) {
            uint64_t i = n / REPEATS;
            struct gb_key key;
            struct goblin_info info;
            struct goblin_stats stats;
            atomic_store(&store->residency.cover.latency_ns, latency_ns);
            assert_int_equal(goblin_load(reader, gb_key_at(&key, i), &buffer, &info, NULL),
                             GOBLIN_OK);
            assert_int_equal(buffer.len, VALUE_BYTES);
            assert_int_equal(memcmp(buffer.data, value_of(i).data, VALUE_BYTES), 0);
            if (info.resident == 24 * GB_KIB) {
                covered++;
            }
            gb_maintenance_tick(store);
            goblin_stats(store, &stats);
            assert_true(stats.memory_used_bytes <= stats.memory_budget_bytes);
        }
    }
    goblin_buffer_free(&buffer);
    goblin_reader_destroy(reader);
    return covered;
}

static struct goblin_options options_of(uint64_t link_rate_bps)
{
    static const char *const dirs[] = {"/one"};
    return (struct goblin_options){
        .dirs = dirs,
        .dir_count = 1,
        .create = true,
        .size_bytes = 128 * GB_MIB,
        .lanes = 1,
        .memory_bytes = 16 * GB_MIB,
        .checkpoint_s = UINT32_MAX,
        .link_rate_bps = link_rate_bps,
    };
}

static unsigned covered_reads(uint64_t link_rate_bps, uint32_t latency_ns)
{
    struct gb_io *disk = simdisk_create(1);
    const struct goblin_options options = options_of(link_rate_bps);
    struct goblin_error error = {""};
    struct goblin *store = NULL;
    assert_int_equal(gb_store_open(&store, &options, simshell_create(disk), &error), GOBLIN_OK);
    for (uint64_t i = 0; i < OBJECTS; i++) {
        struct gb_key key;
        assert_int_equal(goblin_put(store, gb_key_at(&key, i), value_of(i), NULL, NULL), GOBLIN_OK);
        gb_maintenance_tick(store);
    }
    unsigned covered = read_objects(store, latency_ns);
    assert_int_equal(goblin_close(store), GOBLIN_OK);
    disk->ops->destroy(disk);
    return covered;
}

static void cover__is_kept_only_with_a_link_rate(void **state)
{
    (void)state;
    assert_int_equal(covered_reads(0, 180000), 0);
    assert_in_range(covered_reads(gbit, 180000), OBJECTS, UINT32_MAX);
}

static void cover__may_be_longer_than_a_block(void **state)
{
    (void)state;
    assert_int_equal(covered_reads(gbit, 2000000), 0);
}

static void cover__needs_a_plausible_rate(void **state)
{
    (void)state;
    struct goblin_error error;
    const struct goblin_options slow = options_of(1000);
    const struct goblin_options fast = options_of(UINT64_MAX);
    assert_int_equal(goblin_options_check(&slow, &error), GOBLIN_EOPTION);
    assert_int_equal(goblin_options_check(&fast, &error), GOBLIN_EOPTION);
    assert_non_null(strstr(error.text, "link_rate_bps"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cover__follows_the_latency_and_ignores_rare_stalls),
        cmocka_unit_test(cover__is_kept_only_with_a_link_rate),
        cmocka_unit_test(cover__may_be_longer_than_a_block),
        cmocka_unit_test(cover__needs_a_plausible_rate),
    };
    return cmocka_run_group_tests_name("cover", tests, NULL, NULL);
}
