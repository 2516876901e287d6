/* Stubs keep every field of an item, at its extremes too. GOBLIN_SEED replays a run. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "engine/index/item_make.h"
#include "engine/index/stub.h"
#include "lib/seed.h"

/* Returns 0, the largest number of `bits` bits, or a number of a random width. */
static uint64_t draw(struct gb_rng *rng, unsigned bits)
{
    uint64_t max = UINT64_MAX >> (64 - bits);
    uint64_t kind = gb_rng_below(rng, 4);
    if (kind == 0) {
        return 0;
    }
    if (kind == 1) {
        return max;
    }
    return (gb_rng_next(rng) & max) >> gb_rng_below(rng, bits);
}

static void expect_same(const struct gb_stub *a, const struct gb_stub *b)
{
    assert_int_equal(a->place, b->place);
    assert_int_equal(a->sequence, b->sequence);
    assert_int_equal(a->version, b->version);
    assert_int_equal(a->size, b->size);
    assert_int_equal(a->expiry_meta, b->expiry_meta);
    assert_int_equal(a->flags, b->flags);
    assert_int_equal(a->warm, b->warm);
    assert_int_equal(a->heat, b->heat);
}

static void stub__survives_encoding_and_unpacking(void **state)
{
    (void)state;
    struct gb_rng rng;
    gb_rng_init(&rng, gb_seed_get());
    for (unsigned i = 0; i < 50000; i++) {
        uint32_t slots = 8 + (uint32_t)gb_min(draw(&rng, 24), GB_SLOTS_MAX - 8);
        unsigned offset_bits = 20 + (unsigned)gb_rng_below(&rng, 11);
        const struct gb_stub_layout layout = gb_stub_layout(slots, UINT64_C(1) << offset_bits);
        struct gb_stub stub = {
            .place = gb_place((uint32_t)gb_min(draw(&rng, 24), slots - 1), draw(&rng, offset_bits)),
            .sequence = draw(&rng, 64),
            .version = draw(&rng, 64),
            .size = draw(&rng, GB_SIZE_BITS),
            .expiry_meta = gb_item_pack_expiry((int64_t)draw(&rng, GB_SIZE_BITS),
                                               (uint32_t)draw(&rng, 13), (uint8_t)draw(&rng, 7)),
            .flags = (uint32_t)draw(&rng, 32),
            .heat = (uint8_t)draw(&rng, 8),
        };
        stub.warm = (uint32_t)gb_min(draw(&rng, 26), stub.size);
        unsigned char value[GB_KEYMAP_VALUE_MAX];
        uint32_t len = gb_stub_encode(&layout, &stub, value);
        assert_int_equal(len, value[0]);
        /* In a buffer of its own length, where the address sanitizer sees a read beyond it. */
        unsigned char *exact = malloc(len);
        assert_non_null(exact);
        memcpy(exact, value, len);
        const struct gb_stub decoded = gb_stub_decode(&layout, exact);
        free(exact);
        expect_same(&stub, &decoded);
        struct gb_unpacked unpacked;
        const struct gb_item *item = gb_stub_unpack(&stub, GOBLIN_LITERAL("key"), &unpacked);
        const struct gb_stub again = gb_stub_of_item(item);
        expect_same(&stub, &again);
        assert_int_equal(gb_item_resident(item), 0);
        assert_memory_equal(gb_item_key(item), "key", gb_item_key_len(item));
    }
}

static void stub__of_a_plain_object_takes_twenty_bytes_wherever_it_is(void **state)
{
    (void)state;
    const struct gb_stub_layout layout = gb_stub_layout(256, 16 * GB_MIB);
    unsigned char value[GB_KEYMAP_VALUE_MAX];
    struct gb_stub stub = {.place = gb_place(0, 8192), .sequence = 1, .version = 1, .size = 400};
    assert_int_equal(gb_stub_encode(&layout, &stub, value), 20);
    stub.place = gb_place(255, 16 * GB_MIB - 1);
    stub.sequence = (UINT64_C(1) << 48) - 1;
    assert_int_equal(gb_stub_encode(&layout, &stub, value), 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stub__survives_encoding_and_unpacking),
        cmocka_unit_test(stub__of_a_plain_object_takes_twenty_bytes_wherever_it_is),
    };
    return cmocka_run_group_tests_name("stub", tests, NULL, NULL);
}
