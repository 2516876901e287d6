/* A store has room for as many readers as the library guide says. */
#include "lib/fixture.h"

#define READER_BYTES (7 * GB_MIB / 4) /* the guide's figure */
#define READERS_MAX  128u

static void readers__fit_half_of_the_memory_at_the_documented_size(void **state)
{
    struct gb_fixture *fixture = *state;
    for (uint64_t memory_bytes = 8 * GB_MIB; memory_bytes <= 256 * GB_MIB; memory_bytes *= 2) {
        struct goblin_reader *readers[READERS_MAX];
        uint64_t count = memory_bytes / 2 / READER_BYTES;
        fixture->options.memory_bytes = memory_bytes;
        assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_OK);
        gb_fixture_await_warm(fixture);
        for (uint64_t i = 0; i < count; i++) {
            assert_int_equal(goblin_reader_create(&readers[i], fixture->store, NULL), GOBLIN_OK);
        }
        for (uint64_t i = 0; i < count; i++) {
            goblin_reader_destroy(readers[i]);
        }
        gb_fixture_close(fixture);
    }
}

static void hundred_readers__and_a_fetch_fit_the_default_memory(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_reader *readers[100];
    struct goblin_buffer value = {};
    struct gb_key key;
    fixture->options.memory_bytes = 0;
    assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 1, 4 * GB_MIB, 1), GOBLIN_OK);
    for (unsigned i = 0; i < 100; i++) {
        assert_int_equal(goblin_reader_create(&readers[i], fixture->store, NULL), GOBLIN_OK);
        assert_int_equal(goblin_load(readers[i], gb_key_at(&key, 1), &value, NULL, NULL),
                         GOBLIN_OK);
    }
    assert_int_equal(goblin_fetch(fixture->store, gb_key_at(&key, 1), &value, NULL, NULL),
                     GOBLIN_OK);
    assert_int_equal(value.len, 4 * GB_MIB);
    goblin_buffer_free(&value);
    for (unsigned i = 0; i < 100; i++) {
        goblin_reader_destroy(readers[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(hundred_readers__and_a_fetch_fit_the_default_memory),
        cmocka_unit_test_setup_teardown(readers__fit_half_of_the_memory_at_the_documented_size,
                                        gb_fixture_setup_sync, gb_fixture_teardown),
    };
    return gb_fixture_run("reader_count", tests);
}
