/*
 * Tests that a busy writer does not make a store with the *packed index* refuse keys too early.
 *
 * Near its memory limit, that index is compacted in steps (core/catalog/packed_memory.c). If a
 * compaction has freed little, the store is full. A writer may take the freed memory as soon as a
 * step has ended, and that must not count against the step. To force this order on one thread, the
 * linker (--wrap) replaces gb_keymap_compact with compact_and_refill.
 */
#include <errno.h>

#include "base/rng.h"
#include "engine/core/catalog/packed.h"
#include "lib/simstore.h"

bool real_compact(struct gb_keymap *map, struct gb_keybuf *cursor, uint32_t fill,
                  struct gb_keymap_step *step) __asm__("__real_gb_keymap_compact");
bool compact_and_refill(struct gb_keymap *map, struct gb_keybuf *cursor, uint32_t fill,
                        struct gb_keymap_step *step) __asm__("__wrap_gb_keymap_compact");

static struct goblin *refilled_store; /* NULL: no writer follows the steps */
static struct gb_rng rng;
static uint64_t key_count;
static uint64_t step_count;

static int put_new_key(struct goblin *store)
{
    const uint64_t key[2] = {gb_rng_next(&rng), 0};
    const int rc =
        goblin_put(store, (struct goblin_slice){key, sizeof(key)}, GOBLIN_LITERAL("v"), NULL, NULL);
    if (rc == GOBLIN_OK) {
        key_count++;
    }
    return rc;
}

/* Puts keys for as long as the writer need not take a step of the compaction itself. */
static void fill_to_limit(struct goblin *store)
{
    while (gb_packed_ensure_memory(store, 1, 16, true) == 0) {
        assert_int_equal(put_new_key(store), GOBLIN_OK);
    }
}

bool compact_and_refill(struct gb_keymap *map, struct gb_keybuf *cursor, uint32_t fill,
                        struct gb_keymap_step *step)
{
    const bool more = real_compact(map, cursor, fill, step);
    step_count++;
    if (refilled_store != NULL) {
        fill_to_limit(refilled_store);
    }
    return more;
}

/* Fills a new store, and returns the number of its keys. */
static uint64_t fill_store(bool refills)
{
    void *fixture = NULL;
    assert_int_equal(gb_simstore_setup(&fixture), 0);
    struct gb_simstore *sim = fixture;
    sim->options.mode = GOBLIN_MODE_STORE;
    sim->options.index = GOBLIN_INDEX_PACKED;
    sim->options.dir_count = sim->options.lanes = 1;
    sim->options.memory_bytes = 8 * GB_MIB;
    sim->options.size_bytes = 64 * GB_MIB;
    gb_simstore_open(sim);
    key_count = step_count = 0;
    gb_rng_init(&rng, 1);
    refilled_store = refills ? sim->store : NULL;
    for (unsigned ticks = 0;
         step_count == 0 || sim->store->packed->compaction.phase != GB_COMPACTION_IDLE; ticks++) {
        assert_true(ticks < 10000);
        fill_to_limit(sim->store);
        gb_packed_maintain(sim->store);
    }
    refilled_store = NULL;
    int rc = GOBLIN_OK;
    while (rc == GOBLIN_OK) {
        rc = put_new_key(sim->store);
    }
    assert_int_equal(rc, -ENOMEM);
    assert_int_equal(gb_simstore_teardown(&fixture), 0);
    return key_count;
}

static void store__takes_as_many_keys_if_a_writer_follows_each_step(void **state)
{
    (void)state;
    const uint64_t undisturbed = fill_store(false);
    assert_in_range(fill_store(true), undisturbed / 100 * 99, undisturbed / 100 * 101);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(store__takes_as_many_keys_if_a_writer_follows_each_step),
    };
    return gb_fixture_run("compaction_race", tests);
}
