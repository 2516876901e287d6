/*
 * Anonymous mappings whose resident memory can be counted.
 *
 * The kernel turns every aligned range with one resident page into a whole huge page, sooner or
 * later, unless the range is advised against that. It also refills pages that were discarded. A
 * mapping therefore starts with small pages, and its owner allows huge pages only in ranges that it
 * counts in full (ADR 7).
 *
 * Threads: any. Addresses are multiples of the page size, and lengths are rounded up to it.
 */
#ifndef GB_BASE_MAPPING_H
#define GB_BASE_MAPPING_H

#include <stddef.h>

/* Maps `bytes` of private zeros at a multiple of `alignment`, a power of two. `protection` and
 * `flags` are passed on to mmap. Returns NULL on failure. Huge pages need an alignment above the
 * page size. */
void *gb_mapping_create(size_t bytes, size_t alignment, int protection, int flags);
void gb_mapping_destroy(void *at, size_t bytes);

/* Allows or forbids new huge pages in a range. Those that exist stay. */
void gb_mapping_allow_huge(void *at, size_t bytes, bool allowed);

/* Moves a range into huge pages now, where the kernel can (Linux 6.1 and later). This copies the
 * range, and ignores the system's settings. */
void gb_mapping_collapse(void *at, size_t bytes);

/* Returns pages to the system; they then read as zeros. Fails (false) if they are locked by
 * mlockall and the kernel is older than 5.18. */
bool gb_mapping_discard(void *at, size_t bytes);

/* Forbids huge pages in all of the process's memory that does not allow them explicitly, such as
 * the heap. Before Linux 6.18 that takes effect at each gb_mapping_trim_heaps. For programs, before
 * they create a mapping; a library must not call it. */
void gb_mapping_restrict_process(void);

/* Returns malloc's free pages to the system, so that the kernel does not refill them. */
void gb_mapping_trim_heaps(void);

/* Limits the freed memory that malloc keeps outside any budget. By default each thread has a heap,
 * which stays as large as it ever was. For programs whose workers allocate large blocks. The
 * lowest number of all calls applies. */
void gb_mapping_limit_heaps(unsigned heaps);

#endif
