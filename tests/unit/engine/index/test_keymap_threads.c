/*
 * The key map against a sorted array, with keys of several shapes and values of all lengths: from
 * one thread, and from several that own interleaved keys. GOBLIN_SEED replays a run.
 */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/index/keymap_internal.h"
#include "engine/util/steps.h"
#include "lib/seed.h"

#define THREADS 3u

static uint64_t test_seed;

struct member {
    struct goblin_slice key;
    unsigned char value[GB_KEYMAP_VALUE_MAX]; /* value[0] is 0 while the key is absent */
};

struct model {
    struct gb_rng rng;
    struct gb_keymap *map;
    struct member *members; /* in the order of their keys, each key once */
    uint32_t count;
    uint32_t visited; /* the next member that a walk expects */
    uint32_t left;    /* entries until the walk refuses one */
};

enum shape { SHAPE_SHORT, SHAPE_DIGITS, SHAPE_COMMON, SHAPE_ANY_LENGTH, SHAPE_MIXED };

static size_t draw_key(struct gb_rng *rng, enum shape shape, unsigned char *key)
{
    static const size_t prefixes[] = {100, 126, 1000, 4090};
    shape = shape == SHAPE_MIXED ? (enum shape)gb_rng_below(rng, SHAPE_MIXED) : shape;
    if (shape == SHAPE_DIGITS) {
        return (size_t)snprintf((char *)key, 32, "user%016u",
                                (unsigned)gb_rng_below(rng, 1u << 30));
    }
    size_t prefix = shape == SHAPE_COMMON ? prefixes[gb_rng_below(rng, 4)] : 0;
    size_t len = prefix + 1 + gb_rng_below(rng, shape == SHAPE_SHORT ? 12 : 6);
    if (shape == SHAPE_ANY_LENGTH) {
        len = gb_rng_below(rng, 8) == 0 ? GOBLIN_KEY_MAX : 1 + gb_rng_below(rng, GOBLIN_KEY_MAX);
        prefix = gb_rng_below(rng, 2) * gb_rng_below(rng, len);
    }
    memset(key, 'p', prefix);
    for (size_t i = prefix; i < len; i++) {
        key[i] = (unsigned char)gb_rng_below(rng, shape == SHAPE_SHORT ? 3 : 256);
    }
    return len;
}

static int compare_keys(struct goblin_slice a, struct goblin_slice b)
{
    int order = memcmp(a.data, b.data, gb_min(a.len, b.len));
    return order != 0 ? order : gb_order_u64(a.len, b.len);
}

static int compare_members(const void *a, const void *b)
{
    return compare_keys(((const struct member *)a)->key, ((const struct member *)b)->key);
}

static void free_key(const struct member *member)
{
    free((void *)(uintptr_t)member->key.data);
}

static void model_init(struct model *model, enum shape shape, uint32_t count)
{
    *model = (struct model){.members = calloc(count, sizeof(struct member))};
    GB_ASSERT(model->members != NULL);
    gb_rng_init(&model->rng, test_seed + shape);
    assert_int_equal(gb_keymap_create(&model->map, 64 * GB_MIB), 0);
    for (uint32_t i = 0; i < count; i++) {
        unsigned char key[GOBLIN_KEY_MAX];
        size_t len = draw_key(&model->rng, shape, key);
        void *copy = malloc(len);
        GB_ASSERT(copy != NULL);
        model->members[i].key = (struct goblin_slice){memcpy(copy, key, len), len};
    }
    qsort(model->members, count, sizeof(struct member), compare_members);
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0 && compare_members(&model->members[model->count - 1], &model->members[i]) == 0) {
            free_key(&model->members[i]);
        } else {
            model->members[model->count++] = model->members[i];
        }
    }
}

static void model_fini(struct model *model)
{
    for (uint32_t i = 0; i < model->count; i++) {
        free_key(&model->members[i]);
    }
    free(model->members);
    gb_keymap_destroy(model->map);
}

/* Gives the member a value of `len` bytes, or with 0 removes it, and checks the map's answers. It
 * runs on several threads, where cmocka's assertions cannot be used. */
static void change(struct gb_keymap *map, struct member *member, uint64_t len, uint64_t filler)
{
    unsigned char value[GB_KEYMAP_VALUE_MAX];
    unsigned char old[GB_KEYMAP_VALUE_MAX];
    bool present = member->value[0] > 0;
    GB_ASSERT(gb_keymap_get(map, member->key, old) == present);
    GB_ASSERT(memcmp(old, member->value, member->value[0]) == 0);
    memset(value, (int)(filler & 0xff), sizeof(value));
    value[0] = (unsigned char)len;
    if (len == 0) {
        GB_ASSERT(gb_keymap_remove(map, member->key) == present);
    } else {
        memset(old, 0, sizeof(old));
        GB_ASSERT(gb_keymap_put(map, member->key, value, old) == present);
        GB_ASSERT(memcmp(old, member->value, member->value[0]) == 0);
    }
    if (len > 1 && filler % 4 == 0) {
        gb_keymap_set_byte(map, member->key, 1, ++value[1]);
    }
    memcpy(member->value, value, sizeof(value));
}

static void change_at_random(struct gb_keymap *map, struct member *member, struct gb_rng *rng,
                             unsigned put_percent)
{
    bool puts = gb_rng_below(rng, 100) < put_percent;
    change(map, member, puts ? 1 + gb_rng_below(rng, GB_KEYMAP_VALUE_MAX) : 0, gb_rng_next(rng));
}

/* ---- checking the whole map ------------------------------------------------------------------ */

struct census {
    uint64_t keys;
    uint64_t entry_bytes;
    uint64_t units;
};

static void count_node(const struct gb_keytree *tree, uint32_t number, struct census *census)
{
    struct gb_keynode *node = gb_keytree_node(tree, number);
    struct gb_keylist list = gb_keytree_list(node);
    assert_in_range(node->used, 1, gb_keytree_capacity(node));
    assert_in_range(node->units, 1, 28); /* gb_keymap_create relies on this */
    census->units += node->units;
    census->keys += node->level == 0 ? node->count : 0;
    census->entry_bytes += node->level == 0 ? node->used : 0;
    uint32_t count = 0;
    for (uint32_t at = 0; at < list.used; at = gb_keylist_entry(&list, at).next, count++) {
        if (node->level > 0) {
            uint32_t child = gb_keylist_child(&list, at);
            assert_int_equal(gb_keytree_node(tree, child)->level, node->level - 1);
            count_node(tree, child, census);
        }
    }
    assert_int_equal(count, node->count);
}

static const struct member *next_present(struct model *model)
{
    while (model->visited < model->count && model->members[model->visited].value[0] == 0) {
        model->visited++;
    }
    if (model->visited >= model->count) {
        return NULL;
    }
    return &model->members[model->visited++];
}

static bool expect_next(void *arg, struct goblin_slice key, const unsigned char *value)
{
    struct model *model = arg;
    if (model->left-- == 0) {
        return false;
    }
    const struct member *member = next_present(model);
    GB_ASSERT(member != NULL && compare_keys(member->key, key) == 0);
    GB_ASSERT(memcmp(member->value, value, member->value[0]) == 0);
    return true;
}

static void check_map(struct model *model)
{
    struct gb_keybuf cursor = {.len = 0};
    model->visited = 0;
    do {
        model->left = 1 + (uint32_t)gb_rng_below(&model->rng, 200);
    } while (gb_keymap_visit(model->map, &cursor, expect_next, model));
    assert_null(next_present(model));
    const struct gb_keytree *tree = &model->map->tree;
    struct census census = {};
    if (tree->root != GB_KEYPAGES_NONE) {
        count_node(tree, tree->root, &census);
    }
    assert_int_equal(gb_keymap_count(model->map), census.keys);
    assert_int_equal(gb_keymap_entry_bytes(model->map), census.entry_bytes);
    assert_int_equal(gb_keypages_allocated_bytes(&tree->pages), census.units * GB_KEYPAGES_UNIT);
}

static void compact(struct gb_keymap *map, uint32_t fill)
{
    struct gb_keybuf cursor = {.len = 0};
    while (gb_keymap_compact(map, &cursor, fill, &(struct gb_keymap_step){})) {
    }
}

/* Returns the entries' share of the memory that the nodes hold. If pages are larger than 4 KiB, the
 * rest of the last one would dominate in a map this small, and is left out. */
static uint64_t fill_percent(const struct gb_keymap *map)
{
    const struct gb_keypages *pages = &map->tree.pages;
    uint64_t bytes = gb_keypages_bytes(pages);
    uint64_t rest = gb_min((uint64_t)pages->page_units * GB_KEYPAGES_UNIT - 4 * GB_KIB,
                           bytes - gb_keypages_allocated_bytes(pages));
    return 100 * gb_keymap_entry_bytes(map) / (bytes - rest);
}

/* ---- the tests ------------------------------------------------------------------------------- */

static void keymap__holds_what_the_array_holds(void **state)
{
    (void)state;
    static const unsigned put_percents[] = {95, 50, 10, 80, 0};
    for (enum shape shape = SHAPE_SHORT; shape <= SHAPE_MIXED; shape++) {
        struct model model;
        model_init(&model, shape, shape <= SHAPE_DIGITS ? 5000 : 700);
        for (size_t round = 0; round < 5; round++) {
            for (uint32_t i = 0; i < 2 * model.count; i++) {
                struct member *member = &model.members[gb_rng_below(&model.rng, model.count)];
                change_at_random(model.map, member, &model.rng, put_percents[round]);
            }
            check_map(&model);
            compact(model.map, GB_KEYMAP_FULL - 2 * (uint32_t)(round % 2));
            check_map(&model);
        }
        for (uint32_t i = 0; i < 2 * model.count; i++) { /* fill it in order, then empty it */
            change_at_random(model.map, &model.members[i % model.count], &model.rng,
                             i < model.count ? 100 : 0);
            if (i + 1 == model.count) {
                check_map(&model);
            }
        }
        check_map(&model);
        assert_int_equal(gb_keypages_allocated_bytes(&model.map->tree.pages), 0);
        model_fini(&model);
    }
}

/*
 * The fill that churn must leave in a map whose leaves were full, at the same number of keys.
 *
 * The fill only falls when a leaf is added. That happens when three neighbours do not fit in three
 * leaves at 15/16, and they then become four. Those are between 3/4 * 15/16 = 70.3 % and 3/4 full.
 * Nearly every full leaf soon overflows, so the whole map reaches that range. It stays there: to
 * split again, three leaves must gain a quarter more keys, which is rare with about 90 in them.
 *
 * fill_percent also counts the leaves' headers (8 of 1,024 bytes), the inner nodes (about 16 bytes
 * for each leaf) and the rest of the last page (4 of 500 KiB): 3 % in all. Without sharing among
 * neighbours, the same churn leaves less than 50 %.
 */
#define CHURNED_FILL_PERCENT ((100 - 3) * 3 * 15 / (4 * 16))

static void leaves__stay_well_filled(void **state)
{
    (void)state;
    struct model model;
    model_init(&model, SHAPE_DIGITS, 30000);
    for (uint32_t i = 0; i < model.count; i += 2) {
        change(model.map, &model.members[i], 20, 1);
    }
    assert_in_range(fill_percent(model.map), 94, 100);
    for (uint32_t i = 0; i < 3 * model.count; i++) { /* churn, at the same number of keys */
        struct member *member = &model.members[gb_rng_below(&model.rng, model.count)];
        change(model.map, member, member->value[0] > 0 ? 0 : 20, 1);
    }
    assert_in_range(fill_percent(model.map), CHURNED_FILL_PERCENT, 100);
    for (uint32_t i = 0; i < model.count; i += 3) {
        change(model.map, &model.members[i], 0, 1);
    }
    compact(model.map, GB_KEYMAP_FULL);
    compact(model.map, GB_KEYMAP_FULL); /* moves nodes into the space that the first has freed */
    assert_in_range(fill_percent(model.map), 88, 100);
    check_map(&model);
    model_fini(&model);
}

/* A leaf of long keys holds about eight. Its neighbours stay full here, so it cannot be merged. */
static void long_leaf__shrinks_without_copying_its_neighbours(void **state)
{
    (void)state;
    enum { KEY_BYTES = 400, KEYS = 100 };
    struct gb_keymap *map = NULL;
    assert_int_equal(gb_keymap_create(&map, 64 * GB_MIB), 0);
    unsigned char key[KEY_BYTES] = {};
    const unsigned char value[GB_KEYMAP_VALUE_MAX] = {20};
    unsigned char old[GB_KEYMAP_VALUE_MAX];
    for (key[0] = 0; key[0] < KEYS; key[0]++) {
        assert_false(gb_keymap_put(map, (struct goblin_slice){key, KEY_BYTES}, value, old));
    }
    const uint64_t full_bytes = gb_keypages_allocated_bytes(&map->tree.pages);
    const struct gb_steps start = gb_steps_get();
    for (key[0] = KEYS / 2; key[0] < KEYS / 2 + 6; key[0]++) {
        assert_true(gb_keymap_remove(map, (struct goblin_slice){key, KEY_BYTES}));
    }
    assert_true(gb_keypages_allocated_bytes(&map->tree.pages) < full_bytes);
    assert_in_range(gb_steps_since(start).moved_bytes, 0, 12 * KEY_BYTES);
    gb_keymap_destroy(map);
}

/* Long keys have many more leaves than their number suggests, which the weights must make up
 * for. */
static void samples__represent_the_keys_by_their_weights(void **state)
{
    (void)state;
    struct model model;
    model_init(&model, SHAPE_MIXED, 2000);
    double mean_len = 0;
    for (uint32_t i = 0; i < model.count; i++) {
        change(model.map, &model.members[i], 20, 1);
        mean_len += (double)model.members[i].key.len / model.count;
    }
    double weights = 0;
    double lengths = 0;
    for (unsigned i = 0; i < 40000; i++) {
        struct gb_keybuf key;
        double weight = gb_keymap_sample(model.map, &model.rng, &key);
        weights += weight;
        lengths += weight * key.len;
    }
    assert_in_range((uint64_t)(100 * lengths / weights / mean_len), 70, 140);
    model_fini(&model);
}

struct owner {
    struct model *model;
    pthread_t thread;
    uint32_t number;
    struct gb_keybatch batch;
};

static void check_order(const struct gb_keybatch *batch, int sign)
{
    for (uint32_t i = 1; i < batch->count; i++) {
        GB_ASSERT(sign * compare_keys(gb_keybatch_key(batch, i - 1), gb_keybatch_key(batch, i)) <
                  0);
    }
}

static void *run_owner(void *arg)
{
    struct owner *owner = arg;
    struct model *model = owner->model;
    struct gb_keybuf cursor = {.len = 0};
    struct gb_keybuf sampled;
    struct gb_rng rng;
    gb_rng_init(&rng, test_seed + owner->number);
    for (unsigned i = 0; i < 15000; i++) {
        uint64_t at = gb_rng_below(&rng, model->count / THREADS) * THREADS + owner->number;
        change_at_random(model->map, &model->members[at], &rng, i / 3000 % 2 == 0 ? 85 : 15);
        if (i % 64 == 0) {
            gb_keymap_forward(model->map, model->members[at].key, false, 60, &owner->batch);
            check_order(&owner->batch, 1);
            gb_keymap_backward(model->map, model->members[at].key, 60, &owner->batch);
            check_order(&owner->batch, -1);
            (void)gb_keymap_sample(model->map, &rng, &sampled);
            (void)gb_keymap_compact(model->map, &cursor, 14, &(struct gb_keymap_step){});
        }
    }
    return NULL;
}

static void keymap__keeps_the_changes_of_several_threads(void **state)
{
    (void)state;
    static struct owner owners[THREADS];
    struct model model;
    model_init(&model, SHAPE_DIGITS, 3000);
    for (uint32_t i = 0; i < THREADS; i++) {
        owners[i].model = &model;
        owners[i].number = i;
        assert_int_equal(pthread_create(&owners[i].thread, NULL, run_owner, &owners[i]), 0);
    }
    for (uint32_t i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_join(owners[i].thread, NULL), 0);
    }
    check_map(&model);
    model_fini(&model);
}

int main(void)
{
    test_seed = gb_seed_get();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keymap__holds_what_the_array_holds),
        cmocka_unit_test(leaves__stay_well_filled),
        cmocka_unit_test(long_leaf__shrinks_without_copying_its_neighbours),
        cmocka_unit_test(samples__represent_the_keys_by_their_weights),
        cmocka_unit_test(keymap__keeps_the_changes_of_several_threads),
    };
    return cmocka_run_group_tests_name("keymap", tests, NULL, NULL);
}
