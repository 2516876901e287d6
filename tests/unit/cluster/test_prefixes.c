/* The set of watched prefixes against a plain model, and at its memory limit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rng.h"
#include "cluster/store/prefixes.h"
#include "lib/seed.h"

#define KEYS    200u
#define WATCHES 12u

struct watch {
    struct gb_prefix_watch watch;
    char prefix[8];
    uint64_t versions[KEYS]; /* as told; 0: absent */
    unsigned told;
    unsigned mute_at;
    unsigned losses;
};

/* The keys are the numbers below KEYS, in decimal. */
struct model {
    struct gb_prefixes set;
    struct goblin_info stored[KEYS]; /* version 0: absent */
    char names[KEYS][8];
    struct watch watches[WATCHES];
    int64_t time_ms;
    uint64_t version;
};

static struct goblin_slice text(const char *chars)
{
    return (struct goblin_slice){chars, strlen(chars)};
}

static void tell(void *arg, struct gb_prefix_watch *told, const struct gb_effect *effect)
{
    (void)arg;
    struct watch *watch = told->owner;
    if (effect == NULL) {
        watch->losses++;
        return;
    }
    char name[8] = "";
    assert_true(effect->key.len < sizeof(name));
    memcpy(name, effect->key.data, effect->key.len);
    assert_int_equal(strncmp(name, watch->prefix, strlen(watch->prefix)), 0);
    uint64_t *version = &watch->versions[strtoul(name, NULL, 10)];
    if (effect->kind == GB_EFFECT_DELETE) {
        assert_int_equal(effect->info.version, *version);
    }
    *version = effect->kind == GB_EFFECT_DELETE ? 0 : effect->info.version;
    if (++watch->told == watch->mute_at) {
        gb_prefixes_mute(told);
    }
}

static int create(void **state)
{
    struct model *model = calloc(1, sizeof(*model));
    assert_non_null(model);
    model->set.notify = tell;
    model->set.expiries.max_bytes = 1u << 20;
    model->time_ms = 1000;
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(model->names[i], sizeof(model->names[i]), "%u", i);
    }
    *state = model;
    return 0;
}

static int destroy(void **state)
{
    struct model *model = *state;
    for (unsigned i = 0; i < WATCHES; i++) {
        gb_prefixes_remove(&model->set, &model->watches[i].watch);
    }
    bool empty = model->set.expiries.bytes == 0 && model->set.table.buckets == NULL;
    free(model);
    return empty ? 0 : -1;
}

static uint64_t visible(const struct model *model, const struct watch *watch, unsigned key)
{
    bool shown = strncmp(model->names[key], watch->prefix, strlen(watch->prefix)) == 0 &&
                 !gb_effect_is_expired(&model->stored[key], model->time_ms);
    return shown ? model->stored[key].version : 0;
}

static int start(struct model *model, struct watch *watch, const char *prefix)
{
    struct gb_kv_result results[KEYS];
    struct gb_kv_response page = {.results = results};
    gb_prefixes_remove(&model->set, &watch->watch);
    *watch = (struct watch){.watch = {.prefix = {watch->prefix, strlen(prefix)}, .owner = watch}};
    (void)snprintf(watch->prefix, sizeof(watch->prefix), "%s", prefix);
    for (unsigned key = 0; key < KEYS; key++) {
        watch->versions[key] = visible(model, watch, key);
        if (watch->versions[key] != 0) {
            results[page.result_count++] =
                (struct gb_kv_result){.info = model->stored[key], .meta = text(model->names[key])};
        }
    }
    return gb_prefixes_add(&model->set, &watch->watch, &page, model->time_ms);
}

/* As a leader would log it. `ttl_ms` 0: none. */
static void change(struct model *model, enum gb_effect_kind kind, unsigned key, int64_t ttl_ms)
{
    struct goblin_info *stored = &model->stored[key];
    if ((kind != GB_EFFECT_PUT && stored->version == 0) ||
        (kind == GB_EFFECT_AMEND && gb_effect_is_expired(stored, model->time_ms))) {
        return;
    }
    if (kind != GB_EFFECT_DELETE) {
        stored->version = kind == GB_EFFECT_PUT ? ++model->version : stored->version;
        stored->expires_ms = ttl_ms != 0 ? model->time_ms + ttl_ms : 0;
    }
    const struct gb_effect effect = {.kind = kind, .key = text(model->names[key]), .info = *stored};
    gb_prefixes_on_change(&model->set, &effect);
    stored->version = kind == GB_EFFECT_DELETE ? 0 : stored->version;
}

static void prefixes__tell_each_watch_what_a_read_would_find(void **state)
{
    static const char *const prefixes[] = {"", "1", "10", "15", "2", "7", "199", "x"};
    struct model *model = *state;
    struct gb_rng rng;
    gb_rng_init(&rng, gb_seed_get());
    for (unsigned step = 0; step < 4000; step++) {
        struct watch *watch = &model->watches[gb_rng_below(&rng, step < 2000 ? 2 : WATCHES)];
        uint64_t roll = gb_rng_below(&rng, 40);
        if (roll == 0) {
            assert_int_equal(start(model, watch, prefixes[gb_rng_below(&rng, 8)]), 0);
        } else if (roll == 1) {
            gb_prefixes_remove(&model->set, &watch->watch);
        }
        for (unsigned i = 0; i < 4; i++) {
            int64_t ttl_ms = gb_rng_below(&rng, 4) == 0 ? 0 : (int64_t)gb_rng_below(&rng, 90) - 5;
            change(model, (enum gb_effect_kind)(GB_EFFECT_PUT + gb_rng_below(&rng, 3)),
                   (unsigned)gb_rng_below(&rng, KEYS), ttl_ms);
        }
        model->time_ms += (int64_t)gb_rng_below(&rng, 3);
        gb_prefixes_advance_time(&model->set, model->time_ms);
        for (watch = model->watches; watch < model->watches + WATCHES; watch++) {
            assert_int_equal(watch->losses, 0);
            for (unsigned key = 0; key < KEYS && watch->watch.group != NULL; key++) {
                assert_int_equal(watch->versions[key], visible(model, watch, key));
            }
        }
    }
}

static void prefixes__end_only_the_watches_whose_keys_find_no_room(void **state)
{
    struct model *model = *state;
    struct watch *watches = model->watches;
    model->set.expiries.max_bytes = UINT64_C(3) * (GB_EXPIRY_BYTES + 2);
    assert_int_equal(start(model, &watches[0], "1"), 0);
    assert_int_equal(start(model, &watches[1], "2"), 0);
    change(model, GB_EFFECT_PUT, 20, 50);
    for (unsigned key = 10; key < 13; key++) {
        change(model, GB_EFFECT_PUT, key, 100);
    }
    assert_int_equal(watches[0].told, 2);
    assert_int_equal(watches[0].losses, 1);
    assert_int_equal(start(model, &watches[0], "1"), GB_KV_EWATCHES);
    assert_null(watches[0].watch.group);

    change(model, GB_EFFECT_PUT, 21, 50); /* these two take the room of the ended watch's keys */
    change(model, GB_EFFECT_PUT, 22, 50);
    gb_prefixes_advance_time(&model->set, model->time_ms + 50);
    assert_int_equal(watches[1].told, 6);
    assert_int_equal(watches[1].losses, 0);
}

static void prefixes__hide_reserved_keys_and_end_all_watches_at_a_gap(void **state)
{
    struct model *model = *state;
    assert_int_equal(start(model, &model->watches[0], ""), 0);
    assert_int_equal(start(model, &model->watches[1], ""), 0);
    const struct gb_effect reserved = {.kind = GB_EFFECT_PUT,
                                       .key = text(GB_KV_INTERNAL_PREFIX "r"),
                                       .info = {.version = 1, .expires_ms = 1}};
    gb_prefixes_on_change(&model->set, &reserved);
    gb_prefixes_advance_time(&model->set, model->time_ms);
    gb_prefixes_on_change(&model->set, NULL);
    change(model, GB_EFFECT_PUT, 1, 0);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(model->watches[i].told, 0);
        assert_int_equal(model->watches[i].losses, 1);
    }
}

static void prefixes__skip_a_muted_watch(void **state)
{
    struct model *model = *state;
    struct watch *watches = model->watches;
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(start(model, &watches[i], "1"), 0);
    }
    watches[1].mute_at = 1;
    watches[2].mute_at = 2;
    for (unsigned key = 10; key < 15; key++) {
        change(model, GB_EFFECT_PUT, key, 0);
    }
    assert_int_equal(watches[0].told, 5);
    assert_int_equal(watches[1].told, 1);
    assert_int_equal(watches[2].told, 2);
    gb_prefixes_remove(&model->set, &watches[0].watch);
    gb_prefixes_remove(&model->set, &watches[1].watch);
    assert_int_equal(model->set.table.count, 1);
    gb_prefixes_on_change(&model->set, NULL);
    assert_null(watches[2].watch.group);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(prefixes__skip_a_muted_watch, create, destroy),
        cmocka_unit_test_setup_teardown(prefixes__tell_each_watch_what_a_read_would_find, create,
                                        destroy),
        cmocka_unit_test_setup_teardown(prefixes__end_only_the_watches_whose_keys_find_no_room,
                                        create, destroy),
        cmocka_unit_test_setup_teardown(prefixes__hide_reserved_keys_and_end_all_watches_at_a_gap,
                                        create, destroy),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
