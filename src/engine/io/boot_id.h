/* Identifies the running boot of the system. */
#ifndef GB_ENGINE_BOOT_ID_H
#define GB_ENGINE_BOOT_ID_H

#include <stdint.h>

/* Returns a random number that the kernel drew when it started, or 0 if it cannot be read. */
uint64_t gb_boot_id(void);

#endif
