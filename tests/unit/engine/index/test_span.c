/* Spans: their addresses, their account, and the pages that they give back. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

#include <cmocka.h>

#include "engine/index/span.h"

#define BLOCK  ((uint32_t)(128 * GB_KIB))
#define BLOCKS 16u

static void free_span(struct gb_arena *arena, uint64_t place)
{
    uint32_t number = (uint32_t)(place / BLOCK);
    atomic_store(&arena->blocks[number].fillers, 0);
    assert_true(gb_arena_walk(arena, number));
    gb_arena_walked(arena, number);
    assert_int_equal(gb_arena_release(arena, gb_arena_stamp(arena)), 1);
}

static void spans__count_by_their_pages_and_reuse_addresses(void **state)
{
    (void)state;
    struct gb_arena arena;
    assert_int_equal(gb_arena_init(&arena, (uint64_t)BLOCKS * BLOCK, BLOCK), 0);
    uint64_t first = gb_arena_span_open(&arena, BLOCK + BLOCK / 2, 0);
    uint64_t second = gb_arena_span_open(&arena, BLOCK + BLOCK / 2, 0);
    assert_int_equal(second - first, 2 * BLOCK);
    assert_int_equal(gb_arena_available(&arena), BLOCKS - 3);
    assert_int_equal(gb_arena_span_open(&arena, 2 * BLOCK, BLOCKS - 4), 0);
    free_span(&arena, first);
    assert_int_equal(gb_arena_span_open(&arena, 3 * BLOCK, 0) - second, 2 * BLOCK);
    assert_int_equal(gb_arena_span_open(&arena, 2 * BLOCK, 0), first);
    gb_arena_fini(&arena);
}

/* As under mlockall. An old kernel cannot discard locked pages, so there is no span then. */
static void a_span_in_locked_memory__leaves_no_pages_behind(void **state)
{
    (void)state;
    struct gb_arena arena;
    assert_int_equal(gb_arena_init(&arena, (uint64_t)BLOCKS * BLOCK, BLOCK), 0);
    uint64_t place = gb_arena_span_open(&arena, 2 * BLOCK, 0);
    unsigned char *bytes = arena.base + place;
    free_span(&arena, place);
    int locked = mlock2(bytes, 1, MLOCK_ONFAULT);
    if (locked != 0 && (errno == ENOSYS || errno == EINVAL)) { /* an emulator lacks the call */
        gb_arena_fini(&arena);
        skip();
    }
    assert_int_equal(locked, 0);
    if (gb_arena_span_open(&arena, 2 * BLOCK, 0) == place) {
        memset(bytes, 1, BLOCK);
        free_span(&arena, place);
    }
    unsigned char resident = 1;
    assert_int_equal(mincore(bytes, 1, &resident), 0);
    assert_int_equal(resident & 1, 0);
    gb_arena_fini(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(spans__count_by_their_pages_and_reuse_addresses),
        cmocka_unit_test(a_span_in_locked_memory__leaves_no_pages_behind),
    };
    return cmocka_run_group_tests_name("span", tests, NULL, NULL);
}
