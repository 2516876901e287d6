/* Objects without expiry, flags, marks and metadata have short headers, until they get any. */
#include <errno.h>
#include <stdio.h>

#include "engine/maintenance.h"
#include "lib/simstore.h"

#define OBJECTS 20000u

static struct goblin_slice key_of(char text[static 21], uint32_t number)
{
    (void)snprintf(text, 21, "%020u", number);
    return (struct goblin_slice){text, 20};
}

static int put(struct gb_simstore *sim, uint32_t number, size_t len)
{
    char text[21];
    struct goblin_slice key = key_of(text, number);
    return goblin_put(sim->store, key, (struct goblin_slice){text, len}, NULL, NULL);
}

static int set_flags(struct gb_simstore *sim, uint32_t number, bool nowait)
{
    char text[21];
    const struct goblin_amendment amendment = {
        .what = GOBLIN_AMEND_FLAGS, .flags = number + 1, .nowait = nowait};
    return goblin_amend(sim->store, key_of(text, number), &amendment, NULL);
}

/* The first `flagged` have their flags, the others none, and all their values. */
static void expect_all(struct gb_simstore *sim, uint32_t count, uint32_t flagged, size_t len)
{
    struct goblin_buffer buffer = {};
    for (uint32_t i = 0; i < count; i++) {
        char text[21];
        struct goblin_info info;
        assert_int_equal(goblin_stat(sim->store, key_of(text, i), &info), GOBLIN_OK);
        assert_int_equal(info.flags, i < flagged ? i + 1 : 0);
        if (i % 97 == 0) {
            assert_int_equal(goblin_load(sim->reader, key_of(text, i), &buffer, NULL, NULL),
                             GOBLIN_OK);
            assert_int_equal(buffer.len, len);
            assert_memory_equal(buffer.data, text, len);
        }
    }
    goblin_buffer_free(&buffer);
}

static void open_store(struct gb_simstore *sim, uint64_t memory_bytes)
{
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.size_bytes = 96 * GB_MIB;
    sim->options.memory_bytes = memory_bytes;
    gb_simstore_open(sim);
}

static void a_plain_object__takes_64_bytes_with_its_key_and_index_entry(void **state)
{
    struct gb_simstore *sim = *state;
    open_store(sim, 16 * GB_MIB);
    for (uint32_t i = 0; i < OBJECTS; i++) {
        assert_int_equal(put(sim, i, 16), GOBLIN_OK);
    }
    struct goblin_stats stats = gb_simstore_stats(sim);
    assert_int_equal(stats.arena_live_bytes - stats.resident_bytes, 48 * OBJECTS);
    assert_in_range(stats.memory_index_bytes, 0, 16 * OBJECTS);
}

static void flags__widen_a_header_also_in_recovery(void **state)
{
    struct gb_simstore *sim = *state;
    open_store(sim, 16 * GB_MIB);
    for (uint32_t i = 0; i < OBJECTS; i++) {
        assert_int_equal(put(sim, i, 20), GOBLIN_OK);
    }
    for (uint32_t i = 0; i < OBJECTS / 2; i++) {
        int rc = set_flags(sim, i, true);
        assert_int_equal(rc == -EAGAIN ? set_flags(sim, i, false) : rc, GOBLIN_OK);
    }
    expect_all(sim, OBJECTS, OBJECTS / 2, 20);
    assert_int_equal(gb_simstore_stats(sim).resident_bytes, 20 * OBJECTS);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    expect_all(sim, OBJECTS, OBJECTS / 2, 20);
    assert_int_equal(gb_simstore_stats(sim).objects, OBJECTS);
}

static void widening__is_refused_when_memory_is_full_and_loses_nothing(void **state)
{
    struct gb_simstore *sim = *state;
    open_store(sim, 8 * GB_MIB);
    uint32_t count = 0;
    int rc = 0;
    while ((rc = put(sim, count, 1)) == GOBLIN_OK) {
        count++;
    }
    assert_int_equal(rc, -ENOMEM);
    uint32_t flagged = 0;
    while (flagged < count) {
        rc = set_flags(sim, flagged, false);
        if (rc != GOBLIN_OK) {
            break;
        }
        flagged++;
    }
    assert_int_equal(rc, -ENOMEM);
    assert_int_equal(set_flags(sim, flagged, true), -EAGAIN);
    expect_all(sim, count, flagged, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(a_plain_object__takes_64_bytes_with_its_key_and_index_entry),
        GB_ON_A_SIMULATED_DISK(flags__widen_a_header_also_in_recovery),
        GB_ON_A_SIMULATED_DISK(widening__is_refused_when_memory_is_full_and_loses_nothing),
    };
    return cmocka_run_group_tests_name("short_headers", tests, NULL, NULL);
}
