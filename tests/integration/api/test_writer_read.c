/* Reading a value back while it is being written. */
#include <errno.h>
#include <stdlib.h>

#include "base/rng.h"
#include "lib/fixture.h"
#include "lib/pattern.h"

#define SIZE       (5 * GB_MIB + 777)
#define PIECE_MOST 300000u

static void check_reads(struct gb_fixture *fixture, uint64_t announced)
{
    const struct goblin_put_options options = {.meta = GOBLIN_LITERAL("metadata")};
    struct goblin_writer *writer = NULL;
    struct gb_key key;
    unsigned char *bytes = malloc(SIZE);
    assert_non_null(bytes);
    assert_int_equal(
        goblin_writer_begin(&writer, fixture->store, gb_key_at(&key, 1), announced, &options),
        GOBLIN_OK);
    uint64_t draws = announced;
    for (uint64_t written = 0; written < SIZE;) {
        size_t len = gb_min(gb_rng_mix(++draws) % PIECE_MOST + 1, SIZE - written);
        gb_pattern_fill(bytes, len, 7, written);
        assert_int_equal(goblin_writer_write(writer, bytes, len), GOBLIN_OK);
        written += len;
        for (unsigned i = 0; i < 4; i++) {
            uint64_t offset = i == 0 ? written - len : gb_rng_mix(++draws) % written;
            len = gb_min(gb_rng_mix(++draws) % (2 * (uint64_t)PIECE_MOST), written - offset);
            assert_int_equal(goblin_writer_read(writer, offset, bytes, len), GOBLIN_OK);
            assert_true(gb_pattern_holds(bytes, len, 7, offset));
        }
        assert_int_equal(goblin_writer_read(writer, written, bytes, 1), -EINVAL);
    }
    assert_int_equal(goblin_writer_read(writer, 0, bytes, SIZE), GOBLIN_OK);
    assert_true(gb_pattern_holds(bytes, SIZE, 7, 0));
    assert_int_equal(goblin_writer_commit(writer, NULL), GOBLIN_OK);
    gb_fixture_expect(fixture, 1, SIZE, 7);
    free(bytes);
}

static void any_range__is_read_from_extents_and_blocks(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.segment_bytes = 2 * GB_MIB;
    fixture->options.write_block_bytes = 128 * GB_KIB;
    gb_fixture_open(fixture);
    check_reads(fixture, SIZE);
    check_reads(fixture, GOBLIN_SIZE_UNKNOWN);
}

static void refused_value__stays_readable(void **state)
{
    struct gb_fixture *fixture = *state;
    const struct goblin_put_options options = {.condition = GOBLIN_IF_VERSION, .if_version = 9};
    static unsigned char bytes[PIECE_MOST];
    struct gb_key key;
    gb_fixture_open(fixture);
    /* The condition refuses the first two values, and the store's size the last. */
    const uint64_t sizes[] = {PIECE_MOST, SIZE, UINT64_MAX};
    for (unsigned i = 0; i < 3; i++) {
        struct goblin_writer *writer = NULL;
        int rc = goblin_writer_begin(&writer, fixture->store, gb_key_at(&key, 1),
                                     GOBLIN_SIZE_UNKNOWN, &options);
        uint64_t written = 0;
        while (rc == GOBLIN_OK && written < sizes[i]) {
            gb_pattern_fill(bytes, sizeof(bytes), 7, written);
            rc = goblin_writer_write(writer, bytes, sizeof(bytes));
            written += rc == GOBLIN_OK ? sizeof(bytes) : 0;
        }
        assert_int_equal(rc, sizes[i] == UINT64_MAX ? -ENOSPC : GOBLIN_OK);
        assert_int_not_equal(goblin_writer_try_commit(writer, NULL), GOBLIN_OK);
        assert_true(goblin_writer_write(writer, bytes, 1) < 0);
        for (uint64_t at = 0; at < written; at += sizeof(bytes)) {
            assert_int_equal(goblin_writer_read(writer, at, bytes, sizeof(bytes)), GOBLIN_OK);
            assert_true(gb_pattern_holds(bytes, sizeof(bytes), 7, at));
        }
        goblin_writer_abort(writer);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(any_range__is_read_from_extents_and_blocks),
        GB_ON_BOTH_PATHS(refused_value__stays_readable),
    };
    return gb_fixture_run("writer_read", tests);
}
