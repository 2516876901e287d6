/* <goblin/backup.h>: stores that change during a backup, and what a restore promises. */
#include <errno.h>
#include <string.h>

#include <goblin/backup.h>

#include "base/codec.h"
#include "lib/fixture.h"

#define LARGE (6 * GB_MIB + 5)

struct tape {
    struct gb_fixture *fixture;
    struct gb_outbuf bytes;
    size_t at;
    void (*meanwhile)(struct tape *tape);
    unsigned pages;
};

static int record(void *arg, const void *data, size_t len)
{
    struct tape *tape = arg;
    assert_true(len < 3 * GB_MIB);
    gb_codec_put_raw(&tape->bytes, (struct goblin_slice){data, len});
    tape->pages++;
    if (tape->meanwhile != NULL) {
        tape->meanwhile(tape);
    }
    return 0;
}

static int play(void *arg, void *buffer, size_t len, size_t *got)
{
    struct tape *tape = arg;
    *got = gb_min(gb_min(len, 70001), tape->bytes.len - tape->at);
    memcpy(buffer, tape->bytes.data + tape->at, *got);
    tape->at += *got;
    return 0;
}

static struct goblin_backup_result save(struct tape *tape)
{
    struct goblin_backup_result result;
    const struct goblin_backup_options options = {.write = record, .arg = tape};
    assert_int_equal(goblin_backup(tape->fixture->store, &options, &result, NULL), GOBLIN_OK);
    assert_int_equal(result.bytes, tape->bytes.len);
    return result;
}

static int restore(struct tape *tape, struct goblin *store)
{
    tape->at = 0;
    return goblin_restore(store, &(struct goblin_restore_options){.read = play, .arg = tape}, NULL,
                          NULL);
}

static void clear_and_restore(struct tape *tape)
{
    assert_int_equal(restore(tape, tape->fixture->store), -EEXIST);
    assert_int_equal(goblin_clear(tape->fixture->store), GOBLIN_OK);
    assert_int_equal(restore(tape, tape->fixture->store), GOBLIN_OK);
    gb_codec_free(&tape->bytes);
}

static void overwrite(struct tape *tape)
{
    assert_true(tape->pages < 50);
    assert_int_equal(gb_fixture_put(tape->fixture, 0, LARGE, 100 + tape->pages), GOBLIN_OK);
}

static void backup__has_one_value_of_an_object_that_keeps_changing(void **state)
{
    struct tape tape = {.fixture = *state, .meanwhile = overwrite};
    tape.fixture->options.size_bytes = 128 * GB_MIB;
    gb_fixture_open(tape.fixture);
    assert_int_equal(gb_fixture_put(tape.fixture, 0, LARGE, 1), GOBLIN_OK);
    assert_int_equal(save(&tape).objects, 1);
    clear_and_restore(&tape);
    gb_fixture_expect(tape.fixture, 0, LARGE, 1);
}

static void add_keys(struct tape *tape)
{
    for (uint64_t i = 0; tape->pages < 3 && i < 3000; i++) {
        assert_int_equal(gb_fixture_put(tape->fixture, UINT64_C(10000) * tape->pages + i, 1, i),
                         GOBLIN_OK);
    }
}

static void backup__has_every_key_while_the_index_grows(void **state)
{
    struct tape tape = {.fixture = *state, .meanwhile = add_keys};
    gb_fixture_open(tape.fixture);
    for (uint64_t i = 0; i < 400; i++) {
        assert_int_equal(gb_fixture_put(tape.fixture, i, i * 70, i), GOBLIN_OK);
    }
    assert_true(save(&tape).objects >= 400);
    clear_and_restore(&tape);
    for (uint64_t i = 0; i < 400; i++) {
        gb_fixture_expect(tape.fixture, i, i * 70, i);
    }
}

static void restore__keeps_versions_and_never_gives_them_again(void **state)
{
    struct tape tape = {.fixture = *state};
    const struct goblin_slice key = GOBLIN_LITERAL("key");
    const struct goblin_put_options options = {.version = UINT64_C(1) << 50, .marks = 5};
    struct goblin_info info;
    uint64_t version = 0;
    gb_fixture_open(tape.fixture);
    assert_int_equal(goblin_put(tape.fixture->store, key, key, &options, NULL), GOBLIN_OK);
    (void)save(&tape);
    clear_and_restore(&tape);
    gb_fixture_reopen(tape.fixture);
    assert_int_equal(goblin_stat(tape.fixture->store, key, &info), GOBLIN_OK);
    assert_int_equal(info.version, options.version);
    assert_int_equal(info.marks, 5);
    assert_int_equal(goblin_put(tape.fixture->store, key, key, NULL, &version), GOBLIN_OK);
    assert_true(version > options.version);
}

static void restore__refuses_every_cut_and_every_changed_bit(void **state)
{
    struct tape tape = {.fixture = *state};
    gb_fixture_open(tape.fixture);
    assert_int_equal(gb_fixture_put(tape.fixture, 1, 30, 1), GOBLIN_OK);
    const size_t len = save(&tape).bytes;
    for (size_t bit = 0; bit < 8 * len; bit++) {
        tape.bytes.data[bit / 8] ^= (unsigned char)(1u << bit % 8);
        assert_true(restore(&tape, NULL) < 0);
        tape.bytes.data[bit / 8] ^= (unsigned char)(1u << bit % 8);
    }
    for (tape.bytes.len = 0; tape.bytes.len < len; tape.bytes.len++) {
        assert_true(restore(&tape, NULL) < 0);
    }
    assert_int_equal(restore(&tape, NULL), GOBLIN_OK);
    gb_codec_free(&tape.bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(backup__has_one_value_of_an_object_that_keeps_changing),
        GB_ON_BOTH_PATHS(backup__has_every_key_while_the_index_grows),
        GB_ON_BOTH_PATHS(restore__keeps_versions_and_never_gives_them_again),
        GB_ON_BOTH_PATHS(restore__refuses_every_cut_and_every_changed_bit),
    };
    return gb_fixture_run("backup", tests);
}
