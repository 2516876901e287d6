/* Free blocks of the RAM log, and which of them give their memory back. */
#include "engine/index/arena.h"
#include "engine/index/arena_pins.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#define BLOCK_BYTES (256 * GB_KIB)
#define BLOCKS      64u
#define ALLOWED     8u
#define SPARE       2u

static void fill_block(struct gb_arena *arena, uint32_t number)
{
    memset(arena->base + (uint64_t)number * BLOCK_BYTES, 0xa5, BLOCK_BYTES);
}

static bool has_bytes(const struct gb_arena *arena, uint32_t number)
{
    return arena->base[(uint64_t)number * BLOCK_BYTES + BLOCK_BYTES / 2] == 0xa5;
}

/* Opens so many blocks, whatever is allowed, and frees them again. */
static void use_blocks(struct gb_arena *arena, uint32_t count)
{
    struct gb_cursor cursor;
    uint32_t taken[BLOCKS];
    gb_cursor_init(&cursor, GB_BLOCK_HOT);
    for (uint32_t i = 0; i < count + 2; i++) { /* the last two are not sealed: gap and current */
        assert_true(gb_cursor_renew(arena, &cursor, GB_RENEW_FORCED));
        taken[i] = cursor.block;
        fill_block(arena, cursor.block);
    }
    for (uint32_t i = 0; i < count; i++) {
        assert_true(gb_arena_walk(arena, taken[i]));
        gb_arena_walked(arena, taken[i]);
    }
    assert_int_equal(gb_arena_release(arena, gb_arena_stamp(arena)), count);
}

static uint32_t count_bytes(const struct gb_arena *arena)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < BLOCKS; i++) {
        count += has_bytes(arena, i);
    }
    return count;
}

static void trim__gives_back_what_is_beyond_the_share(void **state)
{
    (void)state;
    struct gb_arena arena;
    assert_int_equal(gb_arena_init(&arena, (uint64_t)BLOCKS * BLOCK_BYTES, BLOCK_BYTES), 0);
    atomic_store(&arena.allowed, ALLOWED);
    use_blocks(&arena, 12); /* and two stay in use */
    assert_int_equal(count_bytes(&arena), 14);
    gb_arena_trim(&arena, SPARE);
    assert_int_equal(count_bytes(&arena), ALLOWED + SPARE);
    gb_arena_trim(&arena, SPARE);
    assert_int_equal(count_bytes(&arena), ALLOWED + SPARE);
    atomic_store(&arena.allowed, 1); /* less than is in use: all that is free goes */
    gb_arena_trim(&arena, 0);
    assert_int_equal(count_bytes(&arena), 2);
    gb_arena_fini(&arena);
}

/* Blocks that share a huge page with others should not be given back in turn. */
static void trim__chooses_the_same_blocks_again(void **state)
{
    (void)state;
    struct gb_arena arena;
    assert_int_equal(gb_arena_init(&arena, (uint64_t)BLOCKS * BLOCK_BYTES, BLOCK_BYTES), 0);
    atomic_store(&arena.allowed, BLOCKS / 2);
    use_blocks(&arena, BLOCKS / 2 + 4);
    gb_arena_trim(&arena, SPARE);
    uint64_t bare = 0;
    for (uint32_t i = 0; i < BLOCKS; i++) {
        bare |= (uint64_t)arena.blocks[i].bare << i;
    }
    assert_int_equal(__builtin_popcountll(bare), 4);
    for (unsigned round = 0; round < 5; round++) {
        atomic_store(&arena.allowed, BLOCKS / 2 + 2 * (round + 1)); /* two are in use for good */
        use_blocks(&arena, BLOCKS / 2 + 2);
        gb_arena_trim(&arena, SPARE);
        for (uint32_t i = 0; i < BLOCKS; i++) {
            assert_true(!arena.blocks[i].bare || (bare >> i & 1) != 0);
        }
    }
    gb_arena_fini(&arena);
}

static void take__prefers_blocks_that_kept_their_memory(void **state)
{
    (void)state;
    struct gb_arena arena;
    assert_int_equal(gb_arena_init(&arena, (uint64_t)BLOCKS * BLOCK_BYTES, BLOCK_BYTES), 0);
    atomic_store(&arena.allowed, ALLOWED);
    use_blocks(&arena, 12);
    gb_arena_trim(&arena, SPARE);
    struct gb_cursor cursor;
    gb_cursor_init(&cursor, GB_BLOCK_HOT);
    for (uint32_t i = 0; i < ALLOWED + SPARE - 2; i++) {
        assert_true(gb_cursor_renew(&arena, &cursor, GB_RENEW_FORCED));
        assert_true(has_bytes(&arena, cursor.block));
    }
    assert_true(gb_cursor_renew(&arena, &cursor, GB_RENEW_FORCED));
    assert_false(has_bytes(&arena, cursor.block));
    gb_arena_fini(&arena);
}

static uint64_t place_in(uint32_t block)
{
    return (uint64_t)block * BLOCK_BYTES + 64;
}

/* Starts an arena whose first `count` blocks are sealed. */
static void init_with_blocks(struct gb_arena *arena, uint32_t count)
{
    struct gb_cursor cursor;
    assert_int_equal(gb_arena_init(arena, (uint64_t)BLOCKS * BLOCK_BYTES, BLOCK_BYTES), 0);
    gb_cursor_init(&cursor, GB_BLOCK_HOT);
    for (uint32_t i = 0; i < count; i++) {
        assert_true(gb_cursor_renew(arena, &cursor, GB_RENEW_FORCED));
        assert_int_equal(cursor.block, i);
    }
    gb_cursor_seal(arena, &cursor);
}

static uint32_t release(struct gb_arena *arena)
{
    return gb_arena_release(arena, gb_arena_stamp(arena));
}

static void pin__in_a_slot_writes_no_shared_count(void **state)
{
    (void)state;
    struct gb_arena arena;
    init_with_blocks(&arena, 1);
    struct gb_pin_slots *slots = gb_arena_pins_open(&arena);
    assert_true(gb_arena_pin(&arena, slots, place_in(0)));
    gb_arena_pin_again(&arena, slots, place_in(0));
    assert_int_equal(atomic_load(&arena.pinned), 0);
    assert_int_equal(atomic_load(&arena.blocks[0].pins), 0);
    assert_int_equal(gb_arena_pins_count(&arena), 1);
    gb_arena_pins_close(&arena, slots);
    assert_int_equal(gb_arena_pins_count(&arena), 0);
    gb_arena_fini(&arena);
}

/* The last block gets a shared pin first, and then one in a slot too. */
static void pins__of_either_kind_keep_a_block_until_the_last_ends(void **state)
{
    (void)state;
    const uint32_t last = GB_PIN_SLOTS;
    struct gb_arena arena;
    init_with_blocks(&arena, last + 1);
    struct gb_pin_slots *slots = gb_arena_pins_open(&arena);
    for (uint32_t i = 0; i <= last; i++) {
        assert_true(gb_arena_pin(&arena, slots, place_in(i)));
        gb_arena_pin_again(&arena, slots, place_in(i));
        assert_true(gb_arena_walk(&arena, i));
        gb_arena_walked(&arena, i);
    }
    assert_int_equal(atomic_load(&arena.pinned), 1);
    for (uint32_t i = 0; i <= last; i++) {
        if (i == last) {
            assert_true(gb_arena_pin(&arena, slots, place_in(i)));
            gb_arena_unpin(&arena, slots, place_in(i));
        }
        gb_arena_unpin(&arena, slots, place_in(i));
        assert_int_equal(release(&arena), 0);
        gb_arena_unpin(&arena, slots, place_in(i));
        assert_int_equal(release(&arena), 1);
    }
    assert_int_equal(gb_arena_pins_count(&arena), 0);
    gb_arena_fini(&arena);
}

/* Readers pin one block after another, either in turns or each as many as it gets. */
static void check_limit(unsigned readers, bool takes_turns)
{
    struct gb_arena arena;
    struct gb_pin_slots *slots[GB_PIN_READERS_MAX + 1];
    init_with_blocks(&arena, BLOCKS);
    for (unsigned i = 0; i < readers; i++) {
        slots[i] = gb_arena_pins_open(&arena);
    }
    uint32_t pinned = 0;
    for (uint32_t block = 0; block < BLOCKS; block++) {
        const uint32_t turn = takes_turns ? block : block / (BLOCKS / 2);
        if (gb_arena_pin(&arena, slots[turn % readers], place_in(block))) {
            pinned++;
        }
    }
    assert_int_equal(pinned, BLOCKS / 4 + 1);
    assert_int_equal(gb_arena_pins_count(&arena), pinned);
    gb_arena_fini(&arena);
}

static void pins__take_a_quarter_of_the_blocks_with_any_number_of_readers(void **state)
{
    (void)state;
    for (unsigned readers = 1; readers <= GB_PIN_READERS_MAX + 1; readers++) {
        check_limit(readers, true);
        check_limit(readers, false);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(trim__gives_back_what_is_beyond_the_share),
        cmocka_unit_test(trim__chooses_the_same_blocks_again),
        cmocka_unit_test(take__prefers_blocks_that_kept_their_memory),
        cmocka_unit_test(pin__in_a_slot_writes_no_shared_count),
        cmocka_unit_test(pins__of_either_kind_keep_a_block_until_the_last_ends),
        cmocka_unit_test(pins__take_a_quarter_of_the_blocks_with_any_number_of_readers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
