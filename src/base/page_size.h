/*
 * The sizes of the system's memory pages. They are 4 KiB and 2 MiB on x86-64, but 64 KiB and
 * 512 MiB on many ARM servers, so no code may assume them.
 *
 * Threads: any.
 */
#ifndef GB_BASE_PAGE_SIZE_H
#define GB_BASE_PAGE_SIZE_H

#include <stddef.h>
#include <unistd.h>

#include "base/bits.h"

static inline size_t gb_page_bytes(void)
{
    return (size_t)sysconf(_SC_PAGESIZE);
}

static inline uint64_t gb_whole_pages(uint64_t bytes)
{
    return gb_align_up(bytes, gb_page_bytes());
}

/* Returns the size of a transparent huge page, a power of two, even if they are turned off. */
size_t gb_huge_page_bytes(void);

/* Returns false if the system's setting for transparent huge pages is `never`, or unknown. */
bool gb_huge_pages_are_enabled(void);

/* Returns the largest page that buffers may be rounded up to. That is the huge page, unless it is
 * so large that the buffers would leave most of it empty. */
static inline size_t gb_buffer_page_bytes(void)
{
    size_t huge = gb_huge_page_bytes();
    return huge <= 2 * GB_MIB ? huge : gb_page_bytes();
}

#endif
