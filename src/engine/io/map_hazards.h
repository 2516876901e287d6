/*
 * Finds out what can go wrong when a file is written through a shared mapping (ADR 61).
 *
 * The first write to a clean page is a page fault, in which the file system makes the page
 * writable. That can fail, or wait.
 */
#ifndef GB_ENGINE_MAP_HAZARDS_H
#define GB_ENGINE_MAP_HAZARDS_H

#include <stdbool.h>

/* Returns whether such a fault may fail, which raises SIGBUS, although the page is resident and has
 * its space on the disk. */
bool gb_map_hazards_may_raise_sigbus(int fd);

/* Returns whether a fault that waits, as it does while the file system is frozen, may also stop the
 * other threads of the process. */
bool gb_map_hazards_may_stop_threads(int fd);

#endif
