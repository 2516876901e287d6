/* Gets of a value whose record is partly on the device, and is written whole during the get. */
#include "engine/log/lane_internal.h"
#include "lib/pattern.h"
#include "lib/simstore.h"

#define BLOCK_BYTES (256 * GB_KIB)
#define UNITS       10u
#define SEED        7u

struct download {
    struct goblin *store;
    uint64_t received;
    bool done;
    int result;
};

/* Writes the rest of the record after the first piece of the tail. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct download *download = arg;
    assert_true(gb_pattern_holds(chunk->data, chunk->len, SEED, download->received));
    download->received += chunk->len;
    if (!chunk->resident) {
        assert_int_equal(goblin_sync(download->store), GOBLIN_OK);
    }
    return GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct download *download = arg;
    download->done = true;
    download->result = result;
}

/* Puts a value of which the payload and `checksums` entries of the table end a write block, and
 * waits for that block's write. Returns the value's size. */
static size_t put_across_blocks(struct gb_simstore *sim, struct goblin_slice key,
                                unsigned checksums)
{
    static unsigned char value[UNITS * GB_UNIT];
    gb_simstore_put(sim, 0, 100000);
    struct gb_lane *lane = &sim->store->lanes[0];
    uint64_t payload = gb_align_up(lane->position + GB_RECORD_HEADER + key.len, GB_BLOCK);
    size_t size = BLOCK_BYTES - payload - (size_t)checksums * GB_SUM_SIZE;
    assert_int_equal(gb_units(size), UNITS);
    gb_pattern_fill(value, size, SEED, 0);
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    assert_int_equal(
        goblin_put(sim->store, key, (struct goblin_slice){value, size}, &options, NULL), GOBLIN_OK);
    gb_lane_lock(lane);
    while (lane->queue->io->ops->queue_in_flight(lane->queue) > 0) {
        assert_true(gb_lane_reap(lane, -1) >= 0);
    }
    gb_lane_unlock(lane);
    assert_int_equal(atomic_load(&lane->segment->written), BLOCK_BYTES);
    return size;
}

static void get_across_blocks(struct gb_simstore *sim, unsigned checksums, bool blocking)
{
    sim->options.dir_count = sim->options.lanes = 1;
    sim->options.residency = GOBLIN_RESIDENCY_FIXED;
    sim->options.head_bytes = GB_BLOCK;
    sim->options.write_block_bytes = BLOCK_BYTES;
    sim->options.chunk_bytes = 64 * GB_KIB;
    sim->options.first_chunk_bytes = 32 * GB_KIB;
    assert_int_equal(gb_simstore_try_open(sim, NULL), GOBLIN_OK);
    const struct goblin_reader_options options = {.buffers = 1};
    assert_int_equal(goblin_reader_create(&sim->reader, sim->store, &options), GOBLIN_OK);
    struct download download = {.store = sim->store};
    struct goblin_request request = {
        .key = GOBLIN_LITERAL("value"), .on_chunk = on_chunk, .on_done = on_done, .arg = &download};
    size_t size = put_across_blocks(sim, request.key, checksums);
    if (blocking) {
        assert_int_equal(goblin_get(sim->reader, &request), GOBLIN_OK);
    } else {
        assert_int_equal(goblin_submit(sim->reader, &request), GOBLIN_OK);
    }
    while (!download.done) {
        assert_true(goblin_poll(sim->reader, -1) >= 0);
    }
    assert_int_equal(download.result, GOBLIN_OK);
    assert_int_equal(download.received, size);
    assert_int_equal(gb_simstore_stats(sim).checksum_errors, 0);
}

static void checksums_in_two_write_blocks__are_not_read_too_early(void **state)
{
    for (unsigned i = 0; i < 2 * UNITS; i++) {
        assert_int_equal(gb_simstore_teardown(state), 0);
        assert_int_equal(gb_simstore_setup(state), 0);
        get_across_blocks(*state, i / 2, i % 2 == 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(checksums_in_two_write_blocks__are_not_read_too_early),
    };
    return cmocka_run_group_tests_name("partly_written", tests, NULL, NULL);
}
