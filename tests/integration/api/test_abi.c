/* Bindings for other releases: their structs are shorter or longer than the library's. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <goblin/backup.h>
#include <goblin/batch.h>
#include <goblin/check.h>
#include <goblin/eviction.h>
#include <goblin/resize.h>
#include <goblin/scan.h>

#include "lib/fixture.h"

#define KEY    GOBLIN_LITERAL("key")
#define VALUE  GOBLIN_LITERAL("value")
#define CANARY 0xa5

/* A struct as a later release may have it. */
#define LONGER(type)                                                                               \
    struct {                                                                                       \
        struct type known;                                                                         \
        uint64_t later;                                                                            \
    }

static void expect_canaries(const void *memory, size_t from, size_t to)
{
    for (size_t i = from; i < to; i++) {
        assert_int_equal(((const unsigned char *)memory)[i], CANARY);
    }
}

static void version__is_that_of_the_headers(void **state)
{
    (void)state;
    char text[32];
    (void)snprintf(text, sizeof(text), "%d.%d.%d", GOBLIN_VERSION_MAJOR, GOBLIN_VERSION_MINOR,
                   GOBLIN_VERSION_PATCH);
    assert_string_equal(goblin_version(), text);
    assert_int_equal(goblin_version_number(), GOBLIN_VERSION_NUMBER);
}

static void shorter_outputs__are_not_overrun(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    assert_int_equal(goblin_put(fixture->store, KEY, VALUE, NULL, NULL), GOBLIN_OK);

    struct goblin_stats stats;
    size_t size = offsetof(struct goblin_stats, put_bytes);
    memset(&stats, CANARY, sizeof(stats));
    goblin_stats_sized(fixture->store, &stats, size);
    assert_int_equal(stats.puts, 1);
    expect_canaries(&stats, size, sizeof(stats));
    size_t count = 0;
    const struct goblin_stats_field *fields = goblin_stats_fields_sized(&count, size);
    assert_string_equal(fields[count - 1].name, "puts");

    struct goblin_info info[3];
    struct goblin_buffer buffer = {};
    const struct goblin_amendment amendment = {.marks_set = 1};
    size = offsetof(struct goblin_info, version);
    memset(info, CANARY, sizeof(info));
    assert_int_equal(goblin_stat_sized(fixture->store, KEY, &info[0], size), GOBLIN_OK);
    assert_int_equal(goblin_load_sized(fixture->reader, KEY, &buffer, &info[1], NULL, size),
                     GOBLIN_OK);
    assert_int_equal(
        goblin_amend_sized(fixture->store, KEY, &amendment, &info[2], sizeof(amendment), size),
        GOBLIN_OK);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(info[i].size, VALUE.len);
        expect_canaries(&info[i], size, sizeof(info[i]));
    }
    goblin_buffer_free(&buffer);
    gb_fixture_close(fixture);

    const struct goblin_check_options check = {.store = &fixture->options};
    struct goblin_check_result result;
    size = offsetof(struct goblin_check_result, bytes);
    memset(&result, CANARY, sizeof(result));
    assert_int_equal(
        goblin_check_sized(&check, &result, NULL, sizeof(check), sizeof(fixture->options), size),
        GOBLIN_OK);
    assert_int_equal(result.objects, 1);
    expect_canaries(&result, size, sizeof(result));
}

static void shorter_inputs__count_as_zero_behind_their_end(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    struct goblin_put_options options = {.flags = 7};
    size_t size = offsetof(struct goblin_put_options, marks);
    memset((unsigned char *)&options + size, CANARY, sizeof(options) - size);
    assert_int_equal(goblin_put(fixture->store, KEY, VALUE, &options, NULL), -EINVAL);
    assert_int_equal(goblin_put_sized(fixture->store, KEY, VALUE, &options, NULL, size), GOBLIN_OK);
    struct goblin_info info;
    assert_int_equal(goblin_stat(fixture->store, KEY, &info), GOBLIN_OK);
    assert_int_equal(info.flags, 7);
    assert_int_equal(info.marks, 0);
    assert_int_equal(goblin_delete_sized(fixture->store, KEY, &options, size), GOBLIN_OK);
}

static void longer_structs__work_unless_an_unknown_field_is_set(void **state)
{
    struct gb_fixture *fixture = *state;
    LONGER(goblin_options) options = {.known = fixture->options, .later = 1};
    struct goblin_error error;
    assert_int_equal(goblin_open_sized(&fixture->store, &options.known, &error, sizeof(options)),
                     -E2BIG);
    assert_non_null(strstr(error.text, goblin_version()));
    options.later = 0;
    assert_int_equal(goblin_open_sized(&fixture->store, &options.known, &error, sizeof(options)),
                     GOBLIN_OK);
    LONGER(goblin_put_options) put = {.later = 1};
    assert_int_equal(goblin_put_sized(fixture->store, KEY, VALUE, &put.known, NULL, sizeof(put)),
                     -E2BIG);
    LONGER(goblin_stats) stats = {.later = 1};
    goblin_stats_sized(fixture->store, &stats.known, sizeof(stats));
    assert_int_equal(stats.known.objects, 0);
    assert_int_equal(stats.later, 0);
}

static int count_bytes(void *arg, const struct goblin_chunk *chunk)
{
    *(size_t *)arg += chunk->len;
    return GOBLIN_CHUNK_DONE;
}

static void arrays__are_walked_by_the_callers_size(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    LONGER(goblin_put_options) put = {.known = {.version = 77}};
    LONGER(goblin_change)
    changes[2] = {
        {.known = {.key = KEY, .value = VALUE}},
        {.known = {.key = VALUE, .value = KEY, .options = &put.known}},
    };
    const size_t sizes[2] = {sizeof(changes[0]), sizeof(put)};
    size_t which = 0;
    assert_int_equal(goblin_batch_commit_sized(fixture->store, &changes[0].known, 2,
                                               GOBLIN_DURABILITY_NONE, &which, sizes),
                     GOBLIN_OK);
    assert_int_equal(changes[1].known.version, 77);
    put.later = 1;
    assert_int_equal(goblin_batch_commit_sized(fixture->store, &changes[0].known, 2,
                                               GOBLIN_DURABILITY_NONE, &which, sizes),
                     -E2BIG);
    assert_int_equal(which, 1);
    which = 0;
    assert_int_equal(
        goblin_batch_try_commit_sized(fixture->store, &changes[0].known, 2, &which, sizes), -E2BIG);
    assert_int_equal(which, 1);

    size_t lens[2] = {};
    int results[2];
    LONGER(goblin_request)
    requests[2] = {
        {.known = {.key = KEY, .on_chunk = count_bytes, .arg = &lens[0]}},
        {.known = {.key = VALUE, .on_chunk = count_bytes, .arg = &lens[1]}},
    };
    assert_int_equal(
        goblin_get_many_sized(fixture->reader, &requests[0].known, 2, results, sizeof(requests[0])),
        GOBLIN_OK);
    assert_int_equal(lens[0], VALUE.len);
    assert_int_equal(lens[1], KEY.len);
}

/* An eviction as a release with an info of two fields would have had it. */
struct shorter_eviction {
    struct goblin_slice key;
    uint64_t size;
    uint64_t version;
    int64_t now_ms;
    enum goblin_eviction_cause cause;
};

static void note_eviction(void *arg, const struct goblin_eviction *eviction)
{
    memcpy(arg, eviction, sizeof(struct shorter_eviction));
}

static void evictions__follow_the_callers_size_of_an_info(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.size_bytes = 16 * GB_MIB;
    gb_fixture_open(fixture);
    struct shorter_eviction last = {.size = 0};
    goblin_watch_evictions_sized(fixture->store, note_eviction, &last,
                                 offsetof(struct goblin_info, expires_ms));
    for (uint64_t number = 0; number < 400; number++) {
        assert_int_equal(gb_fixture_put(fixture, number, 60000, number), GOBLIN_OK);
    }
    goblin_watch_evictions(fixture->store, NULL, NULL);
    assert_int_equal(last.size, 60000);
    assert_int_equal(last.now_ms, atomic_load(&fixture->now_ms));
    assert_int_equal(last.cause, GOBLIN_EVICTION_DISK);
}

struct stream {
    unsigned char bytes[4096];
    size_t written;
    size_t read;
};

static int write_stream(void *arg, const void *data, size_t len)
{
    struct stream *stream = arg;
    assert_true(len <= sizeof(stream->bytes) - stream->written);
    memcpy(stream->bytes + stream->written, data, len);
    stream->written += len;
    return 0;
}

static int read_stream(void *arg, void *buffer, size_t len, size_t *got)
{
    struct stream *stream = arg;
    *got = (size_t)gb_min(len, stream->written - stream->read);
    memcpy(buffer, stream->bytes + stream->read, *got);
    stream->read += *got;
    return 0;
}

static void backup_restore_and_resize__keep_to_the_callers_sizes(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    assert_int_equal(goblin_put(fixture->store, KEY, VALUE, NULL, NULL), GOBLIN_OK);
    struct stream stream = {};
    const struct goblin_backup_options backup = {.write = write_stream, .arg = &stream};
    const struct goblin_restore_options restore = {
        .read = read_stream, .arg = &stream, .overwrite = true};
    struct goblin_backup_result results[2];
    const size_t size = offsetof(struct goblin_backup_result, bytes);
    memset(results, CANARY, sizeof(results));
    assert_int_equal(
        goblin_backup_sized(fixture->store, &backup, &results[0], NULL, sizeof(backup), size),
        GOBLIN_OK);
    assert_int_equal(
        goblin_restore_sized(fixture->store, &restore, &results[1], NULL, sizeof(restore), size),
        GOBLIN_OK);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(results[i].objects, 1);
        expect_canaries(&results[i], size, sizeof(results[i]));
    }
    gb_fixture_close(fixture);

    fixture->options.size_bytes *= 2;
    struct goblin_resize_result unseen;
    memset(&unseen, CANARY, sizeof(unseen));
    const struct goblin_resize_options resize = {.store = &fixture->options, .result = &unseen};
    assert_int_equal(goblin_resize_sized(&resize, NULL,
                                         offsetof(struct goblin_resize_options, result),
                                         sizeof(fixture->options)),
                     GOBLIN_OK);
    expect_canaries(&unseen, 0, sizeof(unseen));
}

#define ON_A_STORE(test)                                                                           \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(version__is_that_of_the_headers),
        ON_A_STORE(shorter_outputs__are_not_overrun),
        ON_A_STORE(backup_restore_and_resize__keep_to_the_callers_sizes),
        ON_A_STORE(shorter_inputs__count_as_zero_behind_their_end),
        ON_A_STORE(longer_structs__work_unless_an_unknown_field_is_set),
        ON_A_STORE(arrays__are_walked_by_the_callers_size),
        ON_A_STORE(evictions__follow_the_callers_size_of_an_info),
    };
    return cmocka_run_group_tests_name("abi", tests, NULL, NULL);
}
