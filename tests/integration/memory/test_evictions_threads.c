/* Evictions told while everything runs: each once, with its key, and to none who has left. */
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <goblin/eviction.h>

#include "lib/fixture.h"
#include "lib/sanitized.h"

#define WRITERS 3u

/* Who watches, and what he was told. The store calls one at a time; atomic is what the test reads
 * meanwhile. */
struct watch {
    uint64_t keys;
    _Atomic unsigned char *told; /* how often, by the key's number */
    _Atomic uint64_t count;
    _Atomic uint64_t causes[3];
    uint64_t wrong;
    bool over; /* nobody is to be told any more */
};

struct writers {
    struct gb_fixture *fixture;
    uint64_t each;
    size_t size;
    _Atomic unsigned next;
    _Atomic unsigned wrong;
    _Atomic unsigned running;
};

static void evicted(void *arg, const struct goblin_eviction *eviction)
{
    struct watch *watch = arg;
    char text[32] = "";
    memcpy(text, eviction->key.data, gb_min(eviction->key.len, sizeof(text) - 1));
    uint64_t number = strtoull(text + strlen("key/"), NULL, 10);
    bool known = strncmp(text, "key/", 4) == 0 && number < watch->keys;
    if (known) {
        watch->told[number]++;
    }
    watch->wrong += !known || watch->over || eviction->info.version == 0;
    watch->causes[eviction->cause]++;
    atomic_fetch_add(&watch->count, 1);
}

/* Puts keys that nobody else puts, each once. */
static void *write_keys(void *arg)
{
    struct writers *writers = arg;
    uint64_t first = atomic_fetch_add(&writers->next, 1) * writers->each;
    for (uint64_t i = first; i < first + writers->each; i++) {
        writers->wrong += gb_fixture_put(writers->fixture, i, writers->size, i) != GOBLIN_OK;
        if (i % 3 == 0) {
            struct gb_key key;
            struct goblin_info info;
            writers->wrong += goblin_stat(writers->fixture->store, gb_key_at(&key, i), &info) < 0;
        }
    }
    atomic_fetch_sub(&writers->running, 1);
    return NULL;
}

static void begin(struct writers *writers, pthread_t threads[WRITERS])
{
    atomic_store(&writers->running, WRITERS);
    for (unsigned i = 0; i < WRITERS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, write_keys, writers), 0);
    }
}

static void end(struct writers *writers, const pthread_t threads[WRITERS])
{
    for (unsigned i = 0; i < WRITERS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    assert_int_equal(writers->wrong, 0);
}

static uint64_t evictions(const struct goblin_stats *stats)
{
    return stats->left_disk + stats->left_ram + stats->left_admission;
}

static bool counted_as_told(struct gb_fixture *fixture, const struct watch *watch)
{
    const struct goblin_stats stats = gb_fixture_stats(fixture);
    return watch->causes[GOBLIN_EVICTION_DISK] == stats.left_disk &&
           watch->causes[GOBLIN_EVICTION_RAM] == stats.left_ram &&
           watch->causes[GOBLIN_EVICTION_ADMISSION] == stats.left_admission;
}

/* The first key of which what was told does not agree with whether it is there; `keys`: none. */
static uint64_t first_wrong(struct gb_fixture *fixture, const struct watch *watch)
{
    for (uint64_t i = 0; i < watch->keys; i++) {
        struct gb_key key;
        struct goblin_info info;
        int rc = goblin_stat(fixture->store, gb_key_at(&key, i), &info);
        if (atomic_load(&watch->told[i]) != (rc == GOBLIN_MISS)) {
            return i;
        }
    }
    return watch->keys;
}

/* The keys that were told are those that are not there. Objects may go on leaving for a while, and
 * one is told, removed and counted at three moments; but what was told wrongly stays wrong. */
static void check_told(struct gb_fixture *fixture, struct watch *watch)
{
    for (unsigned tries = 0;; tries++) {
        uint64_t wrong = first_wrong(fixture, watch);
        if (wrong == watch->keys && counted_as_told(fixture, watch)) {
            return;
        }
        if (tries == 1000 && wrong < watch->keys) {
            fail_msg("key %llu was told %d times", (unsigned long long)wrong, watch->told[wrong]);
        } else if (tries == 1000) {
            fail_msg("%llu were told, but others counted", (unsigned long long)watch->count);
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    }
}

static void run(struct gb_fixture *fixture, uint64_t each, size_t size, struct watch *watch)
{
    fixture->options.mode = GOBLIN_MODE_CACHE;
    gb_fixture_open(fixture);
    struct writers writers = {.fixture = fixture, .each = each, .size = size};
    *watch = (struct watch){.keys = WRITERS * each, .told = calloc(WRITERS * each, 1)};
    assert_non_null(watch->told);
    goblin_watch_evictions(fixture->store, evicted, watch);
    pthread_t threads[WRITERS];
    begin(&writers, threads);
    end(&writers, threads);
    check_told(fixture, watch);
    goblin_watch_evictions(fixture->store, NULL, NULL);
    assert_int_equal(watch->wrong, 0);
    free((void *)watch->told);
}

static void a_full_disk__is_told_of_key_by_key(void **state)
{
    struct gb_fixture *fixture = *state;
    struct watch watch;
    fixture->options.size_bytes = 32 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    run(fixture, 4000, 6000, &watch);
    assert_true(watch.causes[GOBLIN_EVICTION_DISK] > 1000);
}

static void what_is_not_admitted__is_told_of_key_by_key(void **state)
{
    struct gb_fixture *fixture = *state;
    struct watch watch;
    fixture->options.size_bytes = 48 * GB_MIB;
    fixture->options.memory_bytes = 16 * GB_MIB;
    fixture->options.admit = GOBLIN_ADMIT_SECOND;
    run(fixture, 3000, 6000, &watch);
    assert_true(watch.causes[GOBLIN_EVICTION_ADMISSION] > 1000);
}

static void too_many_keys__are_told_of_key_by_key(void **state)
{
    struct gb_fixture *fixture = *state;
    struct watch watch;
    fixture->options.size_bytes = 256 * GB_MIB;
    fixture->options.memory_bytes = 8 * GB_MIB;
    run(fixture, 50000, 16, &watch);
    assert_true(watch.causes[GOBLIN_EVICTION_RAM] > 1000);
}

/* Watches follow each other, and the test looks at what one was told as soon as the next is there:
 * the thread sanitizer would see a call that is still under way. */
static void who_has_left__is_told_nothing(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_CACHE;
    fixture->options.size_bytes = 32 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    gb_fixture_open(fixture);
    struct writers writers = {
        .fixture = fixture, .each = GB_SANITIZED ? 6000 : 12000, .size = 6000};
    uint64_t keys = WRITERS * writers.each;
    _Atomic unsigned char *told = calloc(keys, 1);
    assert_non_null(told);
    struct watch watches[2];
    uint64_t total = 0;
    unsigned heard = 0;
    pthread_t threads[WRITERS];
    begin(&writers, threads);
    for (unsigned i = 0; atomic_load(&writers.running) > 0; i++) {
        struct watch *watch = &watches[i % 2];
        *watch = (struct watch){.keys = keys, .told = told};
        goblin_watch_evictions(fixture->store, evicted, watch);
        const struct timespec pause = {.tv_nsec = 200000};
        (void)nanosleep(&pause, NULL);
        goblin_watch_evictions(fixture->store, NULL, NULL);
        watch->over = true;
        assert_int_equal(watch->wrong, 0);
        total += watch->count;
        heard += watch->count > 0;
    }
    end(&writers, threads);
    assert_true(heard > 1);
    struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_true(total <= evictions(&stats));
    for (uint64_t i = 0; i < keys; i++) {
        assert_true(told[i] <= 1);
    }
    free((void *)told);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(a_full_disk__is_told_of_key_by_key),
        GB_WITH_PACKED_INDEX(a_full_disk__is_told_of_key_by_key),
        GB_ON_BOTH_PATHS(what_is_not_admitted__is_told_of_key_by_key),
        GB_ON_BOTH_PATHS(too_many_keys__are_told_of_key_by_key),
        GB_WITH_PACKED_INDEX(too_many_keys__are_told_of_key_by_key),
        GB_ON_BOTH_PATHS(who_has_left__is_told_nothing),
    };
    return gb_fixture_run("evictions", tests);
}
