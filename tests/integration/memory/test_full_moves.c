/*
 * Stores whose memory is full of keys, with both indexes: a resize stays within the memory limit
 * and keeps the objects, a backup restores with the same limit, and an open with too little memory
 * names an amount that suffices.
 */
#include <errno.h>
#include <malloc.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/backup.h>
#include <goblin/resize.h>

#include "base/rng.h"
#include "base/units.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/maintenance.h"
#include "lib/fixture.h"

#define MEMORY       (24 * GB_MIB)
#define SIZE         (256 * GB_MIB)
#define KEY_WORDS    40u /* long keys, so that few fill the memory */
#define LARGE_BYTES  (300 * GB_KIB)
#define HEAP_BYTES   (3 * GB_MIB) /* stacks, code and buffers that no budget counts */
#define CHECKED_STEP 61u

static const enum goblin_index indexes[] = {GOBLIN_INDEX_HASHED, GOBLIN_INDEX_PACKED};
static unsigned char value_bytes[LARGE_BYTES + 8];

struct key {
    uint64_t words[KEY_WORDS];
};

static struct goblin_slice key_at(struct key *key, uint64_t number)
{
    for (unsigned i = 0; i < KEY_WORDS; i++) {
        key->words[i] = gb_rng_mix(number * KEY_WORDS + i);
    }
    return (struct goblin_slice){key->words, sizeof(key->words)};
}

static struct goblin_slice value_at(uint64_t number)
{
    memcpy(value_bytes, &number, sizeof(number));
    return (struct goblin_slice){value_bytes, number % 4001 == 7 ? LARGE_BYTES : 200};
}

static int put(struct gb_fixture *fixture, uint64_t number)
{
    struct key key;
    const struct goblin_put_options options = {.expires_ms =
                                                   number % 3 == 0 ? fixture->now_ms + 86400000 : 0,
                                               .flags = number % 5 == 0 ? 9 : 0,
                                               .meta = {"meta", number % 7 == 0 ? 4 : 0}};
    return goblin_put(fixture->store, key_at(&key, number), value_at(number), &options, NULL);
}

/* Creates a store in a new directory. */
static void create(struct gb_fixture *fixture, enum goblin_mode mode, enum goblin_index index)
{
    static unsigned serial;
    (void)snprintf(fixture->drive[0], sizeof(fixture->drive[0]), "%s/s%u", fixture->root, serial++);
    fixture->options.create = true;
    fixture->options.mode = mode;
    fixture->options.index = index;
    fixture->options.size_bytes = SIZE;
    fixture->options.segment_bytes = 0;
    fixture->options.memory_bytes = MEMORY;
    gb_fixture_open(fixture);
}

/* Puts keys until one is refused or evicted, and returns the number of puts. */
static uint64_t fill(struct gb_fixture *fixture)
{
    uint64_t count = 0;
    int rc = GOBLIN_OK;
    while (count % 256 != 0 || gb_fixture_stats(fixture).left_ram == 0) {
        rc = put(fixture, count);
        if (rc != GOBLIN_OK) {
            break;
        }
        count++;
    }
    assert_true(rc == GOBLIN_OK || rc == -ENOMEM);
    return count;
}

/* Checks a sample of the keys in [first, end), and returns how many of them are absent. */
static uint64_t count_absent(struct gb_fixture *fixture, uint64_t first, uint64_t end)
{
    struct goblin_buffer value = {.data = NULL};
    uint64_t absent = 0;
    for (uint64_t i = first; i < end; i++) {
        struct key key;
        if (i % CHECKED_STEP != 0 && value_at(i).len != LARGE_BYTES) {
            continue;
        }
        int rc = goblin_load(fixture->reader, key_at(&key, i), &value, NULL, NULL);
        if (rc == GOBLIN_MISS) {
            absent++;
        } else {
            assert_int_equal(rc, GOBLIN_OK);
            assert_int_equal(value.len, value_at(i).len);
            assert_memory_equal(value.data, value_at(i).data, value.len);
        }
    }
    goblin_buffer_free(&value);
    return absent;
}

/* ---- resizing -------------------------------------------------------------------------------- */

static uint64_t status_bytes(const char *name)
{
    char line[256];
    uint64_t bytes = 0;
    FILE *file = fopen("/proc/self/status", "re");
    assert_non_null(file);
    while (fgets(line, sizeof(line), file) != NULL) {
        if (strncmp(line, name, strlen(name)) == 0) {
            bytes = strtoull(line + strlen(name), NULL, 10) * GB_KIB;
        }
    }
    (void)fclose(file);
    return bytes;
}

/* Resets the peak of resident memory. Returns the resident bytes, or 0 if they mean nothing. */
static uint64_t reset_peak(void)
{
    /* A sanitizer replaces the allocator, and has resident memory of its own. */
    if (mallinfo2().arena == 0) {
        return 0;
    }
    (void)malloc_trim(0);
    FILE *file = fopen("/proc/self/clear_refs", "we");
    bool written = file != NULL && fputs("5", file) >= 0;
    return file != NULL && fclose(file) == 0 && written ? status_bytes("VmRSS:") : 0;
}

/* Resizes the closed store within its memory, opens it, and returns the dropped objects. */
static uint64_t resize(struct gb_fixture *fixture, uint64_t size_bytes, enum goblin_mode mode)
{
    struct goblin_resize_result result;
    struct goblin_error error;
    fixture->options.size_bytes = size_bytes;
    fixture->options.mode = mode;
    const struct goblin_resize_options options = {
        .store = &fixture->options, .mode = &mode, .result = &result};
    uint64_t before = reset_peak();
    if (goblin_resize(&options, &error) != GOBLIN_OK) {
        fail_msg("%s", error.text);
    }
    if (before != 0) {
        assert_in_range(status_bytes("VmHWM:") - before, 0, MEMORY + HEAP_BYTES);
    }
    gb_fixture_open(fixture);
    return result.dropped;
}

static void resize__keeps_all_keys_of_a_store_within_its_memory(void **state)
{
    struct gb_fixture *fixture = *state;
    for (unsigned i = 0; i < 2; i++) {
        create(fixture, GOBLIN_MODE_STORE, indexes[i]);
        uint64_t count = fill(fixture);
        gb_fixture_close(fixture);
        assert_int_equal(resize(fixture, 2 * SIZE, GOBLIN_MODE_STORE), 0);
        assert_int_equal(gb_fixture_stats(fixture).objects, count);
        assert_int_equal(gb_fixture_stats(fixture).packed_index, i);
        assert_int_equal(count_absent(fixture, 0, count), 0);
        gb_fixture_close(fixture);
        /* A size that is too small changes nothing. */
        struct goblin_options small = fixture->options;
        small.size_bytes = gb_align_up(count * 620, GB_MIB);
        assert_int_equal(goblin_resize(&(struct goblin_resize_options){.store = &small}, NULL),
                         -ENOSPC);
        gb_fixture_open(fixture);
        assert_int_equal(gb_fixture_stats(fixture).objects, count);
        gb_fixture_close(fixture);
    }
}

static void resize__keeps_what_fits_of_a_cache_within_its_memory(void **state)
{
    struct gb_fixture *fixture = *state;
    for (unsigned i = 0; i < 2; i++) {
        create(fixture, GOBLIN_MODE_CACHE, indexes[i]);
        uint64_t count = fill(fixture);
        gb_fixture_reopen(fixture);
        /* The maintenance thread could evict between the count and the close. */
        gb_maintenance_stop(fixture->store);
        uint64_t objects = gb_fixture_stats(fixture).objects;
        gb_fixture_close(fixture);
        uint64_t dropped = resize(fixture, 2 * SIZE, GOBLIN_MODE_CACHE);
        assert_in_range(dropped, 0, objects / 100);
        struct goblin_stats stats = gb_fixture_stats(fixture);
        assert_in_range(stats.objects + stats.left_ram, objects - objects / 50, objects);
        gb_fixture_close(fixture);
        assert_int_equal(resize(fixture, 2 * SIZE, GOBLIN_MODE_STORE), 0);
        objects = gb_fixture_stats(fixture).objects;
        gb_fixture_close(fixture);
        dropped = resize(fixture, 32 * GB_MIB, GOBLIN_MODE_CACHE);
        assert_int_equal(gb_fixture_stats(fixture).objects, objects - dropped);
        assert_in_range(dropped, 1, objects - objects / 4);
        assert_int_equal(count_absent(fixture, count - objects / 8, count), 0);
        gb_fixture_close(fixture);
    }
}

struct taking {
    struct goblin *store;
    uint64_t bytes;
    _Atomic bool ended;
};

static void *take_as_cleaner(void *arg)
{
    struct taking *taking = arg;
    struct goblin *store = taking->store;
    (void)gb_budget_take(store, GB_ACCOUNT_OTHER, taking->bytes, UINT64_MAX);
    taking->ended = true;
    return NULL;
}

/* The new store of a resize has less memory to spare than the cleaner's reserve. */
static void keys__keep_their_memory_while_the_cleaner_takes_its_reserve(void **state)
{
    struct gb_fixture *fixture = *state;
    create(fixture, GOBLIN_MODE_STORE, GOBLIN_INDEX_HASHED);
    struct goblin *store = fixture->store;
    uint64_t used = 0;
    for (uint64_t i = 0; used < MEMORY / 2; i++) {
        assert_int_equal(put(fixture, i), GOBLIN_OK);
        used = (uint64_t)store->arena.used * store->arena.block_bytes;
    }
    gb_maintenance_stop(store);
    /* The reserve is so large that the taker needs the clock hand, and waits for its lock. */
    used = (uint64_t)store->arena.used * store->arena.block_bytes;
    struct taking taking = {store, (uint64_t)gb_budget_arena_bytes(store) - used + 2 * GB_MIB,
                            false};
    struct gb_reserves reserves = store->budget.plan.reserves;
    reserves.read = 1;
    reserves.other = taking.bytes;
    gb_budget_reserve(store, reserves);
    uint64_t before = gb_budget_remaining_bytes(store);
    pthread_t thread;
    assert_int_equal(pthread_mutex_lock(&store->residency.lock), 0);
    assert_int_equal(pthread_create(&thread, NULL, take_as_cleaner, &taking), 0);
    while (store->residency.waiting_callers == 0 && !taking.ended) {
        (void)sched_yield();
    }
    bool waited = !taking.ended;
    uint64_t during = gb_budget_remaining_bytes(store);
    assert_int_equal(pthread_mutex_unlock(&store->residency.lock), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    store->budget.other -= taking.bytes;
    assert_true(waited && before > 0);
    assert_int_equal(during, before);
}

/* ---- restoring ------------------------------------------------------------------------------- */

static int write_file(void *arg, const void *data, size_t len)
{
    return fwrite(data, 1, len, arg) == len ? 0 : -EIO;
}

static int read_file(void *arg, void *data, size_t len, size_t *got)
{
    *got = fread(data, 1, len, arg);
    return 0;
}

static void restore__needs_no_more_memory_than_the_source(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_error error;
    for (unsigned i = 0; i < 4; i++) {
        enum goblin_mode mode = i < 2 ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
        create(fixture, mode, indexes[i % 2]);
        uint64_t count = fill(fixture);
        /* An earlier release reserved less, so its stores have more keys. */
        if (mode == GOBLIN_MODE_STORE) {
            fixture->options.memory_bytes = 2 * MEMORY;
            gb_fixture_reopen(fixture);
            for (uint64_t end = count + count / 16; count < end; count++) {
                assert_int_equal(put(fixture, count), GOBLIN_OK);
            }
            fixture->options.memory_bytes = MEMORY;
            gb_fixture_reopen(fixture);
        }
        goblin_reader_destroy(fixture->reader);
        fixture->reader = NULL;
        FILE *file = tmpfile();
        struct goblin_backup_result backup;
        const struct goblin_backup_options to = {.write = write_file, .arg = file};
        assert_int_equal(goblin_backup(fixture->store, &to, &backup, NULL), GOBLIN_OK);
        gb_fixture_close(fixture);
        assert_int_equal(fseek(file, 0, SEEK_SET), 0);
        create(fixture, mode, indexes[i % 2]);
        const struct goblin_restore_options from = {.read = read_file, .arg = file};
        if (goblin_restore(fixture->store, &from, NULL, &error) != GOBLIN_OK) {
            fail_msg("round %u: %s", i, error.text);
        }
        (void)fclose(file);
        if (mode == GOBLIN_MODE_STORE) {
            assert_in_range(gb_fixture_stats(fixture).memory_used_bytes, 0, MEMORY);
            gb_fixture_reopen(fixture);
            assert_int_equal(gb_fixture_stats(fixture).objects, count);
            assert_int_equal(count_absent(fixture, 0, count), 0);
        }
        gb_fixture_close(fixture);
    }
}

/* ---- too little memory ----------------------------------------------------------------------- */

static uint64_t amount_after(const char *text, const char *phrase)
{
    char amount[GB_UNITS_TEXT] = "";
    uint64_t bytes = 0;
    assert_non_null(strstr(text, phrase));
    assert_int_equal(sscanf(strstr(text, phrase) + strlen(phrase), "%31[0-9KMG]", amount), 1);
    assert_int_equal(gb_units_parse_size(amount, &bytes), 0);
    return bytes;
}

static void open__names_the_memory_that_the_keys_need(void **state)
{
    struct gb_fixture *fixture = *state;
    struct goblin_error error;
    for (unsigned i = 0; i < 4; i++) {
        create(fixture, GOBLIN_MODE_STORE, indexes[i % 2]);
        uint64_t count = fill(fixture);
        if (i < 2) {
            gb_fixture_close(fixture);
        } else {
            assert_int_equal(goblin_sync(fixture->store), GOBLIN_OK);
            goblin_reader_destroy(fixture->reader);
            gb_store_abandon(fixture->store);
            fixture->reader = NULL;
            fixture->store = NULL;
        }
        fixture->options.memory_bytes = 8 * GB_MIB;
        assert_int_equal(gb_fixture_try_open(fixture, &error), -ENOMEM);
        fixture->options.memory_bytes = amount_after(error.text, "increase the memory limit to ");
        assert_in_range(fixture->options.memory_bytes, MEMORY / 4 * 3, MEMORY / 4 * 5);
        fixture->log_len = 0;
        gb_fixture_open(fixture);
        assert_false(gb_fixture_logged(fixture, "too little"));
        assert_int_equal(count_absent(fixture, 0, count), 0);
        assert_int_equal(put(fixture, count), GOBLIN_OK);
        gb_fixture_close(fixture);
        /* The keys fit, but the buffers for normal work do not. */
        fixture->options.memory_bytes = MEMORY / 8 * 7;
        gb_fixture_open(fixture);
        assert_true(gb_fixture_logged(fixture, "too little"));
        assert_in_range(amount_after(fixture->log, "the store needs a limit of "),
                        MEMORY / 8 * 7 + 1, MEMORY / 4 * 5);
        gb_fixture_close(fixture);
    }
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(resize__keeps_all_keys_of_a_store_within_its_memory),
        TEST(resize__keeps_what_fits_of_a_cache_within_its_memory),
        TEST(keys__keep_their_memory_while_the_cleaner_takes_its_reserve),
        TEST(restore__needs_no_more_memory_than_the_source),
        TEST(open__names_the_memory_that_the_keys_need),
    };
    return gb_fixture_run("full_moves", tests);
}
