/* Every combination of legal sizes in the options gives a store that works, or a refusal at the
 * open. Each round draws one, writes values in all three ways, and reads them back. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <goblin/writer.h>

#include "base/bits.h"
#include "base/rng.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define ROUNDS     24u
#define KEYS       9u
#define VALUE_MAX  (3 * GB_MIB)
#define PATIENCE_S 300 /* these faults hang; SIGALRM then ends the program */

enum way { PUT, STREAM, STREAM_OF_UNKNOWN_SIZE, WAYS };

static unsigned char value[VALUE_MAX];

/* Returns 0, which selects the default, or a multiple of `step` up to `step << shift_max`. */
static uint32_t draw_multiple(struct gb_rng *rng, uint64_t step, unsigned shift_max)
{
    uint64_t max = UINT64_C(1) << gb_rng_below(rng, shift_max + 1);
    return gb_rng_below(rng, 4) == 0 ? 0 : (uint32_t)(step * (1 + gb_rng_below(rng, max)));
}

static void draw_options(struct gb_rng *rng, struct goblin_options *options)
{
    options->segment_bytes = GB_MIB << gb_rng_below(rng, 4);
    options->size_bytes = 48 * options->segment_bytes;
    options->lanes = 1 + (unsigned)gb_rng_below(rng, 4);
    options->mode = GOBLIN_MODE_STORE;
    options->memory_bytes = 16 * GB_MIB << gb_rng_below(rng, 5);
    options->residency =
        gb_rng_below(rng, 4) == 0 ? GOBLIN_RESIDENCY_ADAPTIVE : GOBLIN_RESIDENCY_FIXED;
    options->head_bytes = draw_multiple(rng, 4 * GB_KIB, 4);
    options->chunk_bytes = draw_multiple(rng, 16 * GB_KIB, 8);
    options->first_chunk_bytes = draw_multiple(rng, 16 * GB_KIB, 8);
    options->depth = draw_multiple(rng, 1, 6);
    options->write_block_bytes = (uint32_t)(64 * GB_KIB << gb_rng_below(rng, 8));
}

static int write_value(struct goblin *store, struct goblin_slice key, size_t size, enum way way)
{
    const struct goblin_put_options options = {
        .meta = {value, size % 2 * (size % GOBLIN_META_MAX)}};
    if (way == PUT) {
        return goblin_put(store, key, (struct goblin_slice){value, size}, &options, NULL);
    }
    struct goblin_writer *writer = NULL;
    int rc = goblin_writer_begin(&writer, store, key, way == STREAM ? size : GOBLIN_SIZE_UNKNOWN,
                                 &options);
    if (rc < 0) {
        return rc;
    }
    assert_int_equal(goblin_writer_write(writer, value, size), GOBLIN_OK);
    return goblin_writer_commit(writer, NULL);
}

static void expect_values(struct goblin *store, const size_t *sizes)
{
    struct goblin_reader *reader = NULL;
    struct goblin_buffer buffer = {};
    assert_int_equal(
        goblin_reader_create(
            &reader, store, &(struct goblin_reader_options){.buffers = 1 + (unsigned)sizes[0] % 3}),
        GOBLIN_OK);
    for (unsigned char key = 0; key < KEYS; key++) {
        assert_int_equal(goblin_load(reader, (struct goblin_slice){&key, 1}, &buffer, NULL, NULL),
                         GOBLIN_OK);
        assert_int_equal(buffer.len, sizes[key]);
        assert_true(memcmp(buffer.data, value, buffer.len) == 0);
    }
    goblin_buffer_free(&buffer);
    goblin_reader_destroy(reader);
}

/* Returns false if the open refuses the options, which it may only do for a lack of memory. */
static bool try_options(struct gb_simstore *sim, struct gb_rng *rng)
{
    struct goblin_error error;
    draw_options(rng, &sim->options);
    const struct goblin_options *options = &sim->options;
    if (options->memory_bytes < 64 * GB_MIB) { /* a reader's buffers must fit too */
        sim->options.chunk_bytes = (uint32_t)gb_min(options->chunk_bytes, GB_MIB);
        sim->options.first_chunk_bytes = (uint32_t)gb_min(options->first_chunk_bytes, GB_MIB);
    }
    if (gb_simstore_try_open(sim, &error) < 0) {
        assert_non_null(strstr(error.text, "is too small"));
        return false;
    }
    /* Writers may have a quarter of the memory, less the lanes' blocks. */
    bool writer_fits = UINT64_C(8) * (options->lanes + 2) * options->write_block_bytes <=
                       options->memory_bytes / 2;
    size_t sizes[KEYS];
    /* The smallest stores are overwritten until their garbage is collected. */
    uint64_t goal = options->segment_bytes == GB_MIB ? options->size_bytes : 0;
    for (uint64_t written = 0, i = 0; i < KEYS || written < goal; i++) {
        /* After the first pass, some keys keep their value, which then has to move. */
        unsigned char key = (unsigned char)(i < KEYS ? i : gb_rng_below(rng, KEYS / 2) * 2);
        sizes[key] = 1 + gb_rng_below(rng, VALUE_MAX >> 2 * (key / WAYS));
        enum way way = writer_fits ? (enum way)(key % WAYS) : PUT;
        assert_int_equal(write_value(sim->store, (struct goblin_slice){&key, 1}, sizes[key], way),
                         GOBLIN_OK);
        written += sizes[key];
    }
    expect_values(sim->store, sizes);
    gb_simstore_close(sim);
    assert_int_equal(gb_simstore_try_open(sim, &error), GOBLIN_OK);
    expect_values(sim->store, sizes);
    return true;
}

static void any_legal_options__give_a_store_that_works(void **state)
{
    struct gb_rng rng;
    gb_rng_init(&rng, gb_seed_get());
    for (unsigned opened = 0; opened < ROUNDS;) {
        if (try_options(*state, &rng)) {
            opened++;
        }
        assert_int_equal(gb_simstore_teardown(state), 0);
        assert_int_equal(gb_simstore_setup(state), 0);
    }
}

static void a_stream__may_have_blocks_larger_than_a_segment(void **state)
{
    struct gb_simstore *sim = *state;
    sim->options.memory_bytes = 256 * GB_MIB;
    sim->options.write_block_bytes = 8 * GB_MIB;
    gb_simstore_open(sim);
    assert_int_equal(
        write_value(sim->store, GOBLIN_LITERAL("k"), VALUE_MAX, STREAM_OF_UNKNOWN_SIZE), GOBLIN_OK);
}

static void a_large_put__does_not_wait_for_open_writers(void **state)
{
    struct gb_simstore *sim = *state;
    gb_simstore_open(sim);
    struct goblin_writer *writers[1000];
    size_t count = 0;
    int rc = GOBLIN_OK;
    while (rc == GOBLIN_OK && count < sizeof(writers) / sizeof(writers[0])) {
        rc = goblin_writer_begin(&writers[count], sim->store, GOBLIN_LITERAL("w"),
                                 GOBLIN_SIZE_UNKNOWN, NULL);
        if (rc == GOBLIN_OK) {
            count++;
        }
    }
    assert_int_equal(rc, -ENOMEM);
    assert_int_equal(write_value(sim->store, GOBLIN_LITERAL("k"), VALUE_MAX, PUT), GOBLIN_OK);
    while (count > 0) {
        goblin_writer_abort(writers[--count]);
    }
}

int main(void)
{
    struct gb_rng rng;
    gb_rng_init(&rng, 1);
    for (size_t i = 0; i < sizeof(value); i++) {
        value[i] = (unsigned char)gb_rng_below(&rng, 256);
    }
    (void)alarm(PATIENCE_S);
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(any_legal_options__give_a_store_that_works),
        GB_ON_A_SIMULATED_DISK(a_stream__may_have_blocks_larger_than_a_segment),
        GB_ON_A_SIMULATED_DISK(a_large_put__does_not_wait_for_open_writers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
