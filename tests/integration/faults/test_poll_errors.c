/* A blocking load whose wait for the device fails, as io_uring_enter can. Its reads stay in flight,
 * and must not write to memory that the caller may free. */
#include <errno.h>
#include <string.h>

#include "lib/simstore.h"

#define SIZE 400000u

static const struct gb_io_ops *real;
static bool reap_fails;

static int queue_reap(struct gb_queue *queue, struct gb_event *events, unsigned max, int timeout_ms)
{
    return reap_fails ? -ENOMEM : real->queue_reap(queue, events, max, timeout_ms);
}

static void load__leaves_no_read_into_the_callers_buffer(void **state)
{
    static struct gb_io_ops ops;
    struct gb_simstore *sim = *state;
    real = sim->disk->ops;
    ops = *real;
    ops.queue_reap = queue_reap;
    sim->disk->ops = &ops;
    gb_simstore_open(sim);
    static unsigned char value[SIZE];
    memset(value, 'v', sizeof(value));
    const struct goblin_slice key = {"key", 3};
    assert_int_equal(goblin_put(sim->store, key, (struct goblin_slice){value, SIZE}, NULL, NULL),
                     GOBLIN_OK);
    gb_simstore_close(sim);
    gb_simstore_open(sim);

    struct goblin_reader *reader = NULL;
    struct goblin_buffer buffer = {};
    assert_int_equal(goblin_reader_create(&reader, sim->store, NULL), GOBLIN_OK);
    reap_fails = true;
    assert_int_equal(goblin_load(reader, key, &buffer, NULL, NULL), -ENOMEM);
    reap_fails = false;
    assert_int_equal(buffer.len, 0);
    for (size_t i = 0; i < buffer.capacity; i++) {
        buffer.data[i] = 0;
    }
    while (goblin_poll(reader, -1) > 0) {
        /* let the reads complete */
    }
    assert_true(buffer.capacity == 0 || memchr(buffer.data, 'v', buffer.capacity) == NULL);

    assert_int_equal(goblin_load(reader, key, &buffer, NULL, NULL), GOBLIN_OK);
    assert_int_equal(buffer.len, SIZE);
    assert_memory_equal(buffer.data, value, SIZE);
    goblin_buffer_free(&buffer);
    goblin_reader_destroy(reader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(load__leaves_no_read_into_the_callers_buffer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
