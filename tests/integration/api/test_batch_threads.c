/* Batches beside readers, single puts, the cleaner, and each other. */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <goblin/batch.h>
#include <goblin/scan.h>

#include "engine/core/store.h"
#include "lib/fixture.h"
#include "lib/sanitized.h"

#define KEYS    12u
#define ROUNDS  (GB_SANITIZED ? 300u : 3000u)
#define WRITERS 2u
#define READERS 2u
#define VALUE   700u

/* Each value says which batch it is of, and is the same in all of its bytes. */
struct scene {
    struct gb_fixture *fixture;
    _Atomic unsigned next;
    _Atomic bool over;
    _Atomic unsigned failures;
    _Atomic unsigned reads;
};

static void fail_once(struct scene *scene, const char *what, uint64_t first, uint64_t second)
{
    if (atomic_fetch_add(&scene->failures, 1) == 0) {
        print_error("%s: %llu, then %llu\n", what, (unsigned long long)first,
                    (unsigned long long)second);
    }
}

static void commit(struct scene *scene, unsigned number)
{
    struct goblin_change changes[KEYS];
    struct gb_key keys[KEYS];
    unsigned char value[VALUE];
    memset(value, (int)(number % 251), sizeof(value));
    memcpy(value, &number, sizeof(number));
    for (unsigned i = 0; i < KEYS; i++) {
        changes[i] = (struct goblin_change){
            .key = gb_key_at(&keys[i], i),
            .value = {value, i % 4 == 3 ? VALUE : 40},
        };
    }
    struct goblin *store = scene->fixture->store;
    int rc = number % 2 == 0 ? goblin_batch_try_commit(store, changes, KEYS, NULL) : -EAGAIN;
    if (rc == -EAGAIN) {
        rc = goblin_batch_commit(store, changes, KEYS, GOBLIN_DURABILITY_DEFAULT, NULL);
    }
    if (rc != GOBLIN_OK) {
        fail_once(scene, "commit", number, (uint64_t)(int64_t)rc);
    }
}

static void *write_batches(void *arg)
{
    struct scene *scene = arg;
    unsigned number;
    while ((number = atomic_fetch_add(&scene->next, 1)) < ROUNDS) {
        commit(scene, number);
    }
    return NULL;
}

/* Other keys, so that buckets are shared, the index grows and segments are emptied. */
static void *write_others(void *arg)
{
    struct scene *scene = arg;
    unsigned char value[20000] = {0};
    for (uint64_t i = 0; !atomic_load(&scene->over); i++) {
        struct gb_key key;
        int rc =
            goblin_put(scene->fixture->store, gb_key_at(&key, 100 + i % 3000),
                       (struct goblin_slice){value, i % 5 == 0 ? sizeof(value) : 50}, NULL, NULL);
        if (rc != GOBLIN_OK) {
            fail_once(scene, "put", i, (uint64_t)(int64_t)rc);
        }
    }
    return NULL;
}

/* A batch has its versions in a row, so that each tells where those of its batch begin. */
static uint64_t begin_of(const struct goblin_info *info, unsigned key)
{
    return info->version - key;
}

static void read_in_turn(struct scene *scene, struct goblin_reader *reader,
                         struct goblin_buffer *value)
{
    uint64_t before = 0;
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        struct gb_key key;
        struct goblin_info info;
        unsigned at = i % KEYS;
        if (goblin_load(reader, gb_key_at(&key, at), value, &info, NULL) != GOBLIN_OK) {
            fail_once(scene, "load", i, 0);
            return;
        }
        if (begin_of(&info, at) < before) {
            fail_once(scene, "a batch was seen by half", before, begin_of(&info, at));
        }
        before = begin_of(&info, at);
    }
}

static int take_chunk(void *arg, const struct goblin_chunk *chunk)
{
    uint64_t *version = arg;
    *version = chunk->info->version;
    return GOBLIN_CHUNK_DONE;
}

static void read_many(struct scene *scene, struct goblin_reader *reader)
{
    struct goblin_request requests[KEYS];
    struct gb_key keys[KEYS];
    uint64_t versions[KEYS] = {0};
    int results[KEYS];
    for (unsigned i = 0; i < KEYS; i++) {
        requests[i] = (struct goblin_request){
            .key = gb_key_at(&keys[i], i), .on_chunk = take_chunk, .arg = &versions[i]};
    }
    if (goblin_get_many(reader, requests, KEYS, results) != GOBLIN_OK) {
        fail_once(scene, "get_many", 0, 0);
        return;
    }
    for (unsigned i = 1; i < KEYS; i++) {
        if (results[i] == GOBLIN_OK && versions[i] - i < versions[i - 1] - (i - 1)) {
            fail_once(scene, "get_many saw a batch by half", versions[i - 1], versions[i]);
        }
    }
}

struct tour {
    struct scene *scene;
    uint64_t before;
};

static int visit(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct tour *tour = arg;
    for (unsigned i = 0; i < KEYS; i++) {
        struct gb_key own;
        struct goblin_slice name = gb_key_at(&own, i);
        if (name.len == key.len && memcmp(name.data, key.data, key.len) == 0) {
            if (begin_of(info, i) < tour->before) {
                fail_once(tour->scene, "a scan saw a batch by half", tour->before,
                          begin_of(info, i));
            }
            tour->before = begin_of(info, i);
        }
    }
    return 0;
}

static void *read_batches(void *arg)
{
    struct scene *scene = arg;
    struct goblin_reader *reader = NULL;
    struct goblin_buffer value = {0};
    if (goblin_reader_create(&reader, scene->fixture->store, NULL) != GOBLIN_OK) {
        fail_once(scene, "reader", 0, 0);
        return NULL;
    }
    for (unsigned i = 0; !atomic_load(&scene->over); i++) {
        read_in_turn(scene, reader, &value);
        read_many(scene, reader);
        if (i % 16 == 0) {
            struct tour tour = {.scene = scene};
            const struct goblin_range range = {.limit = KEYS};
            if (goblin_scan(scene->fixture->store, &range, visit, &tour) != GOBLIN_OK) {
                fail_once(scene, "scan", 0, 0);
            }
        }
        atomic_fetch_add(&scene->reads, 1);
    }
    goblin_buffer_free(&value);
    goblin_reader_destroy(reader);
    return NULL;
}

/* All keys are of one batch. */
static void expect_one_batch(struct gb_fixture *fixture)
{
    struct goblin_buffer value = {0};
    unsigned first = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        struct gb_key key;
        unsigned number = 0;
        assert_int_equal(goblin_load(fixture->reader, gb_key_at(&key, i), &value, NULL, NULL),
                         GOBLIN_OK);
        memcpy(&number, value.data, sizeof(number));
        first = i == 0 ? number : first;
        assert_int_equal(number, first);
        for (size_t at = sizeof(number); at < value.len; at++) {
            assert_int_equal(((unsigned char *)value.data)[at], number % 251);
        }
    }
    goblin_buffer_free(&value);
}

static void batches__are_seen_whole(void **state)
{
    struct gb_fixture *fixture = *state;
    struct scene scene = {.fixture = fixture, .next = 1};
    fixture->options.size_bytes = 64 * GB_MIB;
    fixture->options.segment_bytes = GB_MIB;
    fixture->options.memory_bytes = 16 * GB_MIB;
    fixture->options.head_bytes = 4096;
    fixture->options.lanes = 4;
    fixture->options.mode = GOBLIN_MODE_STORE;
    gb_fixture_open(fixture);
    commit(&scene, 0);
    pthread_t writers[WRITERS];
    pthread_t others[1 + READERS];
    for (unsigned i = 0; i < WRITERS; i++) {
        assert_int_equal(pthread_create(&writers[i], NULL, write_batches, &scene), 0);
    }
    assert_int_equal(pthread_create(&others[0], NULL, write_others, &scene), 0);
    for (unsigned i = 0; i < READERS; i++) {
        assert_int_equal(pthread_create(&others[1 + i], NULL, read_batches, &scene), 0);
    }
    for (unsigned i = 0; i < WRITERS; i++) {
        (void)pthread_join(writers[i], NULL);
    }
    atomic_store(&scene.over, true);
    for (unsigned i = 0; i < 1 + READERS; i++) {
        (void)pthread_join(others[i], NULL);
    }
    assert_int_equal(atomic_load(&scene.failures), 0);
    assert_true(atomic_load(&scene.reads) > 0);
    expect_one_batch(fixture);
    gb_fixture_reopen(fixture);
    expect_one_batch(fixture);
}

struct waiter {
    struct goblin *store;
    unsigned count;
    pthread_t thread;
    _Atomic pid_t id;
    int result;
    uint64_t version;
};

static void *commit_once(void *arg)
{
    struct waiter *waiter = arg;
    struct goblin_change changes[GOBLIN_BATCH_SHORT_MAX + 1];
    struct gb_key keys[GOBLIN_BATCH_SHORT_MAX + 1];
    for (unsigned i = 0; i < waiter->count; i++) {
        changes[i] = (struct goblin_change){.key = gb_key_at(&keys[i], i), .value = {"v", 1}};
    }
    atomic_store(&waiter->id, gettid());
    waiter->result =
        goblin_batch_commit(waiter->store, changes, waiter->count, GOBLIN_DURABILITY_NONE, NULL);
    waiter->version = changes[0].version;
    return NULL;
}

static bool is_asleep(pid_t id)
{
    char text[256];
    (void)snprintf(text, sizeof(text), "/proc/self/task/%d/stat", (int)id);
    FILE *file = fopen(text, "re");
    assert_non_null(file);
    assert_non_null(fgets(text, sizeof(text), file));
    (void)fclose(file);
    return strstr(text, ") S ") != NULL;
}

/* Returns when the thread has gone to sleep in its commit. */
static void start_waiter(struct waiter *waiter)
{
    assert_int_equal(pthread_create(&waiter->thread, NULL, commit_once, waiter), 0);
    for (unsigned in_a_row = 0; in_a_row < 20;) {
        (void)usleep(1000);
        const pid_t id = atomic_load(&waiter->id);
        in_a_row = id != 0 && is_asleep(id) ? in_a_row + 1 : 0;
    }
}

/* Otherwise a stream of long batches would starve it. */
static void short_batch__is_not_overtaken_by_a_long_one_that_waits_behind_it(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    struct goblin *store = fixture->store;
    struct waiter first = {.store = store, .count = 2};
    struct waiter second = {.store = store, .count = GOBLIN_BATCH_SHORT_MAX + 1};
    (void)commit_once(&second); /* so that no lane has to wait for a segment below */
    atomic_store(&second.id, 0);
    assert_int_equal(pthread_rwlock_wrlock(&store->batches.lock), 0);
    start_waiter(&first);
    start_waiter(&second);
    assert_int_equal(pthread_rwlock_unlock(&store->batches.lock), 0);
    assert_int_equal(pthread_join(first.thread, NULL), 0);
    assert_int_equal(pthread_join(second.thread, NULL), 0);
    assert_int_equal(first.result, GOBLIN_OK);
    assert_int_equal(second.result, GOBLIN_OK);
    assert_true(first.version < second.version);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(batches__are_seen_whole),
        GB_WITH_PACKED_INDEX(batches__are_seen_whole),
        GB_ON_BOTH_PATHS(short_batch__is_not_overtaken_by_a_long_one_that_waits_behind_it),
    };
    return gb_fixture_run("batch_threads", tests);
}
