/* Read-ahead that adapts to the consumer: GOBLIN_GET_ADAPTIVE and GOBLIN_GET_CONTINUES. */
#include "lib/fixture.h"
#include "lib/pattern.h"

#define CHUNK_BYTES (16 * GB_KIB)
#define VALUE_BYTES (200 * CHUNK_BYTES)
#define AHEAD       3u
#define BUFFERS     32u

/* A request, and the tail chunks that its consumer holds, oldest first. */
struct consumer {
    struct goblin_request request;
    struct gb_key key;
    struct goblin_reader *reader;
    uint64_t next;
    uint64_t holds[VALUE_BYTES / CHUNK_BYTES + 1];
    unsigned released;
    unsigned delivered;
    unsigned free_chunks; /* this many tail chunks are not held */
    size_t first_len;     /* of the first tail chunk */
    bool done;
};

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct consumer *consumer = arg;
    assert_int_equal(chunk->offset, consumer->next);
    assert_true(gb_pattern_holds(chunk->data, chunk->len, 7, chunk->offset));
    consumer->next += chunk->len;
    if (chunk->resident) {
        return GOBLIN_CHUNK_DONE;
    }
    consumer->first_len = consumer->first_len != 0 ? consumer->first_len : chunk->len;
    if (consumer->free_chunks > 0) {
        consumer->free_chunks--;
        return GOBLIN_CHUNK_DONE;
    }
    consumer->holds[consumer->delivered++] = chunk->hold;
    return GOBLIN_CHUNK_HOLD;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    assert_int_equal(result, GOBLIN_OK);
    ((struct consumer *)arg)->done = true;
}

static struct goblin_reader *open_with_value(struct gb_fixture *fixture, uint32_t chunk_bytes)
{
    struct goblin_reader *reader = NULL;
    fixture->options.residency = GOBLIN_RESIDENCY_FIXED;
    fixture->options.chunk_bytes = chunk_bytes;
    fixture->options.first_chunk_bytes = CHUNK_BYTES;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_put(fixture, 1, VALUE_BYTES, 7), GOBLIN_OK);
    const struct goblin_reader_options options = {.buffers = BUFFERS};
    assert_int_equal(goblin_reader_create(&reader, fixture->store, &options), GOBLIN_OK);
    return reader;
}

/* Polls until the request can read no more, and returns how many chunks its consumer holds. A poll
 * waits whenever a read is in flight. */
static unsigned settle(struct consumer *consumer)
{
    uint64_t before = 0;
    for (unsigned idle_polls = 0; idle_polls < 2 * GOBLIN_AHEAD_MAX;) {
        before = consumer->next;
        assert_true(goblin_poll(consumer->reader, -1) >= 0);
        idle_polls = consumer->next == before ? idle_polls + 1 : 0;
    }
    return consumer->delivered - consumer->released;
}

/* Starts a request whose consumer keeps up for `free_chunks` chunks, and then holds all. */
static unsigned start(struct consumer *consumer, struct goblin_reader *reader, unsigned flags,
                      unsigned free_chunks)
{
    *consumer = (struct consumer){.reader = reader, .free_chunks = free_chunks};
    consumer->request = (struct goblin_request){.key = gb_key_at(&consumer->key, 1),
                                                .flags = flags,
                                                .ahead = AHEAD,
                                                .on_chunk = on_chunk,
                                                .on_done = on_done,
                                                .arg = consumer};
    assert_int_equal(goblin_submit(reader, &consumer->request), GOBLIN_OK);
    return settle(consumer);
}

static unsigned release_one(struct consumer *consumer)
{
    goblin_release(consumer->reader, consumer->holds[consumer->released++]);
    return settle(consumer);
}

static void finish(struct consumer *consumer)
{
    while (consumer->released < consumer->delivered) {
        (void)release_one(consumer);
    }
    assert_true(consumer->done);
    assert_int_equal(consumer->next, VALUE_BYTES);
}

static void read_ahead__is_fixed_without_the_flag(void **state)
{
    struct goblin_reader *reader = open_with_value(*state, CHUNK_BYTES);
    struct consumer consumer;
    assert_int_equal(start(&consumer, reader, 0, 50), AHEAD);
    finish(&consumer);
    assert_int_equal(start(&consumer, reader, GOBLIN_GET_CONTINUES, 50), AHEAD);
    finish(&consumer);
    goblin_reader_destroy(reader);
}

static void read_ahead__grows_for_a_fast_consumer_and_shrinks_for_a_slow_one(void **state)
{
    struct goblin_reader *reader = open_with_value(*state, CHUNK_BYTES);
    struct consumer consumer;
    unsigned held = start(&consumer, reader, GOBLIN_GET_ADAPTIVE, 50);
    assert_int_equal(held, GOBLIN_AHEAD_MAX);
    for (unsigned i = 0; i < 2 * GOBLIN_AHEAD_MAX; i++) {
        unsigned next = release_one(&consumer);
        assert_in_range(next, AHEAD, held);
        held = next;
    }
    assert_int_equal(held, AHEAD);
    finish(&consumer);
    goblin_reader_destroy(reader);
}

static void read_ahead__stays_short_for_a_consumer_that_was_never_fast(void **state)
{
    struct goblin_reader *reader = open_with_value(*state, CHUNK_BYTES);
    struct consumer consumer;
    assert_int_equal(start(&consumer, reader, GOBLIN_GET_ADAPTIVE, 0), AHEAD + 1);
    finish(&consumer);
    goblin_reader_destroy(reader);
}

static void read_ahead__leaves_half_of_the_buffers_to_guaranteed_chunks(void **state)
{
    struct goblin_reader *reader = open_with_value(*state, CHUNK_BYTES);
    struct consumer consumers[4];
    const unsigned expected[] = {GOBLIN_AHEAD_MAX, BUFFERS / 2 - GOBLIN_AHEAD_MAX, AHEAD, AHEAD};
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(start(&consumers[i], reader, GOBLIN_GET_ADAPTIVE, 50), expected[i]);
    }
    for (unsigned i = 0; i < 4; i++) {
        finish(&consumers[i]);
    }
    goblin_reader_destroy(reader);
}

static void read_ahead__begins_in_full_when_a_transfer_continues(void **state)
{
    struct goblin_reader *reader = open_with_value(*state, 4 * CHUNK_BYTES);
    struct consumer consumer;
    assert_int_equal(start(&consumer, reader, GOBLIN_GET_ADAPTIVE | GOBLIN_GET_CONTINUES, 0),
                     GOBLIN_AHEAD_MAX);
    assert_int_equal(consumer.first_len, 4 * CHUNK_BYTES);
    finish(&consumer);
    (void)start(&consumer, reader, GOBLIN_GET_ADAPTIVE, 0);
    assert_int_equal(consumer.first_len, CHUNK_BYTES);
    finish(&consumer);
    goblin_reader_destroy(reader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(read_ahead__is_fixed_without_the_flag),
        GB_ON_BOTH_PATHS(read_ahead__grows_for_a_fast_consumer_and_shrinks_for_a_slow_one),
        GB_ON_BOTH_PATHS(read_ahead__stays_short_for_a_consumer_that_was_never_fast),
        GB_ON_BOTH_PATHS(read_ahead__leaves_half_of_the_buffers_to_guaranteed_chunks),
        GB_ON_BOTH_PATHS(read_ahead__begins_in_full_when_a_transfer_continues),
    };
    return gb_fixture_run("read_ahead", tests);
}
