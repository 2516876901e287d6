/* Anonymous mappings and their huge pages: see mapping.h. */
#include "base/mapping.h"

#include <malloc.h>
#include <pthread.h>
#include <search.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>

#include "base/page_size.h"

/* Older headers lack these. */
#define ADVICE_DONTNEED_LOCKED 24  /* MADV_DONTNEED_LOCKED */
#define ADVICE_COLLAPSE        25  /* MADV_COLLAPSE */
#define EXCEPT_ADVISED         2ul /* PR_THP_DISABLE_EXCEPT_ADVISED */

struct mapping_range {
    uintptr_t start;
    uintptr_t end;
};

/* The aligned mappings, whose owners decide on huge pages. Only a program that has called
 * gb_mapping_restrict_process lists them. */
static struct {
    FILE *_Atomic maps;   /* NULL: none is listed */
    pthread_mutex_t lock; /* guards the tree; a leaf lock */
    void *tree;
} owned = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Ranges that overlap are equal. */
static int compare_ranges(const void *left, const void *right)
{
    const struct mapping_range *a = left;
    const struct mapping_range *b = right;
    if (a->end <= b->start) {
        return -1;
    }
    return a->start >= b->end ? 1 : 0;
}

/* Without memory for the entry, the mapping only loses its huge pages. */
static void list_owned(const void *at, size_t bytes)
{
    struct mapping_range *range = owned.maps != NULL ? malloc(sizeof(*range)) : NULL;
    if (range != NULL) {
        *range = (struct mapping_range){(uintptr_t)at, (uintptr_t)at + bytes};
        (void)pthread_mutex_lock(&owned.lock);
        if (tsearch(range, &owned.tree, compare_ranges) == NULL) {
            free(range);
        }
        (void)pthread_mutex_unlock(&owned.lock);
    }
}

void gb_mapping_destroy(void *at, size_t bytes)
{
    if (owned.maps != NULL) {
        const struct mapping_range key = {(uintptr_t)at, (uintptr_t)at + bytes};
        (void)pthread_mutex_lock(&owned.lock);
        void *const *node = tfind(&key, &owned.tree, compare_ranges);
        void *range = node != NULL ? *node : NULL;
        (void)tdelete(&key, &owned.tree, compare_ranges);
        (void)pthread_mutex_unlock(&owned.lock);
        free(range);
    }
    (void)munmap(at, bytes);
}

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
    if (slack > 0) {
        list_owned(raw + before, len);
    }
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

/* Forbids huge pages in the range of a line of /proc/self/maps, if it is anonymous and has no
 * owner. That includes the reserved part of a thread's heap, which keeps the advice as the heap
 * grows. */
static void restrict_range(const char *line)
{
    char *rest = NULL;
    struct mapping_range range = {.start = strtoul(line, &rest, 16)};
    range.end = strtoul(rest + 1, &rest, 16);
    if (strstr(rest, " 00:00 0 ") == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&owned.lock);
    if (tfind(&range, &owned.tree, compare_ranges) == NULL) {
        gb_mapping_allow_huge((void *)range.start, range.end - range.start, false);
    }
    (void)pthread_mutex_unlock(&owned.lock);
}

/* The file stays open, because descriptors may be short when it is needed. */
static void restrict_unowned(FILE *maps)
{
    char *line = NULL;
    size_t capacity = 0;
    flockfile(maps);
    clearerr(maps);
    if (fseek(maps, 0, SEEK_SET) == 0) {
        while (getline(&line, &capacity, maps) > 0) {
            restrict_range(line);
        }
    }
    (void)fflush(maps); /* or the next seek might reuse the buffer */
    funlockfile(maps);
    free(line);
}

void gb_mapping_trim_heaps(void)
{
    if (owned.maps != NULL) {
        restrict_unowned(owned.maps);
    }
    (void)malloc_trim(0);
}

void gb_mapping_restrict_process(void)
{
    if (owned.maps == NULL) {
        owned.maps = fopen("/proc/self/maps", "re");
    }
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
