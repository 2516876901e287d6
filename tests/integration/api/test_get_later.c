/* Requests that leave the device to the next poll: until then the head is all that comes, and no
 * read has begun; afterwards they are as any other. */
#include <string.h>

#include "engine/read/reader_internal.h"
#include "lib/pattern.h"
#include "lib/simstore.h"

#define SIZE   (60 * GB_KIB)
#define FIRST  1u
#define SECOND 2u

struct seen {
    struct goblin_request request;
    unsigned char bytes[SIZE];
    uint64_t len;
    unsigned chunks;
    bool head; /* the first chunk was resident */
    bool done;
    int result;
};

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct seen *seen = arg;
    assert_int_equal(chunk->offset, seen->len);
    assert_true(seen->len + chunk->len <= SIZE);
    memcpy(seen->bytes + seen->len, chunk->data, chunk->len);
    seen->head |= chunk->resident && chunk->offset == 0;
    seen->len += chunk->len;
    seen->chunks++;
    return GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct seen *seen = arg;
    assert_false(seen->done);
    seen->done = true;
    seen->result = result;
}

static void submit(struct gb_simstore *sim, struct seen *seen, uint64_t number, unsigned flags)
{
    struct gb_key key;
    memset(seen, 0, sizeof(*seen));
    seen->request = (struct goblin_request){
        .key = gb_key_at(&key, number),
        .flags = flags,
        .on_chunk = on_chunk,
        .on_done = on_done,
        .arg = seen,
    };
    assert_int_equal(goblin_submit(sim->reader, &seen->request), GOBLIN_OK);
}

static void poll_until_done(struct gb_simstore *sim, const struct seen *seen)
{
    while (!seen->done) {
        assert_true(goblin_poll(sim->reader, -1) >= 0);
    }
}

static uint64_t reads(const struct gb_simstore *sim)
{
    struct simdisk_counts counts;
    simdisk_counts(sim->disk, &counts);
    return counts.operations[SIMDISK_READ];
}

/* Two objects of which the device has the tail. */
static void open_with_objects(struct gb_simstore *sim)
{
    gb_simstore_open(sim);
    gb_simstore_put(sim, FIRST, SIZE);
    gb_simstore_put(sim, SECOND, SIZE);
    assert_int_equal(goblin_sync(sim->store), GOBLIN_OK);
}

static void expect_whole(const struct seen *seen, uint64_t number)
{
    assert_int_equal(seen->result, GOBLIN_OK);
    assert_int_equal(seen->len, SIZE);
    assert_true(gb_pattern_holds(seen->bytes, SIZE, number, 0));
}

static void get__later_reads_nothing_before_the_poll(void **state)
{
    struct gb_simstore *sim = *state;
    static struct seen first;
    static struct seen second;
    open_with_objects(sim);
    uint64_t before = reads(sim);
    submit(sim, &first, FIRST, GOBLIN_GET_LATER);
    submit(sim, &second, SECOND, GOBLIN_GET_LATER);
    assert_true(first.head && second.head);
    assert_int_equal(first.chunks, 1);
    assert_false(first.done || second.done);
    assert_int_equal(sim->reader->queue->io->ops->queue_in_flight(sim->reader->queue), 0);
    assert_int_equal(reads(sim), before);
    assert_int_equal(goblin_poll(sim->reader, 0), 2);
    assert_true(sim->reader->queue->io->ops->queue_in_flight(sim->reader->queue) > 0 ||
                reads(sim) > before);
    poll_until_done(sim, &first);
    poll_until_done(sim, &second);
    assert_true(reads(sim) >= before + 2);
    expect_whole(&first, FIRST);
    expect_whole(&second, SECOND);
}

static void get__later_can_be_canceled_before_the_poll(void **state)
{
    struct gb_simstore *sim = *state;
    static struct seen first;
    static struct seen second;
    open_with_objects(sim);
    uint64_t before = reads(sim);
    submit(sim, &first, FIRST, GOBLIN_GET_LATER);
    submit(sim, &second, SECOND, GOBLIN_GET_LATER);
    goblin_cancel(sim->reader, &first.request);
    assert_true(first.done);
    assert_int_equal(first.result, GOBLIN_ECANCELED);
    poll_until_done(sim, &second);
    expect_whole(&second, SECOND);
    assert_int_equal(first.chunks, 1);
    assert_true(reads(sim) > before);
    submit(sim, &first, FIRST, 0); /* its place in the reader is as good as new */
    poll_until_done(sim, &first);
    expect_whole(&first, FIRST);
}

/* It asks for room in RAM as one does that reads at once. */
static void get__later_brings_an_object_into_ram(void **state)
{
    struct gb_simstore *sim = *state;
    static struct seen seen;
    open_with_objects(sim);
    for (unsigned i = 0; i < 2 && gb_simstore_stats(sim).promotions == 0; i++) {
        submit(sim, &seen, FIRST, GOBLIN_GET_LATER);
        poll_until_done(sim, &seen);
        expect_whole(&seen, FIRST);
    }
    assert_int_equal(gb_simstore_stats(sim).promotions, 1);
    uint64_t before = reads(sim);
    submit(sim, &seen, FIRST, GOBLIN_GET_LATER);
    assert_true(seen.done); /* nothing was to be put off */
    expect_whole(&seen, FIRST);
    assert_int_equal(reads(sim), before);
}

/* Of what its lane has not written yet the tail comes with the poll, too. */
static void get__later_of_what_is_not_written_comes_with_the_poll(void **state)
{
    struct gb_simstore *sim = *state;
    static struct seen seen;
    gb_simstore_open(sim);
    gb_simstore_put(sim, FIRST, SIZE);
    submit(sim, &seen, FIRST, GOBLIN_GET_LATER);
    assert_false(seen.done);
    poll_until_done(sim, &seen);
    expect_whole(&seen, FIRST);
}

struct range {
    struct goblin_request request;
    struct goblin_chunk held;
};

static int hold_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct range *range = arg;
    assert_true(chunk->last);
    range->held = *chunk;
    return GOBLIN_CHUNK_HOLD;
}

/* More of them than the reader has buffers are in flight at once, and then held at once. */
static void get__short_reads_share_buffers_and_wait_for_the_poll(void **state)
{
    enum { COUNT = 32, LEN = 100 };
    struct gb_simstore *sim = *state;
    static struct range ranges[COUNT];
    struct gb_key key;
    open_with_objects(sim);
    struct goblin_reader *reader = sim->reader;
    assert_true(reader->buffer_count < COUNT);
    uint64_t before = reads(sim);
    for (unsigned i = 0; i < COUNT; i++) {
        ranges[i].request = (struct goblin_request){
            .key = gb_key_at(&key, i % 2 == 0 ? FIRST : SECOND),
            .offset = SIZE - (uint64_t)(i + 1) * LEN,
            .length = LEN,
            .flags = GOBLIN_GET_LATER,
            .on_chunk = hold_chunk,
            .arg = &ranges[i],
        };
        assert_int_equal(goblin_submit(reader, &ranges[i].request), GOBLIN_OK);
    }
    assert_int_equal(reader->queue->io->ops->queue_in_flight(reader->queue), COUNT);
    assert_int_equal(reads(sim), before);
    int left = COUNT;
    while (left > 0) {
        left = goblin_poll(reader, -1);
    }
    assert_int_equal(left, 0);
    for (unsigned i = 0; i < COUNT; i++) {
        const struct goblin_chunk *held = &ranges[i].held;
        assert_int_equal(held->len, LEN);
        assert_true(gb_pattern_holds(held->data, LEN, i % 2 == 0 ? FIRST : SECOND, held->offset));
        assert_true(reader->buffers_free < reader->buffer_count);
        goblin_release(reader, held->hold);
    }
    assert_int_equal(reader->buffers_free, reader->buffer_count);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(get__later_reads_nothing_before_the_poll),
        GB_ON_A_SIMULATED_DISK(get__later_can_be_canceled_before_the_poll),
        GB_ON_A_SIMULATED_DISK(get__later_brings_an_object_into_ram),
        GB_ON_A_SIMULATED_DISK(get__later_of_what_is_not_written_comes_with_the_poll),
        GB_ON_A_SIMULATED_DISK(get__short_reads_share_buffers_and_wait_for_the_poll),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
