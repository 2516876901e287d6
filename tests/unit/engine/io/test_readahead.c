/* Read-ahead: the right bytes or none, each read once, and nothing read for nothing. */
#include "engine/io/readahead.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/rng.h"
#include "engine/util/counters.h"
#include "lib/pattern.h"
#include "sim/disk/simdisk.h"

#define CHUNK GB_READAHEAD_CHUNK
#define COUNT 4u
#define END   (20 * CHUNK - 8192)

static _Alignas(4096) unsigned char contents[20 * CHUNK];
static _Alignas(4096) unsigned char memory[COUNT * CHUNK];
static unsigned char copied[65536];
static struct gb_io *io;
static struct gb_queue *queue;
static struct gb_counters tally;
static struct gb_readahead ahead;

static int set_up(void **state)
{
    (void)state;
    struct gb_file *file = NULL;
    io = simdisk_create(1);
    gb_pattern_fill(contents, sizeof(contents), 1, 0);
    assert_int_equal(io->ops->file_open(io, "/file", GB_OPEN_CREATE | GB_OPEN_DIRECT, &file), 0);
    assert_int_equal(io->ops->file_write(file, contents, sizeof(contents), 0), sizeof(contents));
    assert_int_equal(io->ops->queue_create(io, GB_IO_MANY_MAX, &queue), 0);
    atomic_store(&tally.value[GB_COUNT_device_read_bytes], 0);
    ahead = (struct gb_readahead){
        .queue = &queue, .counters = &tally, .memory = memory, .count = COUNT};
    gb_readahead_begin(&ahead, file, END);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    gb_readahead_end(&ahead);
    assert_true(queue == NULL || io->ops->queue_in_flight(queue) == 0);
    gb_io_many_end(&queue);
    io->ops->file_close(ahead.file);
    io->ops->destroy(io);
    return 0;
}

static void expect(uint64_t offset, uint32_t len)
{
    assert_true(gb_readahead_copy(&ahead, offset, len, copied));
    assert_memory_equal(copied, contents + offset, len);
}

static uint64_t read_bytes(void)
{
    gb_readahead_end(&ahead);
    return gb_counters_get(&tally, GB_COUNT_device_read_bytes);
}

static void going_forward__reads_ahead_and_everything_once(void **state)
{
    (void)state;
    expect(0, 100);
    expect(CHUNK, 100);
    assert_int_equal(read_bytes(), (1 + COUNT) * CHUNK);
    for (uint64_t at = CHUNK; at + 5000 <= END; at += 7001) {
        expect(at, 5000);
    }
    assert_int_equal(read_bytes(), END);
}

static void leaps_and_gentleness__read_what_is_asked_for(void **state)
{
    (void)state;
    expect(3 * CHUNK, 100);
    expect(9 * CHUNK, 100);
    ahead.gentle = true;
    expect(10 * CHUNK, 100);
    expect(11 * CHUNK, 100);
    assert_int_equal(read_bytes(), 4 * CHUNK);
}

static void any_order__gives_the_right_bytes(void **state)
{
    (void)state;
    struct gb_rng rng;
    gb_rng_init(&rng, 1);
    for (unsigned i = 0; i < 500; i++) {
        uint32_t len = 1 + (uint32_t)gb_rng_below(&rng, sizeof(copied));
        expect(gb_rng_below(&rng, END - len + 1), len);
    }
}

static void what_cannot_be_read__is_not_given(void **state)
{
    (void)state;
    assert_false(gb_readahead_copy(&ahead, END - 1, 2, copied));
    assert_int_equal(simdisk_unreadable(io, "/file", CHUNK + 4096, 512), 0);
    expect(0, 100);
    assert_false(gb_readahead_copy(&ahead, CHUNK - 1, 2, copied));
    expect(2 * CHUNK, 100);
    assert_int_equal(io->ops->file_truncate(ahead.file, 15 * CHUNK + 4096), 0);
    expect(15 * CHUNK, 4096);
    assert_false(gb_readahead_copy(&ahead, 15 * CHUNK, 4097, copied));
    gb_io_many_end(&queue);
    assert_false(gb_readahead_copy(&ahead, 0, 1, copied));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(going_forward__reads_ahead_and_everything_once),
        TEST(leaps_and_gentleness__read_what_is_asked_for),
        TEST(any_order__gives_the_right_bytes),
        TEST(what_cannot_be_read__is_not_given),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
