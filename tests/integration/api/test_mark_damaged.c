/* A replica stores an object as damaged. */
#include <errno.h>
#include <stdlib.h>

#include <goblin/writer.h>

#include "lib/simstore.h"

static void put_damaged(struct gb_simstore *sim, uint64_t number, size_t size)
{
    const struct goblin_put_options options = {
        .meta = GOBLIN_LITERAL("meta"), .version = 77, .durability = GOBLIN_DURABILITY_NONE};
    struct goblin_writer *writer = NULL;
    struct gb_key key;
    void *zeros = calloc(1, size + 1);
    assert_non_null(zeros);
    assert_int_equal(
        goblin_writer_begin(&writer, sim->store, gb_key_at(&key, number), size, &options),
        GOBLIN_OK);
    assert_int_equal(goblin_writer_mark_damaged(writer), GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, zeros, size), GOBLIN_OK);
    assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
    free(zeros);
}

static int refuse_chunk(void *arg, const struct goblin_chunk *chunk)
{
    (void)arg;
    assert_int_equal(chunk->len + chunk->meta.len, 0);
    return GOBLIN_CHUNK_DONE;
}

static void expect_damaged(struct gb_simstore *sim, uint64_t number, size_t size)
{
    struct gb_key key;
    struct goblin_info info;
    struct goblin_request request = {
        .key = gb_key_at(&key, number), .flags = GOBLIN_GET_META, .on_chunk = refuse_chunk};
    assert_int_equal(goblin_get(sim->reader, &request), GOBLIN_ECORRUPT);
    request.offset = size / 2;
    request.flags = size > 0 ? 0 : GOBLIN_GET_META;
    assert_int_equal(goblin_get(sim->reader, &request), GOBLIN_ECORRUPT);
    assert_int_equal(goblin_stat(sim->store, request.key, &info), GOBLIN_OK);
    assert_true(info.size == size && info.meta_len == 4 && info.version == 77);
}

static void mark_damaged__fails_every_read_until_the_next_put(void **state)
{
    static const size_t sizes[] = {0, 100, 40000, 1500000};
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    for (unsigned i = 0; i < 4; i++) {
        put_damaged(sim, i, sizes[i]);
        expect_damaged(sim, i, sizes[i]);
    }
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
    gb_simstore_crash(sim);
    for (unsigned i = 0; i < 4; i++) {
        expect_damaged(sim, i, sizes[i]);
        gb_simstore_put(sim, i, 100);
        gb_simstore_expect(sim, i, 100, i);
    }
}

static void expect_refusal(struct gb_simstore *sim, uint64_t size, size_t written)
{
    struct goblin_writer *writer = NULL;
    assert_int_equal(goblin_writer_begin(&writer, sim->store, GOBLIN_LITERAL("key"), size, NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, "x", written), GOBLIN_OK);
    assert_int_equal(goblin_writer_mark_damaged(writer), -EINVAL);
    goblin_writer_abort(writer);
}

static void mark_damaged__needs_a_size_and_no_bytes_yet(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    expect_refusal(sim, GOBLIN_SIZE_UNKNOWN, 0);
    expect_refusal(sim, 2, 1);
}

static void mark_damaged__is_refused_in_a_cache(void **state)
{
    gb_simstore_open(*state);
    expect_refusal(*state, 2, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(mark_damaged__fails_every_read_until_the_next_put),
        GB_ON_A_SIMULATED_DISK(mark_damaged__needs_a_size_and_no_bytes_yet),
        GB_ON_A_SIMULATED_DISK(mark_damaged__is_refused_in_a_cache),
    };
    return cmocka_run_group_tests_name("mark damaged", tests, NULL, NULL);
}
