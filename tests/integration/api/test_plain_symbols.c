/* Bindings call each symbol with the struct layouts of the release that introduced it. Each struct
 * here ends at an inaccessible page, so the library cannot touch a later field. */
#define GOBLIN_NO_INLINE
#define GOBLIN_SYMBOL(name)

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <goblin/backup.h>
#include <goblin/hit_ratio.h>
#include <goblin/resize.h>

#include "engine/abi/released.h"
#include "lib/fixture.h"

/* The sizes in release 0.2, on 64-bit systems. */
enum {
    OPTIONS_BYTES = 192,
    RESIZE_OPTIONS_BYTES = 48,
    BACKUP_OPTIONS_BYTES = 32,
    RESTORE_OPTIONS_BYTES = 40,
    BACKUP_RESULT_BYTES = 24,
};

/* Those that had grown by release 0.4. */
enum {
    V4_OPTIONS_BYTES = 216,
    V4_RESIZE_OPTIONS_BYTES = 64,
    V4_STATS_BYTES = 728,
};

/* Those that were new or had grown in release 0.5. */
enum {
    V5_STATS_BYTES = 736,
    HIT_REPORT_BYTES = 112,
};

/* The one that had grown in release 0.6. */
enum { V6_OPTIONS_BYTES = V4_OPTIONS_BYTES + 8 };

struct stream {
    unsigned char bytes[4096];
    size_t written;
    size_t read;
};

/* The mapping lasts until the test program ends. */
static void *copy_to_page_end(const void *from, size_t size)
{
    if (sizeof(void *) != 8) {
        skip();
    }
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    char *pages = mmap(NULL, 2 * page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert_true(pages != MAP_FAILED);
    assert_int_equal(mprotect(pages + page, page, PROT_NONE), 0);
    return memcpy(pages + page - size, from, size);
}

static int write_stream(void *arg, const void *data, size_t len)
{
    struct stream *stream = arg;
    if (len > sizeof(stream->bytes) - stream->written) {
        return -ENOSPC;
    }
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

static void resize__reads_only_the_fields_of_its_release(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    gb_fixture_close(fixture);
    fixture->options.size_bytes *= 2;
    const struct goblin_resize_options options = {
        .store = copy_to_page_end(&fixture->options, OPTIONS_BYTES)};
    assert_int_equal(goblin_resize(copy_to_page_end(&options, RESIZE_OPTIONS_BYTES), NULL),
                     GOBLIN_OK);
}

static void backup_and_restore__use_only_the_fields_of_their_release(void **state)
{
    struct gb_fixture *fixture = *state;
    struct stream stream = {.written = 0};
    const struct goblin_backup_options backup = {.write = write_stream, .arg = &stream};
    const struct goblin_restore_options restore = {
        .read = read_stream, .arg = &stream, .overwrite = true};
    const struct goblin_backup_result none = {.objects = 0};
    struct goblin_backup_result *saved = copy_to_page_end(&none, BACKUP_RESULT_BYTES);
    struct goblin_backup_result *restored = copy_to_page_end(&none, BACKUP_RESULT_BYTES);
    gb_fixture_open(fixture);
    assert_int_equal(
        goblin_put(fixture->store, GOBLIN_LITERAL("key"), GOBLIN_LITERAL("value"), NULL, NULL),
        GOBLIN_OK);
    assert_int_equal(
        goblin_backup(fixture->store, copy_to_page_end(&backup, BACKUP_OPTIONS_BYTES), saved, NULL),
        GOBLIN_OK);
    assert_int_equal(goblin_restore(fixture->store,
                                    copy_to_page_end(&restore, RESTORE_OPTIONS_BYTES), restored,
                                    NULL),
                     GOBLIN_OK);
    assert_int_equal(saved->objects, 1);
    assert_int_equal(restored->objects, 1);
}

static void v4_symbols__use_exactly_the_fields_of_their_release(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_options *options = copy_to_page_end(&fixture->options, V4_OPTIONS_BYTES);
    options->record_bytes = 1;
    goblin_options_init_v4(options);
    assert_int_equal(options->record_bytes, 0);

    memcpy(options, &fixture->options, V4_OPTIONS_BYTES);
    options->index = GOBLIN_INDEX_PACKED;
    assert_int_equal(goblin_options_check_v4(options, NULL), GOBLIN_OK);
    assert_int_equal(goblin_open_v4(&fixture->store, options, NULL), GOBLIN_OK);
    const struct goblin_stats none = {.gets = 0};
    struct goblin_stats *stats = copy_to_page_end(&none, V4_STATS_BYTES);
    goblin_stats_v4(fixture->store, stats);
    assert_int_equal(stats->packed_index, 1);
    size_t count = 0;
    assert_non_null(goblin_stats_fields_v4(&count));
    assert_int_equal(count, V4_STATS_BYTES / sizeof(uint64_t));
    gb_fixture_close(fixture);

    const struct goblin_check_options check = {.store = options};
    struct goblin_check_result found;
    assert_int_equal(goblin_check_v4(&check, &found, NULL), GOBLIN_OK);

    options->size_bytes *= 2;
    struct goblin_resize_result result = {.dropped = UINT64_MAX};
    const struct goblin_resize_options resize = {.store = options, .result = &result};
    assert_int_equal(goblin_resize_v4(copy_to_page_end(&resize, V4_RESIZE_OPTIONS_BYTES), NULL),
                     GOBLIN_OK);
    assert_int_equal(result.dropped, 0);
}

static void v5_symbols__use_exactly_the_fields_of_their_release(void **state)
{
    struct gb_fixture *fixture = *state;
    assert_int_equal(goblin_open_v4(&fixture->store, &fixture->options, NULL), GOBLIN_OK);
    const struct goblin_stats unset = {.memory_fill_permille = UINT64_MAX};
    struct goblin_stats *stats = copy_to_page_end(&unset, V5_STATS_BYTES);
    goblin_stats_v5(fixture->store, stats);
    assert_in_range(stats->memory_fill_permille, 0, 1000);
    size_t count = 0;
    assert_non_null(goblin_stats_fields_v5(&count));
    assert_int_equal(count, V5_STATS_BYTES / sizeof(uint64_t));

    const struct goblin_hit_report stale = {.has_curve = true};
    struct goblin_hit_report *report = copy_to_page_end(&stale, HIT_REPORT_BYTES);
    goblin_hit_report(fixture->store, report);
    assert_false(report->has_curve);
}

static void v6_symbols__use_exactly_the_fields_of_their_release(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_options *options = copy_to_page_end(&fixture->options, V6_OPTIONS_BYTES);
    options->shrink_reserve = true;
    goblin_options_init_v6(options);
    assert_false(options->shrink_reserve);

    memcpy(options, &fixture->options, V6_OPTIONS_BYTES);
    assert_int_equal(goblin_options_check_v6(options, NULL), GOBLIN_OK);
    assert_int_equal(goblin_open_v6(&fixture->store, options, NULL), GOBLIN_OK);
    gb_fixture_close(fixture);

    const struct goblin_check_options check = {.store = options};
    struct goblin_check_result found;
    assert_int_equal(goblin_check_v6(&check, &found, NULL), GOBLIN_OK);

    options->size_bytes *= 2;
    const struct goblin_resize_options resize = {.store = options};
    assert_int_equal(goblin_resize_v6(copy_to_page_end(&resize, V4_RESIZE_OPTIONS_BYTES), NULL),
                     GOBLIN_OK);
}

#define ON_A_STORE(test)                                                                           \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_A_STORE(resize__reads_only_the_fields_of_its_release),
        ON_A_STORE(backup_and_restore__use_only_the_fields_of_their_release),
        ON_A_STORE(v4_symbols__use_exactly_the_fields_of_their_release),
        ON_A_STORE(v5_symbols__use_exactly_the_fields_of_their_release),
        ON_A_STORE(v6_symbols__use_exactly_the_fields_of_their_release),
    };
    return cmocka_run_group_tests_name("plain_symbols", tests, NULL, NULL);
}
