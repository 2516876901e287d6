/*
 * Tests the two calls that access a value without a goblin_reader. goblin_peek copies bytes of a
 * given version of the value, but only if they are resident, that is, in RAM. goblin_pin_version
 * returns a pin: a handle that keeps that version readable after its key has been overwritten.
 */
#include <errno.h>

#include <goblin/peek.h>

#include "lib/pattern.h"
#include "lib/simstore.h"

#define SIZE 300000u

/* Opens the store, and puts a value of which only the first bytes stay in RAM. */
static struct goblin_info put_value(struct gb_simstore *sim, struct goblin_slice key)
{
    struct goblin_info info;
    gb_simstore_open(sim);
    gb_simstore_put(sim, 1, SIZE);
    assert_int_equal(goblin_stat(sim->store, key, &info), GOBLIN_OK);
    assert_in_range(info.resident, 100, SIZE - 1);
    return info;
}

static void peek__copies_only_resident_bytes_of_its_version(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_key buffer;
    const struct goblin_slice key = gb_key_at(&buffer, 1);
    const struct goblin_info info = put_value(sim, key);
    const uint64_t last = info.resident - 100;
    unsigned char bytes[100];
    const struct iovec to = {bytes, sizeof(bytes)};
    assert_int_equal(goblin_peek(sim->store, key, info.version, last, to, 0), GOBLIN_OK);
    assert_true(gb_pattern_holds(bytes, 100, 1, last));
    assert_int_equal(goblin_peek(sim->store, key, info.version, last + 1, to, 0), -EAGAIN);
    assert_int_equal(goblin_peek(sim->store, key, info.version, SIZE, to, 0), GOBLIN_CHANGED);
    assert_int_equal(goblin_peek(sim->store, key, info.version + 1, 0, to, 0), GOBLIN_CHANGED);
    assert_int_equal(goblin_peek(sim->store, key, info.version, 0, to, GOBLIN_GET_AUXILIARY),
                     GOBLIN_OK);
    assert_int_equal(goblin_peek(sim->store, GOBLIN_LITERAL("none"), 1, 0, to, 0), GOBLIN_MISS);
    const struct goblin_stats stats = gb_simstore_stats(sim);
    assert_true(stats.gets == 2 && stats.hits == 1 && stats.misses == 1 && stats.get_bytes == 100);
}

static int check_chunk(void *left, const struct goblin_chunk *chunk)
{
    assert_true(gb_pattern_holds(chunk->data, chunk->len, 1, chunk->offset));
    *(size_t *)left -= chunk->len;
    return GOBLIN_CHUNK_DONE;
}

static void check_result(void *left, int result, const struct goblin_info *info)
{
    assert_int_equal(result, GOBLIN_OK);
    assert_true(*(size_t *)left == 0 && info->size == SIZE);
}

static void pin__outlasts_an_overwrite(void **state)
{
    struct gb_simstore *sim = *state;
    struct gb_key buffer;
    const struct goblin_slice key = gb_key_at(&buffer, 1);
    const struct goblin_info info = put_value(sim, key);
    struct goblin_pin *pin = NULL;
    assert_int_equal(goblin_pin_version(sim->store, key, info.version, SIZE, &pin), GOBLIN_OK);
    assert_int_equal(gb_simstore_try_put(sim, 1, SIZE, 2, GOBLIN_DURABILITY_NONE), GOBLIN_OK);
    assert_int_equal(goblin_pin_version(sim->store, key, info.version, SIZE, &pin), GOBLIN_CHANGED);
    struct goblin_pin *shared = goblin_pin_share(pin);
    assert_ptr_equal(shared, pin);
    goblin_unpin(sim->reader, shared);
    size_t left = SIZE;
    struct goblin_request request = {
        .key = key, .on_chunk = check_chunk, .on_done = check_result, .arg = &left};
    assert_int_equal(goblin_submit_pinned(sim->reader, &request, pin), GOBLIN_OK);
    while (left > 0) {
        assert_true(goblin_poll(sim->reader, -1) >= 0);
    }
    goblin_unpin(sim->reader, pin);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(peek__copies_only_resident_bytes_of_its_version),
        GB_ON_A_SIMULATED_DISK(pin__outlasts_an_overwrite),
    };
    return cmocka_run_group_tests_name("peek", tests, NULL, NULL);
}
