/* Pins: a value stays readable whatever becomes of its key, within the bound on space. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/backup.h>

#include "engine/core/store.h"
#include "engine/disk/segment_hold.h"
#include "lib/fixture.h"
#include "lib/pattern.h"

#define FILLER 200000u

struct reading {
    struct gb_fixture *fixture;
    struct gb_key key;
    struct goblin_request request;
    struct goblin_pin *pin;
    int result;
    uint64_t at;
    uint64_t seed;
};

static int take_pin(void *arg, const struct goblin_chunk *chunk)
{
    struct reading *reading = arg;
    (void)chunk;
    reading->result = goblin_pin(reading->fixture->reader, &reading->request, &reading->pin);
    return GOBLIN_CHUNK_STOP;
}

static struct goblin_pin *pin(struct gb_fixture *fixture, uint64_t number, unsigned flags)
{
    struct reading reading = {.fixture = fixture};
    reading.request = (struct goblin_request){.key = gb_key_at(&reading.key, number),
                                              .flags = flags | GOBLIN_GET_QUIET,
                                              .on_chunk = take_pin,
                                              .arg = &reading};
    assert_int_equal(goblin_get(fixture->reader, &reading.request), GOBLIN_ECANCELED);
    assert_int_equal(reading.result, reading.pin != NULL ? GOBLIN_OK : -EINVAL);
    return reading.pin;
}

static int compare(void *arg, const struct goblin_chunk *chunk)
{
    struct reading *reading = arg;
    assert_int_equal(chunk->offset, reading->at);
    assert_true(gb_pattern_holds(chunk->data, chunk->len, reading->seed, chunk->offset));
    reading->at += chunk->len;
    return GOBLIN_CHUNK_DONE;
}

static void note_result(void *arg, int result, const struct goblin_info *info)
{
    struct reading *reading = arg;
    reading->result = result;
    assert_true(result != GOBLIN_OK || reading->at == info->size);
}

/* Reads from `offset` to the end, and asserts that whatever comes is the pattern of `seed`. */
static int read_pinned(struct gb_fixture *fixture, const struct goblin_pin *pinned, uint64_t number,
                       uint64_t offset, uint64_t seed)
{
    struct reading reading = {.at = offset, .seed = seed, .result = -EINPROGRESS};
    reading.request = (struct goblin_request){.key = gb_key_at(&reading.key, number),
                                              .offset = offset,
                                              .on_chunk = compare,
                                              .on_done = note_result,
                                              .arg = &reading};
    int rc = goblin_submit_pinned(fixture->reader, &reading.request, pinned);
    while (rc == GOBLIN_OK && reading.result == -EINPROGRESS) {
        assert_true(goblin_poll(fixture->reader, 100) >= 0);
    }
    return rc < 0 ? rc : reading.result;
}

static void open_small(struct gb_fixture *fixture, enum goblin_mode mode)
{
    fixture->options.mode = mode;
    fixture->options.size_bytes = 32 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    fixture->options.lanes = 1;
    gb_fixture_open(fixture);
}

/* Writes twice the store's size under a few keys. */
static void churn(struct gb_fixture *fixture)
{
    for (unsigned i = 0; i < 64 * GB_MIB / FILLER; i++) {
        assert_int_equal(gb_fixture_put(fixture, 1000 + i % 40, FILLER, 9), GOBLIN_OK);
    }
}

static void value__outlives_overwrite_delete_expiry_and_collection(void **state)
{
    struct gb_fixture *fixture = *state;
    static const size_t sizes[] = {0, 100, 5000, 100000, 3 * GB_MIB + 17};
    struct goblin_pin *pins[5];
    struct gb_key key;
    open_small(fixture, GOBLIN_MODE_CACHE);
    for (unsigned i = 0; i < 5; i++) {
        assert_int_equal(gb_fixture_put(fixture, i, sizes[i], 1), GOBLIN_OK);
        pins[i] = pin(fixture, i, GOBLIN_GET_PIN);
        assert_int_equal(read_pinned(fixture, pins[i], i, 0, 1), GOBLIN_OK);
    }
    assert_null(pin(fixture, 1, 0));
    assert_int_equal(read_pinned(fixture, pins[0], 1, 0, 1), -EINVAL);
    assert_int_equal(goblin_delete(fixture->store, gb_key_at(&key, 1), NULL), GOBLIN_OK);
    assert_int_equal(goblin_touch(fixture->store, gb_key_at(&key, 2), 1, GOBLIN_DURABILITY_NONE),
                     GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 3, sizes[3], 2), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 4, sizes[4], 2), GOBLIN_OK);
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < 5; i++) {
            assert_int_equal(read_pinned(fixture, pins[i], i, 0, 1), GOBLIN_OK);
            assert_int_equal(read_pinned(fixture, pins[i], i, sizes[i] / 3 * 2, 1), GOBLIN_OK);
        }
        churn(fixture);
    }
    assert_true(atomic_load(&fixture->store->segments.held_count) > 0);
    for (unsigned i = 0; i < 5; i++) {
        goblin_unpin(fixture->reader, pins[i]);
    }
    churn(fixture);
    assert_int_equal(atomic_load(&fixture->store->segments.held_count), 0);
}

static void pins__lose_their_oldest_space_beyond_a_quarter_of_the_store(void **state)
{
    struct gb_fixture *fixture = *state;
    open_small(fixture, GOBLIN_MODE_CACHE);
    assert_int_equal(gb_fixture_put(fixture, 0, 14 * GB_MIB, 1), GOBLIN_OK);
    struct goblin_pin *pinned = pin(fixture, 0, 0);
    assert_int_equal(gb_fixture_put(fixture, 0, 10, 2), GOBLIN_OK);
    churn(fixture);
    assert_true(atomic_load(&fixture->store->segments.held_count) <= 8);
    assert_int_equal(read_pinned(fixture, pinned, 0, 0, 1), GOBLIN_MISS);
    assert_int_equal(read_pinned(fixture, pinned, 0, 9 * GB_MIB, 1), GOBLIN_OK);
    assert_int_equal(gb_fixture_stats(fixture).checksum_errors, 0);
    goblin_unpin(fixture->reader, pinned);
}

/* A second pin of a value names segments that the first has lost, and that hold other values. */
static void pin_of_lost_space__leaves_other_pins_alone(void **state)
{
    struct gb_fixture *fixture = *state;
    open_small(fixture, GOBLIN_MODE_CACHE);
    assert_int_equal(gb_fixture_put(fixture, 0, 14 * GB_MIB, 1), GOBLIN_OK);
    struct goblin_pin *first = pin(fixture, 0, 0);
    assert_int_equal(gb_fixture_put(fixture, 0, 10, 2), GOBLIN_OK);
    churn(fixture);
    struct goblin_pin *others[40];
    for (unsigned i = 0; i < 40; i++) {
        others[i] = pin(fixture, 1000 + i, 0);
    }
    struct gb_segments *segments = &fixture->store->segments;
    bool was_in_use[32] = {false};
    assert_in_range(segments->count, 1, 32);
    for (uint32_t i = 0; i < segments->count; i++) {
        was_in_use[i] = gb_segment_is_in_use(&segments->table[i]);
    }
    struct reading second = {.fixture = fixture};
    second.request = (struct goblin_request){.key = gb_key_at(&second.key, 0),
                                             .offset = UINT64_MAX,
                                             .flags = GOBLIN_GET_PIN,
                                             .on_chunk = take_pin,
                                             .arg = &second};
    assert_int_equal(goblin_submit_pinned(fixture->reader, &second.request, first), GOBLIN_OK);
    assert_non_null(second.pin);
    for (uint32_t i = 0; i < segments->count; i++) {
        assert_true(!was_in_use[i] || gb_segment_is_in_use(&segments->table[i]));
    }
    goblin_unpin(fixture->reader, first);
    goblin_unpin(fixture->reader, second.pin);
    for (unsigned i = 0; i < 40; i++) {
        goblin_unpin(fixture->reader, others[i]);
    }
}

/* A segment keeps only the low 40 bits of the generation with its count of pins. */
static void pin__holds_a_segment_whose_generation_has_wrapped_around(void **state)
{
    struct gb_fixture *fixture = *state;
    open_small(fixture, GOBLIN_MODE_CACHE);
    assert_int_equal(goblin_skip_versions(fixture->store, UINT64_C(1) << 39), GOBLIN_OK);
    for (unsigned i = 0; i < 64 * GB_MIB / FILLER; i++) {
        assert_int_equal(gb_fixture_put(fixture, 1000 + i % 40, FILLER, 9), GOBLIN_OK);
        goblin_unpin(fixture->reader, pin(fixture, 1000 + i % 40, 0));
    }
    assert_int_equal(goblin_skip_versions(fixture->store, UINT64_C(1) << 40), GOBLIN_OK);
    churn(fixture);
    assert_int_equal(gb_fixture_put(fixture, 0, 3 * GB_MIB, 1), GOBLIN_OK);
    struct goblin_pin *pinned = pin(fixture, 0, 0);
    assert_int_equal(gb_fixture_put(fixture, 0, 10, 2), GOBLIN_OK);
    churn(fixture);
    assert_int_equal(read_pinned(fixture, pinned, 0, 0, 1), GOBLIN_OK);
    goblin_unpin(fixture->reader, pinned);
}

static unsigned fill_up(struct gb_fixture *fixture)
{
    unsigned count = 0;
    while (gb_fixture_put(fixture, 1000 + count, FILLER, 9) == GOBLIN_OK) {
        count++;
    }
    return count;
}

static void pins__never_make_a_store_refuse_a_write(void **state)
{
    struct gb_fixture *fixture = *state;
    open_small(fixture, GOBLIN_MODE_STORE);
    assert_int_equal(gb_fixture_put(fixture, 0, 6 * GB_MIB, 1), GOBLIN_OK);
    struct goblin_pin *pinned = pin(fixture, 0, 0);
    assert_int_equal(gb_fixture_put(fixture, 0, 10, 2), GOBLIN_OK);
    assert_true((uint64_t)fill_up(fixture) * FILLER > 25 * GB_MIB);
    assert_int_equal(atomic_load(&fixture->store->segments.held_count), 0);
    assert_int_equal(read_pinned(fixture, pinned, 0, 0, 1), GOBLIN_MISS);
    goblin_unpin(fixture->reader, pinned);
}

static void value_in_ram_only__is_copied(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.admit = GOBLIN_ADMIT_SECOND;
    open_small(fixture, GOBLIN_MODE_CACHE);
    assert_int_equal(gb_fixture_put(fixture, 0, 10000, 1), GOBLIN_OK);
    assert_int_equal(gb_fixture_stats(fixture).ram_only_objects, 1);
    uint64_t before = gb_fixture_stats(fixture).memory_read_bytes;
    struct goblin_pin *pinned = pin(fixture, 0, 0);
    assert_int_equal(gb_fixture_stats(fixture).memory_read_bytes, before + 10000);
    assert_int_equal(goblin_clear(fixture->store), GOBLIN_OK);
    assert_int_equal(read_pinned(fixture, pinned, 0, 5, 1), GOBLIN_OK);
    goblin_unpin(fixture->reader, pinned);
    assert_int_equal(gb_fixture_stats(fixture).memory_read_bytes, before);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(value__outlives_overwrite_delete_expiry_and_collection),
        GB_ON_BOTH_PATHS(pins__lose_their_oldest_space_beyond_a_quarter_of_the_store),
        GB_ON_BOTH_PATHS(pin_of_lost_space__leaves_other_pins_alone),
        GB_ON_BOTH_PATHS(pin__holds_a_segment_whose_generation_has_wrapped_around),
        GB_ON_BOTH_PATHS(pins__never_make_a_store_refuse_a_write),
        GB_ON_BOTH_PATHS(value_in_ram_only__is_copied),
    };
    return gb_fixture_run("pins", tests);
}
