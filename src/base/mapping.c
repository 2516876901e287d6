/* Anonymous mappings and their huge pages: see mapping.h. */
#include "base/mapping.h"

#include <malloc.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/prctl.h>

#include "base/page_size.h"

/* Older headers lack these. */
#define ADVICE_DONTNEED_LOCKED 24  /* MADV_DONTNEED_LOCKED */
#define ADVICE_COLLAPSE        25  /* MADV_COLLAPSE */
#define EXCEPT_ADVISED         2ul /* PR_THP_DISABLE_EXCEPT_ADVISED */

void *gb_mapping_create(size_t bytes, size_t alignment, int protection, int flags)
{
    /* To align the range, map more and unmap the excess at both ends. */
    size_t len = gb_whole_pages(bytes);
    size_t slack = alignment > gb_page_bytes() ? alignment : 0;
    unsigned char *raw =
        mmap(NULL, len + slack, protection, MAP_PRIVATE | MAP_ANONYMOUS | flags, -1, 0);
    if (raw == MAP_FAILED) {
        return NULL;
    }
    size_t before = slack > 0 ? gb_align_up((uintptr_t)raw, slack) - (uintptr_t)raw : 0;
    if (before > 0) {
        (void)munmap(raw, before);
    }
    if (slack > before) {
        (void)munmap(raw + before + len, slack - before);
    }
    gb_mapping_allow_huge(raw + before, len, false);
    return raw + before;
}

void gb_mapping_allow_huge(void *at, size_t bytes, bool allowed)
{
    /* This fails on a kernel without huge pages, where it is not needed. */
    (void)madvise(at, bytes, allowed ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
}

void gb_mapping_collapse(void *at, size_t bytes)
{
    (void)madvise(at, bytes, ADVICE_COLLAPSE);
}

bool gb_mapping_discard(void *at, size_t bytes)
{
    return madvise(at, bytes, MADV_DONTNEED) == 0 ||
           madvise(at, bytes, ADVICE_DONTNEED_LOCKED) == 0;
}

void gb_mapping_restrict_process(void)
{
    /* Keep a stricter setting that the process has inherited. */
    if (prctl(PR_GET_THP_DISABLE, 0ul, 0ul, 0ul, 0ul) == 0) {
        (void)prctl(PR_SET_THP_DISABLE, 1ul, EXCEPT_ADVISED, 0ul, 0ul);
    }
}

void gb_mapping_limit_heaps(unsigned heaps)
{
    static _Atomic unsigned lowest = UINT32_MAX;
    lowest = (unsigned)gb_min(lowest, heaps);
    (void)mallopt(M_ARENA_MAX, (int)lowest);
    (void)mallopt(M_MMAP_THRESHOLD, 128 * GB_KIB);
    (void)mallopt(M_TRIM_THRESHOLD, GB_MIB);
}
