/*
 * Stores and caches whose memory is full of keys, with both indexes: the work of one call is
 * bounded, the memory limit holds, and changes that need no more memory succeed. The stores have no
 * background threads, so callers do all the work. GOBLIN_SEED replays the choices.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <goblin/batch.h>

#include "base/rng.h"
#include "engine/core/memory/budget.h"
#include "engine/gc/evict_keys.h"
#include "engine/maintenance.h"
#include "engine/util/steps.h"
#include "lib/seed.h"
#include "lib/simstore.h"

#define KEY_BYTES         400u /* long, so that few keys fill the memory */
#define SMALL_MEMORY      (13 * GB_MIB)
#define LARGE_MEMORY      (130 * GB_MIB) /* which also has larger arena blocks */
#define DAY_MS            INT64_C(86400000)
#define READERS_MAX       64u
#define CLEANER_BYTES     (512 * GB_KIB)
/* Work below these amounts is not compared: it is a few slices of the clock hand or of a scan. */
#define FREE_STEPS        4096u
#define FREE_BYTES        (512 * GB_KIB)
/* A reader takes up to 2 MiB, and the hand may choose blocks of which it frees only a sixteenth. */
#define READER_FREE_BYTES (16 * GB_MIB)

enum call { PUT, BATCH, GET, TOUCH, DELETE, READER, LOAN, CALLS };
static const char *const call_names[CALLS] = {"put",    "batch",  "get", "touch",
                                              "delete", "reader", "loan"};

struct run {
    struct gb_simstore *sim;
    struct gb_rng rng;
    uint64_t count;                /* keys below this number have been put */
    const struct gb_steps *bounds; /* for each call, the worst of a smaller store; NULL: none */
    struct gb_steps worst[CALLS];
    struct gb_steps start;
    uint64_t key[KEY_BYTES / 8];
};

/* Keys share no prefix, except that consecutive ones form groups of 256 in the order of keys. */
static struct goblin_slice key_at(struct run *run, uint64_t number)
{
    for (unsigned i = 0; i < KEY_BYTES / 8; i++) {
        run->key[i] = gb_rng_mix(i == 0 ? number / 256 : number * 64 + i);
    }
    return (struct goblin_slice){run->key, KEY_BYTES};
}

static void expect_limit(const struct run *run)
{
    assert_in_range(gb_simstore_stats(run->sim).memory_used_bytes, 0,
                    run->sim->options.memory_bytes);
}

static void begin_call(struct run *run)
{
    run->start = gb_steps_get();
}

/* Records the work since begin_call, and returns `result`. */
static int end_call(struct run *run, enum call call, int result)
{
    struct gb_steps work = gb_steps_since(run->start);
    struct gb_steps *worst = &run->worst[call];
    worst->steps = gb_max(worst->steps, work.steps);
    worst->moved_bytes = gb_max(worst->moved_bytes, work.moved_bytes);
    const struct gb_steps *bound = run->bounds != NULL ? &run->bounds[call] : &work;
    uint64_t free_bytes = call == READER ? READER_FREE_BYTES : FREE_BYTES;
    uint64_t free_steps = gb_max(FREE_STEPS, free_bytes / KEY_BYTES);
    if (work.steps > 2 * gb_max(bound->steps, free_steps) ||
        work.moved_bytes > 2 * gb_max(bound->moved_bytes, free_bytes)) {
        fail_msg("%s with %" PRIu64 " keys: %" PRIu64 " steps and %" PRIu64
                 " bytes; with a tenth of the memory %" PRIu64 " and %" PRIu64,
                 call_names[call], run->count, work.steps, work.moved_bytes, bound->steps,
                 bound->moved_bytes);
    }
    if (call >= READER || gb_rng_below(&run->rng, 256) == 0) {
        expect_limit(run);
    }
    return result;
}

/* Every fourth key has a TTL. */
static int64_t expiry_of(const struct run *run, uint64_t number)
{
    return number % 4 == 0 ? run->sim->now_ms + DAY_MS : 0;
}

static int put_until(struct run *run, uint64_t number, int64_t expires_ms)
{
    const struct goblin_put_options options = {.expires_ms = expires_ms};
    const struct goblin_slice value = {&number, 4};
    begin_call(run);
    return end_call(run, PUT,
                    goblin_put(run->sim->store, key_at(run, number), value, &options, NULL));
}

static int put(struct run *run, uint64_t number)
{
    return put_until(run, number, expiry_of(run, number));
}

static int put_in_batch(struct run *run, uint64_t number)
{
    const struct goblin_put_options options = {.expires_ms = expiry_of(run, number)};
    struct goblin_change change = {
        .key = key_at(run, number), .value = {&number, 4}, .options = &options};
    begin_call(run);
    return end_call(run, BATCH, goblin_batch_commit(run->sim->store, &change, 1, 0, NULL));
}

static int delete_key(struct run *run, uint64_t number)
{
    begin_call(run);
    return end_call(run, DELETE, goblin_delete(run->sim->store, key_at(run, number), NULL));
}

static int touch(struct run *run, uint64_t number, int64_t expires_ms)
{
    begin_call(run);
    return end_call(run, TOUCH, goblin_touch(run->sim->store, key_at(run, number), expires_ms, 0));
}

static int get(struct run *run, struct goblin_reader *reader, uint64_t number)
{
    struct goblin_buffer value = {.data = NULL};
    begin_call(run);
    int rc = end_call(run, GET, goblin_load(reader, key_at(run, number), &value, NULL, NULL));
    if (rc == GOBLIN_OK) {
        assert_int_equal(value.len, 4);
        assert_memory_equal(value.data, &number, 4);
    }
    goblin_buffer_free(&value);
    return rc;
}

static bool is_cache(const struct run *run)
{
    return run->sim->options.mode == GOBLIN_MODE_CACHE;
}

/* Puts new keys until one is refused or a cache evicts. Returns their number. */
static uint64_t fill(struct run *run)
{
    uint64_t first = run->count;
    int rc = GOBLIN_OK;
    while ((rc = put(run, run->count)) == GOBLIN_OK) {
        run->count++;
        if (run->count % 256 == 0 && gb_simstore_stats(run->sim).left_ram > 0) {
            return run->count - first;
        }
    }
    assert_false(is_cache(run));
    assert_int_equal(rc, -ENOMEM);
    return run->count - first;
}

/* Opens a new store without a reader, and fills it. */
static struct run begin_run(void **state, const struct goblin_options *kind,
                            const struct gb_steps *bounds)
{
    assert_int_equal(gb_simstore_teardown(state), 0);
    assert_int_equal(gb_simstore_setup(state), 0);
    struct run run = {.sim = *state, .bounds = bounds};
    struct goblin_options *options = &run.sim->options;
    options->mode = kind->mode;
    options->index = kind->index;
    options->ordered = kind->ordered;
    options->shrink_reserve = kind->shrink_reserve;
    options->memory_bytes = kind->memory_bytes;
    options->size_bytes = 512 * GB_MIB; /* the disk never fills */
    options->chunk_bytes = options->first_chunk_bytes = 0;
    gb_rng_init(&run.rng, gb_seed_get());
    assert_int_equal(gb_simstore_try_open(run.sim, NULL), GOBLIN_OK);
    uint64_t min_keys = kind->memory_bytes / KEY_BYTES / 2;
    /* A cache leaves a fifth of that to values, and the reserve as much to expiries. */
    assert_true(fill(&run) >
                    (is_cache(&run) || kind->shrink_reserve ? min_keys / 5 * 4 : min_keys) ||
                kind->memory_bytes < SMALL_MEMORY);
    return run;
}

/* Makes calls that need no more memory for keys, and tries new keys. */
static void churn(struct run *run, struct goblin_reader *reader, unsigned calls)
{
    for (unsigned i = 0; i < calls; i++) {
        uint64_t number = gb_rng_below(&run->rng, run->count);
        int rc = 0;
        switch (i % 8) {
        case 0:
            rc = touch(run, number / 4 * 4, run->sim->now_ms + DAY_MS + i);
            break;
        case 1:
            rc = get(run, reader, number);
            break;
        case 2:
            rc = put_in_batch(run, number);
            break;
        case 3:
            rc = put(run, run->count);
            if (rc == GOBLIN_OK) {
                run->count++;
            }
            rc = rc == -ENOMEM && !is_cache(run) ? GOBLIN_OK : rc;
            break;
        default:
            rc = put(run, number);
        }
        assert_int_equal(rc == GOBLIN_MISS && is_cache(run) ? GOBLIN_OK : rc, GOBLIN_OK);
    }
}

static int create_reader(struct run *run, struct goblin_reader **reader)
{
    begin_call(run);
    return end_call(run, READER, goblin_reader_create(reader, run->sim->store, NULL));
}

/* Takes up to `readers_max` readers and as many loans, and uses the store meanwhile. */
static void churn_with_grants(struct run *run, unsigned readers_max, unsigned calls)
{
    struct goblin_reader *readers[READERS_MAX];
    unsigned count = 0;
    int rc = GOBLIN_OK;
    while (count < readers_max) {
        rc = create_reader(run, &readers[count]);
        if (rc != GOBLIN_OK) {
            break;
        }
        count++;
    }
    assert_true(count > 0 && (rc == GOBLIN_OK || rc == -ENOMEM));
    uint64_t lent = 0;
    for (unsigned i = 0; i < readers_max; i++) {
        begin_call(run);
        rc = end_call(run, LOAN, goblin_borrow_memory(run->sim->store, 128 * GB_KIB));
        assert_true(rc == GOBLIN_OK || rc == -ENOMEM);
        lent += rc == GOBLIN_OK ? 128 * GB_KIB : 0;
    }
    churn(run, readers[0], calls);
    goblin_return_memory(run->sim->store, lent);
    while (count > 0) {
        goblin_reader_destroy(readers[--count]);
    }
}

/* ---- the work of one call -------------------------------------------------------------------- */

static struct run run_workload(void **state, const struct goblin_options *kind,
                               const struct gb_steps *bounds)
{
    struct run run = begin_run(state, kind, bounds);
    churn_with_grants(&run, 1, (unsigned)(run.count / 6));
    churn_with_grants(&run, 4, 4000);
    /* Deleted and expired keys make space for new ones. */
    for (uint64_t i = 1; i < 2000; i += 2) {
        assert_true(delete_key(&run, i) >= 0);
    }
    run.sim->now_ms += 2 * DAY_MS;
    for (unsigned i = 0; i < 3000; i++) {
        assert_int_equal(put(&run, run.count++), GOBLIN_OK);
        run.sim->now_ms++;
        if (i == 1000 && kind->memory_bytes == SMALL_MEMORY) {
            break;
        }
    }
    return run;
}

static void compare_sizes(void **state, struct goblin_options kind)
{
    kind.memory_bytes = SMALL_MEMORY;
    const struct run small = run_workload(state, &kind, NULL);
    kind.memory_bytes = LARGE_MEMORY;
    const struct run large = run_workload(state, &kind, small.worst);
    assert_true(large.count > 8 * small.count);
    assert_true(!GB_DEV_ASSERTS || small.worst[PUT].steps > 0);
}

#define STORE  .mode = GOBLIN_MODE_STORE
#define CACHE  .mode = GOBLIN_MODE_CACHE
#define PACKED .index = GOBLIN_INDEX_PACKED

static void hashed_store__does_no_more_work_with_ten_times_the_keys(void **state)
{
    compare_sizes(state, (struct goblin_options){STORE});
}

static void packed_store__does_no_more_work_with_ten_times_the_keys(void **state)
{
    compare_sizes(state, (struct goblin_options){STORE, PACKED});
}

static void hashed_cache__does_no_more_work_with_ten_times_the_keys(void **state)
{
    compare_sizes(state, (struct goblin_options){CACHE});
}

static void packed_cache__does_no_more_work_with_ten_times_the_keys(void **state)
{
    compare_sizes(state, (struct goblin_options){CACHE, PACKED});
}

/* ---- store mode at the limit ----------------------------------------------------------------- */

static const struct goblin_options stores[] = {
    {STORE, .memory_bytes = SMALL_MEMORY},
    {STORE, PACKED, .memory_bytes = SMALL_MEMORY},
    {STORE, .ordered = GOBLIN_ORDERED_ALWAYS, .memory_bytes = SMALL_MEMORY},
};
#define STORES (sizeof(stores) / sizeof(stores[0]))

static void full_store__stays_usable_with_all_readers_that_it_grants(void **state)
{
    for (unsigned i = 0; i < STORES; i++) {
        struct run run = begin_run(state, &stores[i], NULL);
        churn_with_grants(&run, READERS_MAX, (unsigned)run.count);
        assert_int_equal(goblin_sync(run.sim->store), GOBLIN_OK);
        gb_simstore_crash(run.sim);
        assert_int_equal(gb_simstore_stats(run.sim).objects, run.count);
        churn(&run, run.sim->reader, 8000);
        gb_simstore_close(run.sim);
        assert_int_equal(gb_simstore_try_open(run.sim, NULL), GOBLIN_OK);
        churn_with_grants(&run, READERS_MAX, 8000);
        uint64_t deleted = run.count / 8;
        for (uint64_t j = 0; j < deleted; j++) {
            assert_int_equal(delete_key(&run, j * 8), GOBLIN_OK);
        }
        assert_true(fill(&run) > deleted / 2);
    }
}

/* Readers allocate windows for checksums without a grant, which can take the keys past their
 * limit. */
static void full_store__takes_a_stream_whose_blocks_are_idle(void **state)
{
    struct run run = begin_run(state, &stores[0], NULL);
    struct goblin *store = run.sim->store;
    struct goblin_writer *writers[2];
    assert_int_equal(goblin_writer_begin(&writers[0], store, key_at(&run, 0), 1, NULL), GOBLIN_OK);
    void *spare = gb_pool_take_unlimited(store);
    goblin_writer_abort(writers[0]);
    gb_pool_give(store, spare);
    uint64_t windows = SMALL_MEMORY / 32 + store->budget.reserved.read;
    assert_true(gb_budget_take(store, GB_ACCOUNT_READ, windows, UINT64_MAX));
    assert_int_equal(goblin_writer_begin(&writers[1], store, key_at(&run, 0), 1, NULL), GOBLIN_OK);
    goblin_writer_abort(writers[1]);
    gb_budget_refund(store, GB_ACCOUNT_READ, windows);
}

/* Streams are granted memory from the slack that first expiries need too. */
static void full_store__takes_first_expiries_beside_all_streams_that_it_grants(void **state)
{
    for (unsigned i = 0; i < 2; i++) {
        struct goblin_options kind = stores[i];
        kind.shrink_reserve = true;
        struct run run = begin_run(state, &kind, NULL);
        struct goblin *store = run.sim->store;
        /* Only a short key has the short header. */
        const struct goblin_slice key = GOBLIN_LITERAL("short");
        for (uint64_t number = 0; number < 40; number++) {
            assert_int_equal(delete_key(&run, number), GOBLIN_OK);
        }
        assert_int_equal(goblin_put(store, key, key, NULL, NULL), GOBLIN_OK);
        uint64_t granted = 0;
        while (gb_catalog_keys_fit(store, gb_budget_remaining_bytes(store) - 32 * GB_KIB,
                                   GB_KEYS_PRESENT)) {
            assert_true(gb_budget_take(store, GB_ACCOUNT_WRITE, 4 * GB_KIB, UINT64_MAX));
            granted += 4 * GB_KIB;
        }
        assert_int_equal(goblin_touch(store, key, run.sim->now_ms + DAY_MS, 0), GOBLIN_OK);
        gb_budget_refund(store, GB_ACCOUNT_WRITE, granted);
    }
}

/* A restore, or a run with larger write blocks, stores values whole that a server would stream. */
static void full_store__takes_a_stream_over_a_whole_value_of_its_size(void **state)
{
    static const unsigned char bytes[100000];
    const struct goblin_slice value = {bytes, sizeof(bytes)};
    const struct goblin_slice key = GOBLIN_LITERAL("large");
    for (unsigned i = 0; i < STORES; i++) {
        struct run run = begin_run(state, &stores[i], NULL);
        struct gb_simstore *sim = run.sim;
        assert_int_equal(goblin_clear(sim->store), GOBLIN_OK);
        for (uint32_t block = 256 * GB_KIB; block >= 64 * GB_KIB; block /= 4) {
            gb_simstore_close(sim);
            sim->options.write_block_bytes = block;
            assert_int_equal(gb_simstore_try_open(sim, NULL), GOBLIN_OK);
            if (block < value.len) {
                assert_true(fill(&run) > 0);
                for (uint32_t n = 0; goblin_put(sim->store, (struct goblin_slice){&n, sizeof(n)},
                                                GOBLIN_LITERAL(""), NULL, NULL) == GOBLIN_OK;) {
                    n++;
                }
            }
            assert_int_equal(goblin_put(sim->store, key, value, NULL, NULL), GOBLIN_OK);
        }
    }
}

/* A server creates its readers first, and must get the same ones after a restart. */
static void full_store__grants_the_same_readers_after_a_restart(void **state)
{
    for (unsigned i = 0; i < STORES; i++) {
        struct run run = begin_run(state, &stores[i], NULL);
        assert_int_equal(goblin_clear(run.sim->store), GOBLIN_OK);
        run.count = 0;
        for (unsigned restart = 0; restart < 3; restart++) {
            struct goblin_reader *readers[3];
            gb_simstore_close(run.sim);
            assert_int_equal(gb_simstore_try_open(run.sim, NULL), GOBLIN_OK);
            for (unsigned j = 0; j < 50; j++) {
                gb_maintenance_tick(run.sim->store); /* builds the ordered set, if it fits */
            }
            for (unsigned j = 0; j < 3; j++) {
                assert_int_equal(create_reader(&run, &readers[j]), GOBLIN_OK);
            }
            (void)fill(&run);
            churn(&run, readers[0], 2000);
            for (unsigned j = 0; j < 3; j++) {
                goblin_reader_destroy(readers[j]);
            }
        }
    }
}

static void full_store__finds_a_few_expired_keys_and_then_rests(void **state)
{
    for (unsigned i = 0; i < STORES; i++) {
        struct run run = begin_run(state, &stores[i], NULL);
        assert_int_equal(put(&run, run.count), -ENOMEM);
        assert_in_range(gb_steps_since(run.start).steps, 0, 8);
        for (uint64_t j = 0; j < 1024; j += 4) {
            assert_int_equal(touch(&run, 5120 + j, run.sim->now_ms + 1), GOBLIN_OK);
        }
        run.sim->now_ms += 2;
        for (unsigned j = 0; j < 200; j++) {
            if (put(&run, run.count) == GOBLIN_OK) {
                run.count++;
            }
        }
        for (unsigned j = 0; j < 100; j++) {
            gb_maintenance_tick(run.sim->store);
        }
        assert_int_equal(gb_simstore_stats(run.sim).left_expired, 256);
        begin_call(&run);
        gb_maintenance_tick(run.sim->store);
        assert_int_equal(gb_steps_since(run.start).steps, 0);
    }
}

static void refused_put__removes_few_of_many_expired_keys(void **state)
{
    for (unsigned i = 0; i < STORES; i++) {
        struct run run = begin_run(state, &stores[i], NULL);
        run.sim->now_ms += 2 * DAY_MS;
        assert_int_equal(put(&run, run.count), GOBLIN_OK);
        assert_in_range(gb_simstore_stats(run.sim).left_expired, 1, 128 * GB_KIB / KEY_BYTES);
    }
}

struct greedy {
    struct goblin *store;
    _Atomic bool done;
    _Atomic unsigned refusals;
};

static void *request_large_readers(void *arg)
{
    struct greedy *greedy = arg;
    const struct goblin_reader_options options = {.buffers = 20}; /* almost half of the memory */
    while (!atomic_load(&greedy->done)) {
        struct goblin_reader *reader = NULL;
        if (goblin_reader_create(&reader, greedy->store, &options) == -ENOMEM) {
            greedy->refusals++;
        }
        goblin_reader_destroy(reader);
    }
    return NULL;
}

static void refused_readers__make_no_put_fail(void **state)
{
    for (unsigned i = 0; i < 2; i++) {
        struct run run = begin_run(state, &stores[i], NULL);
        for (uint64_t j = 0; j < 4000; j++) {
            assert_int_equal(delete_key(&run, j), GOBLIN_OK);
        }
        struct greedy greedy = {.store = run.sim->store};
        pthread_t thread;
        assert_int_equal(pthread_create(&thread, NULL, request_large_readers, &greedy), 0);
        unsigned failures = 0;
        for (uint64_t j = 0; j < 50000 || atomic_load(&greedy.refusals) == 0; j++) {
            if (delete_key(&run, j % 1000) < 0 || put(&run, j % 1000) != GOBLIN_OK) {
                failures++;
            }
        }
        atomic_store(&greedy.done, true);
        assert_int_equal(pthread_join(thread, NULL), 0);
        assert_int_equal(failures, 0);
    }
}

/* ---- a cache at the limit -------------------------------------------------------------------- */

static void full_cache__evicts_little_more_than_it_needs(void **state)
{
    for (unsigned packed = 0; packed < 2; packed++) {
        const struct goblin_options kind = {
            CACHE, .index = packed ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED,
            .memory_bytes = SMALL_MEMORY};
        struct run run = begin_run(state, &kind, NULL);
        uint64_t capacity = run.count;
        while (run.count < 3 * capacity) {
            assert_int_equal(put(&run, run.count++), GOBLIN_OK);
            if (run.count % 64 == 0) {
                gb_maintenance_tick(run.sim->store);
                assert_true(gb_simstore_stats(run.sim).objects > capacity / 4 * 3);
            }
        }
        churn_with_grants(&run, READERS_MAX, 4000);
    }
}

/* Another thread has announced a reader, and has not evicted for it yet. */
static void stream_in_a_full_cache__does_not_evict_for_another_grant(void **state)
{
    const struct goblin_options kind = {CACHE, PACKED, .memory_bytes = SMALL_MEMORY};
    const uint64_t announced = 2 * GB_MIB;
    struct run run = begin_run(state, &kind, NULL);
    struct goblin *store = run.sim->store;
    uint64_t evicted = gb_simstore_stats(run.sim).left_ram;
    uint64_t charged = atomic_load(&store->budget.write);
    struct goblin_writer *writer = NULL;
    atomic_fetch_add(&store->budget.incoming, announced);
    int rc = goblin_writer_begin(&writer, store, key_at(&run, 0), 1, NULL);
    atomic_fetch_sub(&store->budget.incoming, announced);
    charged = atomic_load(&store->budget.write) - charged;
    goblin_writer_abort(writer);
    assert_int_equal(rc, GOBLIN_OK);
    assert_in_range(gb_simstore_stats(run.sim).left_ram - evicted, 0, 2 * charged / KEY_BYTES);
    expect_limit(&run);
}

/* Expiry frees keys in the order of the hash table, which must not make the table grow. */
static void smallest_store__holds_as_many_keys_after_they_have_expired(void **state)
{
    enum { SESSIONS = 62000 };
    struct gb_simstore *sim = *state;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.dir_count = 1;
    sim->options.size_bytes = 128 * GB_MIB;
    sim->options.memory_bytes = 8 * GB_MIB;
    assert_int_equal(gb_simstore_try_open(sim, NULL), GOBLIN_OK);
    char text[32];
    struct goblin_slice key = {text, 0};
    for (unsigned i = 0; i < 4 * SESSIONS; i++) {
        sim->now_ms += i % SESSIONS == 0 ? DAY_MS : 0;
        const struct goblin_put_options options = {.expires_ms = sim->now_ms + 1000};
        key.len = (size_t)snprintf(text, sizeof(text), "session%012u", i);
        assert_int_equal(goblin_put(sim->store, key, GOBLIN_LITERAL("v"), &options, NULL),
                         GOBLIN_OK);
    }
    struct goblin_buffer value = {.data = NULL};
    assert_int_equal(goblin_reader_create(&sim->reader, sim->store, NULL), GOBLIN_OK);
    assert_int_equal(goblin_load(sim->reader, key, &value, NULL, NULL), GOBLIN_OK);
    goblin_buffer_free(&value);
}

static void full_store__grants_two_readers_with_one_buffer(void **state)
{
    for (unsigned i = 0; i < 2 * STORES; i++) {
        struct goblin_options kind = stores[i / 2];
        kind.memory_bytes = (i % 2 == 0 ? 8 : 16) * GB_MIB;
        struct run run = begin_run(state, &kind, NULL);
        const struct goblin_reader_options options = {.buffers = 1};
        struct goblin_reader *readers[2];
        assert_int_equal(
            goblin_reader_create(&readers[0], run.sim->store, i % 2 == 0 ? &options : NULL),
            GOBLIN_OK);
        assert_int_equal(goblin_reader_create(&readers[1], run.sim->store, &options), GOBLIN_OK);
        churn(&run, readers[1], 100);
        /* The first reader's windows for large values must not cost the second its place. */
        goblin_reader_destroy(readers[1]);
        atomic_fetch_add(&run.sim->store->budget.read, 8 * GB_KIB);
        assert_int_equal(goblin_reader_create(&readers[1], run.sim->store, &options), GOBLIN_OK);
        atomic_fetch_sub(&run.sim->store->budget.read, 8 * GB_KIB);
        goblin_reader_destroy(readers[0]);
        goblin_reader_destroy(readers[1]);
    }
}

/* Evicts like a cleaner that first takes its buffers, and finds nothing to free for them. */
static void evict_with_new_buffers(struct goblin *store)
{
    const uint64_t held = atomic_load(&store->budget.cleaner);
    gb_budget_charge(store, GB_ACCOUNT_CLEANER, CLEANER_BYTES - held);
    gb_evict_keys_for_caller(store);
}

static void reader_that_evicts__keeps_the_memory_limit(void **state)
{
    for (unsigned keys = 3000; keys < 7000; keys += 1000) {
        assert_int_equal(gb_simstore_teardown(state), 0);
        assert_int_equal(gb_simstore_setup(state), 0);
        struct run run = {.sim = *state};
        run.sim->options.memory_bytes = 8 * GB_MIB;
        run.sim->options.chunk_bytes = run.sim->options.first_chunk_bytes = 0;
        assert_int_equal(gb_simstore_try_open(run.sim, NULL), GOBLIN_OK);
        static const char value[1000];
        for (unsigned i = 0; i < keys; i++) {
            assert_int_equal(goblin_put(run.sim->store, key_at(&run, i),
                                        (struct goblin_slice){value, sizeof(value)}, NULL, NULL),
                             GOBLIN_OK);
        }
        run.sim->store->evictions.key_limit.take_step = evict_with_new_buffers;
        struct goblin_reader *readers[READERS_MAX];
        unsigned count = 0;
        while (gb_simstore_stats(run.sim).objects == keys) {
            assert_int_equal(goblin_reader_create(&readers[count++], run.sim->store, NULL),
                             GOBLIN_OK);
            expect_limit(&run);
            assert_int_equal(gb_residency_deficit(run.sim->store), 0);
        }
        gb_budget_refund(run.sim->store, GB_ACCOUNT_CLEANER, CLEANER_BYTES);
        while (count > 0) {
            goblin_reader_destroy(readers[--count]);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(full_store__finds_a_few_expired_keys_and_then_rests),
        GB_ON_A_SIMULATED_DISK(refused_put__removes_few_of_many_expired_keys),
        GB_ON_A_SIMULATED_DISK(full_store__stays_usable_with_all_readers_that_it_grants),
        GB_ON_A_SIMULATED_DISK(full_store__takes_a_stream_whose_blocks_are_idle),
        GB_ON_A_SIMULATED_DISK(full_store__takes_first_expiries_beside_all_streams_that_it_grants),
        GB_ON_A_SIMULATED_DISK(full_store__takes_a_stream_over_a_whole_value_of_its_size),
        GB_ON_A_SIMULATED_DISK(full_store__grants_the_same_readers_after_a_restart),
        GB_ON_A_SIMULATED_DISK(refused_readers__make_no_put_fail),
        GB_ON_A_SIMULATED_DISK(smallest_store__holds_as_many_keys_after_they_have_expired),
        GB_ON_A_SIMULATED_DISK(full_store__grants_two_readers_with_one_buffer),
        GB_ON_A_SIMULATED_DISK(reader_that_evicts__keeps_the_memory_limit),
        GB_ON_A_SIMULATED_DISK(full_cache__evicts_little_more_than_it_needs),
        GB_ON_A_SIMULATED_DISK(stream_in_a_full_cache__does_not_evict_for_another_grant),
        GB_ON_A_SIMULATED_DISK(hashed_store__does_no_more_work_with_ten_times_the_keys),
        GB_ON_A_SIMULATED_DISK(packed_store__does_no_more_work_with_ten_times_the_keys),
        GB_ON_A_SIMULATED_DISK(hashed_cache__does_no_more_work_with_ten_times_the_keys),
        GB_ON_A_SIMULATED_DISK(packed_cache__does_no_more_work_with_ten_times_the_keys),
    };
    return cmocka_run_group_tests_name("full_of_keys", tests, NULL, NULL);
}
