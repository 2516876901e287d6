/*
 * Tests gets with GOBLIN_GET_LIMITED, which read a value only as far as their consumer allows.
 *
 * The consumer sets the limit with goblin_read_until, and may raise it as chunks arrive. A request
 * ends when it reaches the limit, and a new request can continue from there. Such reads must not
 * fetch bytes from the drive twice, and must still lead to the *promotion* of a popular object,
 * which keeps its whole value in RAM.
 */
#include "base/rng.h"
#include "lib/fixture.h"
#include "lib/pattern.h"

#define UNIT_BYTES (16 * GB_KIB)
#define SEED       7u

struct consumer {
    struct goblin_request request;
    struct gb_key key;
    struct goblin_reader *reader;
    uint64_t next;              /* the offset that the next chunk must have */
    uint64_t step;              /* each chunk sets the limit this far past its own end */
    struct gb_fixture *fixture; /* if not NULL, on_done sets read_bytes_at_end */
    uint64_t read_bytes_at_end;
    bool saw_last;
    bool done;
};

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct consumer *consumer = arg;
    assert_int_equal(chunk->offset, consumer->next);
    assert_true(gb_pattern_holds(chunk->data, chunk->len, SEED, chunk->offset));
    consumer->next += chunk->len;
    consumer->saw_last = chunk->last;
    goblin_read_until(consumer->reader, &consumer->request, consumer->next + consumer->step);
    return GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    assert_int_equal(result, GOBLIN_OK);
    struct consumer *consumer = arg;
    consumer->done = true;
    if (consumer->fixture != NULL) {
        consumer->read_bytes_at_end = gb_fixture_stats(consumer->fixture).device_read_bytes;
    }
}

/* Submits one request from the offset consumer->next with the limit `until`, and awaits its end. */
static void read_part(struct consumer *consumer, unsigned flags, uint64_t until)
{
    consumer->done = false;
    consumer->request = (struct goblin_request){.key = gb_key_at(&consumer->key, 1),
                                                .offset = consumer->next,
                                                .flags = GOBLIN_GET_LIMITED | flags,
                                                .on_chunk = on_chunk,
                                                .on_done = on_done,
                                                .arg = consumer};
    assert_int_equal(goblin_submit(consumer->reader, &consumer->request), GOBLIN_OK);
    goblin_read_until(consumer->reader, &consumer->request, until);
    while (!consumer->done) {
        assert_true(goblin_poll(consumer->reader, -1) >= 0);
    }
}

/* Opens the store, puts a value, and returns a reader. The value has metadata before it, so its
 * offsets are not aligned with the units of 16 KiB that each checksum covers. */
static struct goblin_reader *open_with_value(struct gb_fixture *fixture, size_t size)
{
    struct goblin_reader *reader = NULL;
    struct gb_key key;
    unsigned char *value = test_malloc(size);
    const struct goblin_put_options options = {.meta = {"metadata", 8},
                                               .durability = GOBLIN_DURABILITY_WRITTEN};
    gb_fixture_open(fixture);
    gb_pattern_fill(value, size, SEED, 0);
    assert_int_equal(goblin_put(fixture->store, gb_key_at(&key, 1),
                                (struct goblin_slice){value, size}, &options, NULL),
                     GOBLIN_OK);
    test_free(value);
    assert_int_equal(goblin_reader_create(&reader, fixture->store, NULL), GOBLIN_OK);
    return reader;
}

static void limited_reads__end_at_their_limits_and_read_each_byte_once(void **state)
{
    struct gb_fixture *fixture = *state;
    const size_t size = 3000001;
    uint64_t seed = 1;
    fixture->options.residency = GOBLIN_RESIDENCY_FIXED;
    struct consumer consumer = {.reader = open_with_value(fixture, size)};
    const uint64_t before = gb_fixture_stats(fixture).device_read_bytes;
    read_part(&consumer, GOBLIN_GET_META, 0);
    assert_in_range(consumer.next, 1, size / 4);
    for (unsigned i = 0; consumer.next < size; i++) {
        const uint64_t until = consumer.next + UNIT_BYTES + gb_rng_split(&seed) % 400000;
        assert_false(consumer.saw_last);
        read_part(&consumer, GOBLIN_GET_CONTINUES | (i % 2 ? GOBLIN_GET_LATER : 0u), until);
        assert_in_range(consumer.next, gb_min(until - UNIT_BYTES + 1, size), until);
    }
    assert_true(consumer.saw_last);
    assert_in_range(gb_fixture_stats(fixture).device_read_bytes - before, size / 2, size / 20 * 21);
    goblin_reader_destroy(consumer.reader);
}

static void a_limit_that_keeps_rising__needs_one_request(void **state)
{
    struct consumer consumer = {.reader = open_with_value(*state, GB_MIB), .step = UNIT_BYTES};
    read_part(&consumer, GOBLIN_GET_LATER, 0);
    assert_true(consumer.saw_last);
    assert_int_equal(consumer.next, GB_MIB);
    goblin_reader_destroy(consumer.reader);
}

static void limited_reads__still_bring_a_popular_object_into_ram(void **state)
{
    struct gb_fixture *fixture = *state;
    struct consumer consumer = {.reader = open_with_value(fixture, 100 * GB_KIB)};
    read_part(&consumer, GOBLIN_GET_QUIET, 0);
    assert_false(consumer.saw_last);
    for (unsigned i = 0; i < 20; i++) {
        consumer.next = 0;
        read_part(&consumer, GOBLIN_GET_LATER, 0);
    }
    assert_true(consumer.saw_last);
    goblin_reader_destroy(consumer.reader);
}

static void a_long_promotion__does_not_delay_the_end_of_its_request(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.memory_bytes = 128 * GB_MIB;
    struct consumer consumer = {.reader = open_with_value(fixture, 6 * GB_MIB), .fixture = fixture};
    for (unsigned i = 0; i < 50 && !consumer.saw_last; i++) {
        const uint64_t before = gb_fixture_stats(fixture).device_read_bytes;
        consumer.next = 0;
        read_part(&consumer, GOBLIN_GET_LATER, 0);
        assert_in_range(consumer.read_bytes_at_end - before, 0, 2 * GB_MIB);
        while (goblin_poll(consumer.reader, -1) > 0) {
        }
    }
    assert_true(consumer.saw_last);
    goblin_reader_destroy(consumer.reader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(limited_reads__end_at_their_limits_and_read_each_byte_once),
        GB_ON_BOTH_PATHS(a_limit_that_keeps_rising__needs_one_request),
        GB_ON_BOTH_PATHS(limited_reads__still_bring_a_popular_object_into_ram),
        GB_ON_BOTH_PATHS(a_long_promotion__does_not_delay_the_end_of_its_request),
    };
    return gb_fixture_run("read_limit", tests);
}
