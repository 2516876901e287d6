/* Clears race with writers, readers, eviction, garbage collection and each other. Each takes effect
 * in one step, and the counters stay exact. GOBLIN_SEED replays the choices of each thread. */
#include <stdlib.h>

#include <goblin/batch.h>
#include <goblin/scan.h>

#include "base/assert.h"
#include "base/rng.h"
#include "lib/fixture.h"
#include "lib/seed.h"

#define THREADS     3u
#define KEYS        12000u /* of each thread */
#define OPERATIONS  40000u
#define CLEAR_EVERY 20000u
#define KEY_WORDS   40u

struct run {
    struct gb_fixture *fixture;
    _Atomic unsigned begun; /* clears */
    _Atomic unsigned ended;
};

/* The counts of clears around the last put of a key. */
struct put {
    bool exists;
    unsigned ended_before;
    unsigned begun_after;
};

struct client {
    struct run *run;
    pthread_t thread;
    struct gb_rng rng;
    struct goblin_reader *reader;
    uint64_t key[KEY_WORDS];
    struct put puts[KEYS];
};

static struct put put_key(struct client *client, struct goblin_slice key)
{
    static const char value[40000];
    struct run *run = client->run;
    struct put put = {.exists = true, .ended_before = atomic_load(&run->ended)};
    struct goblin_change change = {
        .key = key, .value = {value, gb_rng_below(&client->rng, 64) == 0 ? sizeof(value) : 8}};
    int rc;
    if (gb_rng_below(&client->rng, 8) == 0) {
        rc = goblin_batch_commit(run->fixture->store, &change, 1, GOBLIN_DURABILITY_NONE, NULL);
    } else {
        rc = goblin_put(run->fixture->store, key, change.value,
                        &(struct goblin_put_options){.durability = GOBLIN_DURABILITY_NONE}, NULL);
    }
    GB_ASSERT(rc == GOBLIN_OK);
    put.begun_after = atomic_load(&run->begun);
    return put;
}

static void check_key(struct client *client, struct goblin_slice key, const struct put *put)
{
    struct run *run = client->run;
    struct goblin_buffer value = {.data = NULL};
    bool may_hit = put->exists && atomic_load(&run->ended) <= put->begun_after;
    int rc = goblin_load(client->reader, key, &value, NULL, NULL);
    bool may_miss = !put->exists || atomic_load(&run->begun) > put->ended_before ||
                    run->fixture->options.mode == GOBLIN_MODE_CACHE;
    GB_ASSERT((rc == GOBLIN_OK && may_hit) || (rc == GOBLIN_MISS && may_miss));
    goblin_buffer_free(&value);
}

static void *run_client(void *arg)
{
    struct client *client = arg;
    struct run *run = client->run;
    const struct goblin_slice key = {client->key, sizeof(client->key)};
    for (unsigned i = 1; i <= OPERATIONS; i++) {
        client->key[0] = gb_rng_below(&client->rng, KEYS);
        struct put *put = &client->puts[client->key[0]];
        check_key(client, key, put);
        *put = put_key(client, key);
        /* The second clear comes during the sweep of the first. */
        unsigned turn = (i + 300) % CLEAR_EVERY;
        if (turn == 0 || turn == 20) {
            atomic_fetch_add(&run->begun, 1);
            int rc = goblin_clear(run->fixture->store);
            GB_ASSERT(rc == GOBLIN_OK);
            atomic_fetch_add(&run->ended, 1);
        }
    }
    return NULL;
}

static int add_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct goblin_stats *found = arg;
    found->objects++;
    found->live_user_bytes += key.len + info->size;
    return 0;
}

static uint64_t check_counters(struct gb_fixture *fixture)
{
    struct goblin_stats found = {};
    assert_int_equal(goblin_scan(fixture->store, NULL, add_object, &found), GOBLIN_OK);
    const struct goblin_stats stats = gb_fixture_stats(fixture);
    assert_int_equal(stats.objects, found.objects);
    assert_int_equal(stats.ordered_keys, found.objects);
    assert_int_equal(stats.live_user_bytes, found.live_user_bytes);
    assert_int_equal(stats.left_bad, 0);
    return found.objects;
}

static void race(struct gb_fixture *fixture, enum goblin_mode mode, uint64_t mib)
{
    fixture->options.mode = mode;
    fixture->options.ordered = GOBLIN_ORDERED_ALWAYS;
    fixture->options.memory_bytes = mib * GB_MIB;
    fixture->options.size_bytes = (mib + 24) * GB_MIB;
    gb_fixture_open(fixture);
    struct run run = {.fixture = fixture};
    struct client *clients = calloc(THREADS, sizeof(*clients));
    assert_non_null(clients);
    for (unsigned i = 0; i < THREADS; i++) {
        clients[i].run = &run;
        clients[i].key[1] = i;
        gb_rng_init(&clients[i].rng, gb_seed_get() + i);
        assert_int_equal(goblin_reader_create(&clients[i].reader, fixture->store,
                                              &(struct goblin_reader_options){.buffers = 1}),
                         GOBLIN_OK);
        assert_int_equal(pthread_create(&clients[i].thread, NULL, run_client, &clients[i]), 0);
    }
    for (unsigned i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_join(clients[i].thread, NULL), 0);
        goblin_reader_destroy(clients[i].reader);
    }
    free(clients);
    assert_true(gb_fixture_stats(fixture).segments_reclaimed > 0);
    assert_false(gb_fixture_logged(fixture, "missing from its summary"));
    uint64_t objects = check_counters(fixture);
    gb_fixture_reopen(fixture);
    assert_int_equal(check_counters(fixture), objects);
}

static void clears__are_atomic_in_store_mode(void **state)
{
    race(*state, GOBLIN_MODE_STORE, 64);
}

static void clears__are_atomic_in_a_full_cache(void **state)
{
    race(*state, GOBLIN_MODE_CACHE, 16);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(clears__are_atomic_in_store_mode, gb_fixture_setup_sync,
                                        gb_fixture_teardown),
        cmocka_unit_test_setup_teardown(clears__are_atomic_in_a_full_cache, gb_fixture_setup_sync,
                                        gb_fixture_teardown),
        GB_WITH_PACKED_INDEX(clears__are_atomic_in_store_mode),
        GB_WITH_PACKED_INDEX(clears__are_atomic_in_a_full_cache),
    };
    return gb_fixture_run("clear_threads", tests);
}
