/* A caller's ordinary mistakes give an error, and neither a crash nor a call that never returns. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <goblin/batch.h>
#include <goblin/check.h>
#include <goblin/resize.h>
#include <goblin/scan.h>
#include <goblin/writer.h>

#include "base/bits.h"
#include "engine/core/store.h"
#include "engine/write/writer_internal.h"
#include "lib/fixture.h"

#define LARGE      (4 * GB_MIB)
#define PATIENCE_S 120

struct holder {
    uint64_t holds[64];
    unsigned count;
    int result;
};

static int hold(void *arg, const struct goblin_chunk *chunk)
{
    struct holder *holder = arg;
    assert_true(holder->count < 64);
    holder->holds[holder->count++] = chunk->hold;
    return GOBLIN_CHUNK_HOLD;
}

static void note_result(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    ((struct holder *)arg)->result = result;
}

static int count_bytes(void *arg, struct goblin_slice key, const struct goblin_chunk *chunk)
{
    (void)key;
    *(uint64_t *)arg += chunk->len;
    return 0;
}

/* Two values whose tails are on the drive only. */
static void open_with_large_values(struct gb_fixture *fixture)
{
    fixture->options.residency = GOBLIN_RESIDENCY_FIXED;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_put(fixture, 1, LARGE, 1), GOBLIN_OK);
    assert_int_equal(gb_fixture_put(fixture, 2, LARGE, 2), GOBLIN_OK);
    gb_fixture_reopen(fixture);
}

static void get_and_hold(struct gb_fixture *fixture, struct holder *holder, unsigned ahead)
{
    struct gb_key key;
    struct goblin_request request = {.key = gb_key_at(&key, 1),
                                     .ahead = ahead,
                                     .on_chunk = hold,
                                     .on_done = note_result,
                                     .arg = holder};
    assert_int_equal(goblin_get(fixture->reader, &request), -EAGAIN);
    assert_int_equal(holder->result, GOBLIN_ECANCELED);
    assert_true(holder->count > 0);
}

static void release_and_read(struct gb_fixture *fixture, struct holder *holder)
{
    while (holder->count > 0) {
        goblin_release(fixture->reader, holder->holds[--holder->count]);
    }
    uint64_t bytes = 0;
    assert_int_equal(goblin_scan_values(fixture->reader, NULL, 0, count_bytes, &bytes), GOBLIN_OK);
    assert_int_equal(bytes, 2 * LARGE);
    gb_fixture_expect(fixture, 1, LARGE, 1);
}

static void held_chunks__end_a_get_that_cannot_continue(void **state)
{
    struct gb_fixture *fixture = *state;
    open_with_large_values(fixture);
    for (unsigned ahead = 0; ahead < 3; ahead++) {
        struct holder holder = {.count = 0};
        get_and_hold(fixture, &holder, ahead);
        release_and_read(fixture, &holder);
    }
}

static void held_chunks__let_a_load_and_a_scan_return(void **state)
{
    struct gb_fixture *fixture = *state;
    struct holder holder = {.count = 0};
    struct goblin_buffer value = {};
    struct gb_key key;
    uint64_t bytes = 0;
    open_with_large_values(fixture);
    get_and_hold(fixture, &holder, 0);
    assert_int_equal(goblin_load(fixture->reader, gb_key_at(&key, 2), &value, NULL, NULL), -EAGAIN);
    assert_int_equal(value.len, 0);
    goblin_buffer_free(&value);
    assert_int_equal(goblin_scan_values(fixture->reader, NULL, 0, count_bytes, &bytes), -EAGAIN);
    release_and_read(fixture, &holder);
}

static void null__bytes_are_refused(void **state)
{
    struct gb_fixture *fixture = *state;
    const struct goblin_slice key = GOBLIN_LITERAL("key");
    const struct goblin_slice none = {NULL, 5};
    const struct goblin_put_options options = {.meta = none};
    struct goblin_change change = {.key = key, .value = none};
    struct goblin_writer *writer = NULL;
    gb_fixture_open(fixture);
    struct goblin *store = fixture->store;
    assert_int_equal(goblin_put(store, key, none, NULL, NULL), -EINVAL);
    assert_int_equal(goblin_put(store, key, key, &options, NULL), -EINVAL);
    assert_int_equal(goblin_batch_commit(store, &change, 1, GOBLIN_DURABILITY_NONE, NULL), -EINVAL);
    assert_int_equal(goblin_writer_begin(&writer, store, key, 5, &options), -EINVAL);
    assert_int_equal(goblin_writer_begin(&writer, store, key, GOBLIN_SIZE_UNKNOWN, NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, NULL, 0), GOBLIN_OK);
    assert_int_equal(goblin_writer_write(writer, NULL, 5), -EINVAL);
    assert_int_equal(goblin_writer_commit(writer, NULL), -EINVAL);
    assert_int_equal(goblin_stat(store, key, NULL), GOBLIN_MISS);
    assert_int_equal(goblin_put(store, key, (struct goblin_slice){NULL, 0}, NULL, NULL), GOBLIN_OK);
    assert_int_equal(goblin_stat(store, key, NULL), GOBLIN_OK);
    assert_int_equal(goblin_delete(store, key, &options), GOBLIN_OK); /* it takes no metadata */
}

static void null__directories_are_refused(void **state)
{
    struct gb_fixture *fixture = *state;
    const char *const dirs[] = {fixture->drive[0], NULL};
    const struct goblin_resize_options resize = {
        .store = &fixture->options, .from_dirs = dirs, .from_dir_count = 2};
    assert_int_equal(goblin_resize(&resize, NULL), GOBLIN_EOPTION);
    fixture->options.dirs = dirs;
    fixture->options.dir_count = 2;
    assert_int_equal(goblin_options_check(&fixture->options, NULL), GOBLIN_EOPTION);
    assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_EOPTION);
}

static void null__is_a_valid_callback_for_findings(void **state)
{
    struct gb_fixture *fixture = *state;
    const struct goblin_check_options options = {.store = &fixture->options};
    struct goblin_check_result result;
    char path[400];
    gb_fixture_open(fixture);
    gb_fixture_close(fixture);
    (void)snprintf(path, sizeof(path), "%s/stray", fixture->drive[0]);
    assert_int_equal(close(open(path, O_CREAT | O_WRONLY, 0600)), 0);
    assert_int_equal(goblin_check(&options, &result, NULL), GOBLIN_OK);
    assert_int_equal(result.harmless, 1);
}

static void close__with_a_reader_or_a_writer_leaves_the_store_open(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_writer *writer = NULL;
    gb_fixture_open(fixture);
    assert_int_equal(gb_fixture_put(fixture, 1, 100, 1), GOBLIN_OK);
    const uint64_t syncs = gb_fixture_stats(fixture).device_syncs;
    assert_int_equal(goblin_close(fixture->store), -EBUSY);
    assert_true(gb_fixture_stats(fixture).device_syncs > syncs);
    gb_fixture_expect(fixture, 1, 100, 1);

    goblin_reader_destroy(fixture->reader);
    fixture->reader = NULL;
    assert_int_equal(goblin_writer_begin(&writer, fixture->store, goblin_string("key"), 1, NULL),
                     GOBLIN_OK);
    assert_int_equal(goblin_close(fixture->store), -EBUSY);
    assert_int_equal(goblin_writer_write(writer, "v", 1), GOBLIN_OK);
    assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
    gb_fixture_reopen(fixture);
    assert_int_equal(goblin_stat(fixture->store, GOBLIN_LITERAL("key"), NULL), GOBLIN_OK);
}

static void close__does_not_count_the_writers_of_the_store_itself(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_writer *mover = NULL;
    gb_fixture_open(fixture);
    assert_int_equal(gb_writer_begin_move(&mover, fixture->store, goblin_string("key"), 1), 0);
    assert_int_equal(atomic_load(&fixture->store->writer_count), 0);
    goblin_writer_abort(mover);
    assert_int_equal(atomic_load(&fixture->store->writer_count), 0);
}

/* The thread that reads the heads has a reader for a moment. */
static void close__succeeds_right_after_an_open(void **state)
{
    struct gb_fixture *fixture = *state;
    open_with_large_values(fixture);
    gb_fixture_close(fixture);
    for (unsigned delay_us = 0; delay_us < 200; delay_us += 10) {
        assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_OK);
        (void)usleep(delay_us);
        gb_fixture_close(fixture);
    }
}

static void release__may_be_repeated(void **state)
{
    struct gb_fixture *fixture = *state;
    open_with_large_values(fixture);
    struct holder holder = {.count = 0};
    get_and_hold(fixture, &holder, 0);
    for (unsigned i = 0; i < holder.count; i++) {
        goblin_release(fixture->reader, holder.holds[i]);
    }
    release_and_read(fixture, &holder);
}

static void null__buffers_are_refused(void **state)
{
    struct gb_fixture *fixture = *state;
    struct gb_key key;
    open_with_large_values(fixture);
    assert_int_equal(goblin_fetch(fixture->store, gb_key_at(&key, 1), NULL, NULL, NULL), -EINVAL);
    assert_int_equal(goblin_load(fixture->reader, gb_key_at(&key, 1), NULL, NULL, NULL), -EINVAL);
    goblin_buffer_free(NULL);
    assert_int_equal(goblin_string(NULL).len, 0);
}

static void load__takes_a_buffer_from_malloc(void **state)
{
    struct gb_fixture *fixture = *state;
    struct gb_key key;
    struct goblin_buffer value = {.data = malloc(2 * LARGE), .capacity = 2 * LARGE};
    open_with_large_values(fixture);
    assert_int_equal(goblin_load(fixture->reader, gb_key_at(&key, 1), &value, NULL, NULL),
                     GOBLIN_OK);
    assert_int_equal(value.len, LARGE);
    goblin_buffer_free(&value);
}

static void return_memory__of_more_than_was_lent_is_harmless(void **state)
{
    struct gb_fixture *fixture = *state;
    open_with_large_values(fixture);
    goblin_return_memory(fixture->store, GB_MIB);
    assert_true(gb_fixture_stats(fixture).memory_used_bytes <= fixture->options.memory_bytes);
    assert_int_equal(gb_fixture_put(fixture, 3, LARGE, 3), GOBLIN_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(close__with_a_reader_or_a_writer_leaves_the_store_open),
        GB_ON_BOTH_PATHS(close__does_not_count_the_writers_of_the_store_itself),
        GB_ON_BOTH_PATHS(close__succeeds_right_after_an_open),
        GB_ON_BOTH_PATHS(release__may_be_repeated),
        GB_ON_BOTH_PATHS(load__takes_a_buffer_from_malloc),
        GB_ON_BOTH_PATHS(null__buffers_are_refused),
        GB_ON_BOTH_PATHS(return_memory__of_more_than_was_lent_is_harmless),
        GB_ON_BOTH_PATHS(null__bytes_are_refused),
        GB_ON_BOTH_PATHS(null__directories_are_refused),
        GB_ON_BOTH_PATHS(null__is_a_valid_callback_for_findings),
        GB_ON_BOTH_PATHS(held_chunks__end_a_get_that_cannot_continue),
        GB_ON_BOTH_PATHS(held_chunks__let_a_load_and_a_scan_return),
    };
    (void)alarm(PATIENCE_S); /* a call that never returns fails the test */
    return gb_fixture_run("mistakes", tests);
}
