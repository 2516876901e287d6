/*
 * Finds out what can go wrong when a file is written through a shared mapping (ADR 61).
 *
 * The engine prefers a mapping for the small files that it updates with every change, because that
 * saves a system call. But the first store into a clean page causes a page fault, in which the file
 * system makes the page writable. That can fail, or wait. io_map.c asks here before it uses a
 * mapping, and the engine writes with system calls if a hazard rules the mapping out.
 */
#ifndef GB_ENGINE_MAP_HAZARDS_H
#define GB_ENGINE_MAP_HAZARDS_H

/* Returns whether such a fault may fail, which raises SIGBUS, although the page is resident and has
 * its space on the disk. */
bool gb_map_hazards_may_raise_sigbus(int fd);

/* Returns whether a fault that waits, as it does while the file system is frozen, may also stop the
 * other threads of the process. */
bool gb_map_hazards_may_stop_threads(int fd);

#endif
