/*
 * The engine's memory on kernels with other sizes of pages and huge pages.
 *
 * The linker redirects the engine's calls to a model of such a kernel. The model rounds lengths up
 * to whole pages, counts calls with a misaligned address, and records the advice on huge pages. It
 * can then compute what a range would occupy with transparent huge pages set to `always`, after the
 * kernel has formed every huge page that it may.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <goblin/scan.h>

#include "engine/index/arena.h"
#include "engine/index/index_internal.h"
#include "engine/index/keypages.h"
#include "engine/index/span.h"
#include "engine/io/iomem.h"
#include "lib/fixture.h"

/* ---- the model ----------------------------------------------------------------------------- */

#define ADVICE_MAX 8192u

struct geometry {
    size_t page;
    size_t huge;
};

static struct geometry kernel; /* zero: no test is running */
static _Atomic unsigned misaligned_calls;
static _Atomic unsigned advice_count;
static struct {
    uintptr_t from, to;
    bool huge;
} advice_log[ADVICE_MAX];

long real_sysconf(int name) __asm__("__real_sysconf");
void *real_mmap(void *at, size_t len, int prot, int flags, int fd,
                off_t offset) __asm__("__real_mmap");
int real_munmap(void *at, size_t len) __asm__("__real_munmap");
int real_madvise(void *at, size_t len, int advice) __asm__("__real_madvise");

long model_sysconf(int name) __asm__("__wrap_sysconf");
size_t model_huge_page_bytes(void) __asm__("__wrap_gb_huge_page_bytes");
bool model_huge_enabled(void) __asm__("__wrap_gb_huge_pages_are_enabled");
void *model_mmap(void *at, size_t len, int prot, int flags, int fd,
                 off_t offset) __asm__("__wrap_mmap");
int model_munmap(void *at, size_t len) __asm__("__wrap_munmap");
int model_madvise(void *at, size_t len, int advice) __asm__("__wrap_madvise");

long model_sysconf(int name)
{
    return name == _SC_PAGESIZE && kernel.page != 0 ? (long)kernel.page : real_sysconf(name);
}

size_t model_huge_page_bytes(void)
{
    return kernel.huge;
}

bool model_huge_enabled(void)
{
    return true;
}

void *model_mmap(void *at, size_t len, int prot, int flags, int fd, off_t offset)
{
    if (kernel.page == 0 || at != NULL) {
        return real_mmap(at, len, prot, flags, fd, offset);
    }
    len = gb_align_up(len, kernel.page);
    void *range = real_mmap(NULL, len + kernel.page, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (range == MAP_FAILED) {
        return range;
    }
    void *start = (void *)gb_align_up((uintptr_t)range, kernel.page);
    start = real_mmap(start, len, prot, flags | MAP_FIXED, fd, offset);
    (void)real_madvise(start, len, MADV_NOHUGEPAGE); /* only the model forms huge pages */
    return start;
}

static bool is_misaligned(const void *at)
{
    bool misaligned = (uintptr_t)at % kernel.page != 0;
    if (misaligned) {
        misaligned_calls++;
    }
    errno = misaligned ? EINVAL : errno;
    return misaligned;
}

int model_munmap(void *at, size_t len)
{
    if (kernel.page == 0) {
        return real_munmap(at, len);
    }
    return is_misaligned(at) ? -1 : real_munmap(at, gb_align_up(len, kernel.page));
}

int model_madvise(void *at, size_t len, int advice)
{
    if (kernel.page == 0) {
        return real_madvise(at, len, advice);
    }
    if (advice == MADV_DONTNEED || advice == MADV_POPULATE_WRITE) {
        return is_misaligned(at) ? -1 : real_madvise(at, gb_align_up(len, kernel.page), advice);
    }
    if (advice == MADV_HUGEPAGE || advice == MADV_NOHUGEPAGE) {
        unsigned number = advice_count++;
        assert_true(number < ADVICE_MAX);
        advice_log[number].from = (uintptr_t)at;
        advice_log[number].to = (uintptr_t)at + len;
        advice_log[number].huge = advice == MADV_HUGEPAGE;
    }
    return 0;
}

/* Returns the latest advice that overlaps the huge page at `at`, or `otherwise`. */
static bool is_advised_huge(uintptr_t at, bool otherwise)
{
    for (unsigned i = advice_count; i-- > 0;) {
        if (advice_log[i].from < at + kernel.huge && advice_log[i].to > at) {
            return advice_log[i].huge;
        }
    }
    return otherwise;
}

static bool is_resident(uintptr_t page)
{
    unsigned char parts[64] = {};
    assert_int_equal(mincore((void *)page, kernel.page, parts), 0);
    unsigned any = 0;
    for (size_t i = 0; i < sizeof(parts); i++) {
        any |= parts[i] & 1u;
    }
    return any != 0;
}

struct usage {
    uint64_t bytes;      /* after the kernel has formed all huge pages that it may */
    uint64_t huge_bytes; /* of those, the bytes in ranges that are advised to use huge pages */
};

static struct usage measure(const void *start, uint64_t len)
{
    struct usage usage = {};
    uintptr_t end = (uintptr_t)start + len;
    for (uintptr_t at = (uintptr_t)start; at < end;) {
        uintptr_t next = gb_min(gb_align_up(at + 1, kernel.huge), end);
        uint64_t bytes = 0;
        for (uintptr_t page = at; page < next; page += kernel.page) {
            bytes += is_resident(page) ? kernel.page : 0;
        }
        bool whole = bytes > 0 && next - at == kernel.huge;
        usage.bytes += whole && is_advised_huge(at, true) ? kernel.huge : bytes;
        usage.huge_bytes += whole && is_advised_huge(at, false) ? kernel.huge : 0;
        at = next;
    }
    return usage;
}

static int set_up(void **state)
{
    kernel = *(const struct geometry *)*state;
    kernel.page = gb_max(kernel.page, (size_t)real_sysconf(_SC_PAGESIZE));
    advice_count = misaligned_calls = 0;
    return gb_fixture_setup_sync(state);
}

static int tear_down(void **state)
{
    int result = gb_fixture_teardown(state);
    kernel = (struct geometry){};
    return misaligned_calls > 0 ? -1 : result;
}

/* ---- trees and buffers ---------------------------------------------------------------------- */

static void keypages__free_only_whole_pages_and_count_them(void **state)
{
    enum { RANGES = 600, UNITS = 8, BYTES = UNITS * GB_KEYPAGES_UNIT };
    struct gb_keypages pages = {};
    uint32_t ranges[RANGES];
    (void)state;
    assert_int_equal(gb_keypages_init(&pages, 8 * GB_MIB), 0);
    for (unsigned i = 0; i < RANGES; i++) {
        ranges[i] = gb_keypages_alloc(&pages, UNITS);
        memset(gb_keypages_at(&pages, ranges[i]), 0xa5, BYTES);
    }
    for (unsigned i = 0; i < RANGES; i++) {
        if (i % 75 != 10) {
            gb_keypages_free(&pages, ranges[i], UNITS);
        }
    }
    assert_int_equal(measure(pages.base, 8 * GB_MIB).bytes, pages.bytes);
    for (unsigned i = 10; i < RANGES; i += 75) {
        assert_int_equal(*(unsigned char *)gb_keypages_at(&pages, ranges[i]), 0xa5);
        gb_keypages_free(&pages, ranges[i], UNITS);
    }
    assert_int_equal(pages.bytes, 0);
    gb_keypages_fini(&pages);
}

static void buffers__take_no_more_than_their_size(void **state)
{
    (void)state;
    for (size_t bytes = 4 * GB_KIB; bytes < 8 * GB_MIB; bytes = 3 * bytes + 4 * GB_KIB) {
        size_t size = gb_iomem_size(bytes, 64 * GB_GIB);
        assert_in_range(size, bytes, 2 * bytes + kernel.page);
        unsigned char *buffer = gb_iomem_map(size);
        memset(buffer, 1, size);
        assert_int_equal(measure(buffer, size).bytes, size);
        gb_iomem_unmap(buffer, size);
    }
}

static int count_key(void *count, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    (void)info;
    ++*(unsigned *)count;
    return 0;
}

/* The keys are in the order of their numbers, and too long to share much. */
static struct goblin_slice long_key(char text[static 128], unsigned number)
{
    return (struct goblin_slice){text, (size_t)snprintf(text, 128, "%08u%0100d", number, 0)};
}

static void store__keeps_the_neighbours_of_deleted_keys(void **state)
{
    enum { KEYS = 12000, STRIPE = 1000 };
    struct gb_fixture *fixture = *state;
    char text[128];
    fixture->options.index = GOBLIN_INDEX_PACKED;
    gb_fixture_open(fixture);
    struct goblin *store = fixture->store;
    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(goblin_put(store, long_key(text, i), GOBLIN_LITERAL("v"), NULL, NULL),
                         GOBLIN_OK);
    }
    for (unsigned i = 0; i < KEYS; i += i % STRIPE == STRIPE - 1 ? STRIPE + 1 : 1) {
        assert_int_equal(goblin_delete(store, long_key(text, i), NULL), GOBLIN_OK);
    }
    unsigned count = 0;
    assert_true(goblin_scan(store, &(struct goblin_range){}, count_key, &count) >= 0);
    assert_int_equal(count, KEYS / 2);
}

/* ---- the arena and the index ---------------------------------------------------------------- */

#define BLOCK_BYTES (256 * GB_KIB)
#define BLOCKS      128u

/* Opens and writes blocks as long as the arena allows. */
static void fill(struct gb_arena *arena, struct gb_cursor *cursor)
{
    while (gb_cursor_renew(arena, cursor, 0)) {
        memset(arena->base + (uint64_t)cursor->block * BLOCK_BYTES, 1, BLOCK_BYTES);
    }
}

static void free_block(struct gb_arena *arena, uint32_t number)
{
    if (gb_arena_walk(arena, number)) {
        gb_arena_walked(arena, number);
        assert_int_equal(gb_arena_release(arena, gb_arena_stamp(arena)), 1);
    }
}

/* Changes the arena's share, and frees scattered blocks until the arena is within it. */
static void allow(struct gb_arena *arena, uint32_t blocks)
{
    atomic_store(&arena->allowed, blocks);
    for (uint32_t i = 0; arena->used > blocks; i++) {
        free_block(arena, i * 37 % BLOCKS);
    }
    gb_arena_trim(arena, 0);
    gb_arena_prefault(arena, 3);
}

static struct usage expect_within_share(struct gb_arena *arena)
{
    struct usage usage = measure(arena->base, arena->reserved_bytes);
    assert_in_range(usage.bytes, 0, (uint64_t)arena->allowed * BLOCK_BYTES);
    return usage;
}

static void arena__stays_within_its_share_and_regains_huge_pages(void **state)
{
    static const uint32_t shares[] = {3, 101, 61, 99, 17, 90};
    struct gb_arena arena;
    struct gb_cursor cursor;
    (void)state;
    assert_int_equal(gb_arena_init(&arena, BLOCKS * BLOCK_BYTES, BLOCK_BYTES), 0);
    gb_cursor_init(&cursor, GB_BLOCK_HOT);
    for (size_t i = 0; i < sizeof(shares) / sizeof(*shares); i++) {
        allow(&arena, shares[i]);
        (void)expect_within_share(&arena);
        fill(&arena, &cursor);
        (void)expect_within_share(&arena);
        for (uint32_t number = 0; number < 2 * BLOCKS; number++) { /* two passes of the hand */
            free_block(&arena, number % BLOCKS);
            gb_arena_trim(&arena, 0);
            fill(&arena, &cursor);
        }
        gb_arena_trim(&arena, 0);
        uint64_t share = (uint64_t)shares[i] * BLOCK_BYTES;
        assert_int_equal(expect_within_share(&arena).huge_bytes, gb_align_down(share, kernel.huge));
    }
    allow(&arena, 80);
    atomic_store(&arena.allowed, 90);
    uint64_t span = gb_arena_span_open(&arena, 9 * BLOCK_BYTES + 1, 0);
    assert_int_not_equal(span, 0);
    memset(arena.base + span, 1, 9 * BLOCK_BYTES + 1);
    (void)expect_within_share(&arena);
    gb_arena_fini(&arena);
}

static void index__takes_no_more_than_it_counts(void **state)
{
    const uint64_t max_bytes = 256 * GB_MIB;
    struct gb_index *index;
    (void)state;
    assert_int_equal(gb_index_create(&index, NULL, max_bytes), 0);
    for (uint64_t buckets = 1000; buckets < 200000; buckets *= 3) {
        atomic_store(&index->buckets, buckets);
        atomic_store(&index->nodes, buckets / 2);
        memset(index->table, 0, buckets * sizeof(struct gb_bucket));
        memset(index->end - buckets / 2, 0, buckets / 2 * sizeof(struct gb_bucket));
        gb_index_form_huge_pages(index, UINT32_MAX);
        struct usage usage = measure(index->table, max_bytes);
        assert_in_range(usage.bytes, 0, gb_index_bytes(index) + 2 * kernel.page);
        assert_in_range(usage.bytes - usage.huge_bytes, 0, 2 * kernel.huge);
    }
    gb_index_reset(index);
    memset(index->table, 0, 1);
    assert_int_equal(measure(index->table, max_bytes).bytes, kernel.page);
    gb_index_destroy(index);
}

static struct geometry x86 = {4 * GB_KIB, 2 * GB_MIB};
static struct geometry arm = {64 * GB_KIB, 512 * GB_MIB};
static struct geometry power = {64 * GB_KIB, 2 * GB_MIB};

#define ON(geometry, test)                                                                         \
    {                                                                                              \
#test " (" #geometry ")", test, set_up, tear_down, &(geometry)                             \
    }
#define ON_ALL(test) ON(x86, test), ON(arm, test), ON(power, test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_ALL(keypages__free_only_whole_pages_and_count_them),
        ON_ALL(buffers__take_no_more_than_their_size),
        ON(arm, store__keeps_the_neighbours_of_deleted_keys),
        ON_ALL(arena__stays_within_its_share_and_regains_huge_pages),
        ON_ALL(index__takes_no_more_than_it_counts),
    };
    return gb_fixture_run("page sizes", tests);
}
