/* A first-fit bitmap allocator for the nodes of a key tree; see keypages.h. */
#include "engine/index/keypages.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/mapping.h"
#include "base/page_size.h"

#define WORD_UNITS    64u
#define WORD_BYTES    ((uint64_t)WORD_UNITS * GB_KEYPAGES_UNIT)
#define WORDS_MAX     (UINT32_MAX / WORD_UNITS)
#define DISCARD_BYTES (2 * GB_MIB)

int gb_keypages_init(struct gb_keypages *pages, uint64_t max_bytes)
{
    /* Reserve twice the address space, because ranges of several units leave gaps. */
    uint64_t page_words = gb_whole_pages(WORD_BYTES) / WORD_BYTES;
    uint64_t words = gb_min(2 * (max_bytes / WORD_BYTES + page_words), WORDS_MAX);
    words = gb_align_down(words, page_words); /* the bitmap shares no page with units */
    uint64_t bits_bytes = gb_align_up(words * sizeof(uint64_t), WORD_BYTES);
    uint64_t bytes = words * WORD_BYTES + bits_bytes;
    if (bytes > SIZE_MAX / 2) {
        return -ENOMEM;
    }
    void *range = gb_mapping_create(bytes, 0, PROT_READ | PROT_WRITE, MAP_NORESERVE);
    if (range == NULL) {
        return -ENOMEM;
    }
    memset(pages->search, 0, sizeof(pages->search));
    pages->max_bytes = max_bytes;
    pages->base = range;
    pages->used = (uint64_t *)(void *)(pages->base + words * WORD_BYTES);
    pages->range_bytes = bytes;
    pages->words = (uint32_t)words;
    pages->page_units = (uint32_t)(gb_page_bytes() / GB_KEYPAGES_UNIT);
    return 0;
}

/* Returns the used pages to the system. One call for all would keep the other threads from mapping
 * memory until it ends. */
static void discard_in_pieces(const struct gb_keypages *pages)
{
    uint64_t end = atomic_load(&pages->words_used) * WORD_BYTES;
    for (uint64_t at = 0; at < end; at += DISCARD_BYTES) {
        (void)gb_mapping_discard(pages->base + at, gb_min(end - at, DISCARD_BYTES));
    }
}

static void reset_counts(struct gb_keypages *pages)
{
    atomic_store(&pages->bytes, 0);
    atomic_store(&pages->units, 0);
    atomic_store(&pages->long_units, 0);
    atomic_store(&pages->words_used, 0);
}

void gb_keypages_fini(struct gb_keypages *pages)
{
    if (pages->base != NULL) {
        discard_in_pieces(pages);
        gb_mapping_destroy(pages->base, pages->range_bytes);
    }
    pages->base = NULL;
    pages->used = NULL;
    reset_counts(pages);
}

void gb_keypages_reset(struct gb_keypages *pages, struct gb_keypages *old)
{
    const struct gb_keypages before = *pages;
    uint64_t words = atomic_load(&pages->words_used);
    /* A small range is emptied in place, and so is any if the address space has no second one. */
    if (words * WORD_BYTES > DISCARD_BYTES && gb_keypages_init(pages, pages->max_bytes) == 0) {
        *old = before;
    } else {
        discard_in_pieces(pages);
        memset(pages->used, 0, words * sizeof(uint64_t));
        memset(pages->search, 0, sizeof(pages->search));
    }
    reset_counts(pages);
}

uint64_t gb_keypages_bytes(const struct gb_keypages *pages)
{
    uint64_t words = atomic_load_explicit(&pages->words_used, memory_order_relaxed);
    return atomic_load_explicit(&pages->bytes, memory_order_relaxed) + words * sizeof(uint64_t);
}

/* Returns a mask of `units` consecutive bits, starting at `bit`. */
static uint64_t range_mask(uint32_t bit, uint32_t units)
{
    return (units == WORD_UNITS ? UINT64_MAX : (UINT64_C(1) << units) - 1) << bit;
}

/* Returns a mask of the positions in the bitmap word `used` at which `units` free units begin. */
static uint64_t find_free_ranges(uint64_t used, uint32_t units)
{
    uint64_t starts = ~used;
    for (uint32_t i = 1; i < units; i++) {
        starts &= ~used >> i;
    }
    return starts;
}

/* Returns whether the page that begins with unit `first` has no allocated unit. A page may be a
 * part of one bitmap word, or cover several. */
static bool is_page_free(const struct gb_keypages *pages, uint32_t first)
{
    uint64_t mask = range_mask(first % WORD_UNITS, (uint32_t)gb_min(pages->page_units, WORD_UNITS));
    uint64_t used = 0;
    for (uint32_t i = 0; i < pages->page_units; i += WORD_UNITS) {
        used |= pages->used[(first + i) / WORD_UNITS] & mask;
    }
    return used == 0;
}

/* Returns the bytes of the free pages that a range overlaps. */
static uint64_t free_page_bytes(const struct gb_keypages *pages, uint32_t first, uint32_t units)
{
    uint64_t bytes = 0;
    uint32_t step = pages->page_units;
    for (uint32_t i = first - first % step; i < first + units; i += step) {
        bytes += is_page_free(pages, i) ? (uint64_t)pages->page_units * GB_KEYPAGES_UNIT : 0;
    }
    return bytes;
}

uint32_t gb_keypages_alloc(struct gb_keypages *pages, uint32_t units)
{
    GB_ASSERT(units >= 1 && units <= GB_KEYPAGES_UNITS_MAX);
    uint32_t word = pages->search[units];
    uint64_t starts = 0;
    for (; word < pages->words; word++) {
        starts = find_free_ranges(pages->used[word], units);
        if (starts != 0) {
            break;
        }
    }
    pages->search[units] = word;
    if (word == pages->words) {
        return GB_KEYPAGES_NONE;
    }
    uint32_t bit = (uint32_t)__builtin_ctzll(starts);
    uint64_t grown = free_page_bytes(pages, word * WORD_UNITS + bit, units);
    uint64_t bytes = atomic_load_explicit(&pages->bytes, memory_order_relaxed) + grown;
    if (bytes > pages->max_bytes) {
        return GB_KEYPAGES_NONE;
    }
    pages->used[word] |= range_mask(bit, units);
    atomic_fetch_add_explicit(&pages->units, units, memory_order_relaxed);
    if (units > GB_KEYPAGES_SHORT_UNITS) {
        atomic_fetch_add_explicit(&pages->long_units, units, memory_order_relaxed);
    }
    atomic_store_explicit(&pages->bytes, bytes, memory_order_relaxed);
    if (word >= atomic_load_explicit(&pages->words_used, memory_order_relaxed)) {
        atomic_store_explicit(&pages->words_used, word + 1, memory_order_relaxed);
    }
    return word * WORD_UNITS + bit;
}

void gb_keypages_free(struct gb_keypages *pages, uint32_t first, uint32_t units)
{
    uint32_t word = first / WORD_UNITS;
    uint32_t bit = first % WORD_UNITS;
    uint64_t mask = range_mask(bit, units);
    GB_ASSERT((pages->used[word] & mask) == mask);
    pages->used[word] &= ~mask;
    atomic_fetch_sub_explicit(&pages->units, units, memory_order_relaxed);
    if (units > GB_KEYPAGES_SHORT_UNITS) {
        atomic_fetch_sub_explicit(&pages->long_units, units, memory_order_relaxed);
    }
    for (uint32_t i = 1; i <= GB_KEYPAGES_UNITS_MAX; i++) {
        pages->search[i] = (uint32_t)gb_min(pages->search[i], word);
    }
    size_t page_bytes = (size_t)pages->page_units * GB_KEYPAGES_UNIT;
    uint64_t freed = 0;
    uint32_t step = pages->page_units;
    for (uint32_t i = first - first % step; i < first + units; i += step) {
        if (is_page_free(pages, i)) {
            /* If this fails, the page stays, and is reused before any other. */
            (void)gb_mapping_discard(gb_keypages_at(pages, i), page_bytes);
            freed += page_bytes;
        }
    }
    uint64_t bytes = atomic_load_explicit(&pages->bytes, memory_order_relaxed);
    GB_DEV_ASSERT(bytes >= freed);
    atomic_store_explicit(&pages->bytes, bytes - freed, memory_order_relaxed);
}
