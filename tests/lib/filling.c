/*
 * Puts random keys into a store until its memory is full, and compares their number with the
 * *capacity* that goblin_capacity has predicted. It then checks the *advice*, the memory limit that
 * an open with too little memory recommends. Each store prints one line of figures, so that a
 * failure shows how far off the prediction was. filling.h has the interface.
 */
#include "lib/filling.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/modes.h"
#include "base/rng.h"
#include "engine/core/store.h"
#include "engine/log/lane.h"

#define SMALLEST_MEMORY (8 * GB_MIB)
/* Among 100,000 random keys, neighbours in sort order share about this many bytes. */
#define RANDOM_SHARED   2u
#define VALUE_MAX       1000u

const struct goblin_workload gb_filling_usual = {
    .key_bytes = 20, .shared_key_bytes = 10, .value_bytes = 1, .expires = true};

/* One store that is being filled. */
struct filling {
    struct gb_fixture *fixture;
    struct goblin_workload workload;
    struct gb_rng rng;
};

static int put_new_key(struct filling *filling)
{
    static const unsigned char value[VALUE_MAX];
    const struct goblin_workload *workload = &filling->workload;
    unsigned char key[GOBLIN_KEY_MAX];
    uint32_t prefix = workload->shared_key_bytes - RANDOM_SHARED;
    memset(key, 'k', prefix);
    for (uint32_t i = prefix; i < workload->key_bytes; i++) {
        key[i] = (unsigned char)gb_rng_next(&filling->rng);
    }
    const struct goblin_put_options options = {
        .expires_ms = workload->expires ? atomic_load(&filling->fixture->now_ms) + 1000 : 0};
    return goblin_put(filling->fixture->store, (struct goblin_slice){key, workload->key_bytes},
                      (struct goblin_slice){value, workload->value_bytes}, &options, NULL);
}

/* Returns the number of objects at which a store refuses a key, or begins to evict. */
static uint64_t fill(struct filling *filling)
{
    const struct goblin *store = filling->fixture->store;
    uint64_t count = 0;
    const bool refuses =
        store->options.mode == GOBLIN_MODE_STORE ||
        (store->options.mode == GOBLIN_MODE_VOLATILE && !filling->workload.expires);
    while (refuses || atomic_load(&store->evictions.key_limit.phase) < GB_KEY_LIMIT_ACTIVE) {
        int rc = put_new_key(filling);
        if (rc != GOBLIN_OK) {
            assert_int_equal(rc, -ENOMEM);
            break;
        }
        count++;
    }
    return count;
}

/* Returns how many more keys a full store takes from a writer that is so slow that the lanes free
 * their idle write blocks. */
static uint64_t fill_slowly(struct filling *filling)
{
    struct goblin *store = filling->fixture->store;
    uint64_t count = 0;
    uint64_t added;
    do {
        assert_int_equal(goblin_sync(store), GOBLIN_OK);
        for (unsigned i = 0; i < store->lane_count; i++) {
            gb_lane_trim(&store->lanes[i], 0);
        }
        added = fill(filling);
        count += added;
    } while (added > 0);
    return count;
}

static uint64_t note_advice(void *arg, uint64_t store_bytes)
{
    *(uint64_t *)arg = store_bytes;
    return store_bytes;
}

/* Reopens the filled store with the smallest memory. Unless the keys fit in that, the open fails or
 * warns, and advises a limit. That limit must not be far above the original one, and must leave
 * space for a new key. */
static void check_advice(struct filling *filling)
{
    struct gb_fixture *fixture = filling->fixture;
    uint64_t filled_bytes = fixture->options.memory_bytes;
    uint64_t advice = 0;
    fixture->options.memory_bytes = SMALLEST_MEMORY;
    fixture->options.total_memory = note_advice;
    fixture->options.total_memory_arg = &advice;
    if (gb_fixture_try_open(fixture, NULL) >= 0) {
        gb_fixture_close(fixture);
    }
    fixture->options.total_memory = NULL;
    if (advice == 0) {
        return;
    }
    printf(", advice %u MiB", (unsigned)(advice / GB_MIB));
    assert_in_range(advice, 0, filled_bytes / 3 * 4 + GB_MIB);
    fixture->options.memory_bytes = advice;
    gb_fixture_open(fixture);
    gb_fixture_await_warm(fixture);
    assert_int_equal(put_new_key(filling), GOBLIN_OK);
    gb_fixture_close(fixture);
}

/* Fills the store that the fixture's options describe. Returns whether its predicted capacity was
 * right within 5 %, for a fast writer and for a slow one. */
static bool check_store(struct gb_fixture *fixture, const struct goblin_workload *workload)
{
    struct filling filling = {.fixture = fixture, .workload = *workload};
    assert_true(workload->value_bytes <= VALUE_MAX);
    gb_rng_init(&filling.rng, 1);
    assert_int_equal(gb_fixture_try_open(fixture, NULL), GOBLIN_OK);
    uint64_t capacity = 0;
    assert_int_equal(goblin_capacity(fixture->store, workload, &capacity), GOBLIN_OK);
    uint64_t count = fill(&filling);
    double error = (double)capacity / (double)count - 1;
    printf("%llu objects, capacity %+.1f %%", (unsigned long long)count, 100 * error);
    double slow_error = (double)capacity / (double)(count + fill_slowly(&filling)) - 1;
    printf(" (%+.1f %% when slow)", 100 * slow_error);
    gb_fixture_close(fixture);
    if (fixture->options.mode == GOBLIN_MODE_STORE) {
        check_advice(&filling);
    }
    printf("\n");
    gb_fixture_erase(fixture);
    return slow_error >= -0.05 && error <= 0.05;
}

void gb_filling_check_mode(struct gb_fixture *fixture, const struct gb_filling_layout *layouts,
                           size_t count, const struct goblin_workload *workload,
                           enum goblin_mode mode)
{
    struct goblin_options *options = &fixture->options;
    options->mode = mode;
    options->size_bytes = GB_GIB;
    options->segment_bytes = 4 * GB_MIB;
    bool all_hold = true;
    for (size_t i = 0; i < 4 * count; i++) {
        bool is_packed = (i & 1) != 0;
        bool is_server = (i & 2) != 0;
        options->create = true;
        options->memory_bytes = layouts[i / 4].memory_bytes;
        options->lanes = layouts[i / 4].lanes;
        options->index = is_packed ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED;
        options->defer_listing = is_server;
        options->shrink_reserve = options->catch_sigbus = is_server;
        printf("%u MiB, %u lanes, %s, %s, %s: ", (unsigned)(options->memory_bytes / GB_MIB),
               options->lanes, gb_modes_name(options->mode), is_packed ? "packed" : "hashed",
               is_server ? "server" : "library");
        if (!check_store(fixture, workload)) {
            all_hold = false;
        }
    }
    assert_true(all_hold);
}

void gb_filling_check_grid(struct gb_fixture *fixture, const struct gb_filling_layout *layouts,
                           size_t count, const struct goblin_workload *workload)
{
    gb_filling_check_mode(fixture, layouts, count, workload, GOBLIN_MODE_CACHE);
    gb_filling_check_mode(fixture, layouts, count, workload, GOBLIN_MODE_STORE);
}
