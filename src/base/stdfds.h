/* Keeps files and sockets off descriptors 0 to 2 in a program that was started with them closed. */
#ifndef GB_BASE_STDFDS_H
#define GB_BASE_STDFDS_H

/* Fills each closed standard descriptor with a placeholder on which reads and writes still fail
 * with EBADF. Child processes inherit the placeholders. Call it first in main().
 * Returns 0 or a negative errno. */
[[nodiscard]] int gb_stdfds_reserve(void);

#endif
