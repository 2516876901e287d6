/*
 * The names of the store's modes (enum goblin_mode in <goblin/options.h>), as the command line and
 * messages spell them. The mode decides what a full store does: a cache evicts objects, store mode
 * refuses writes, and a volatile store evicts only objects that have an expiry.
 */
#ifndef GB_BASE_MODES_H
#define GB_BASE_MODES_H

/* In the order of enum goblin_mode. */
#define GB_MODES_CHOICES "cache|store|volatile"

static inline const char *gb_modes_name(unsigned mode)
{
    static const char *const names[] = {"cache", "store", "volatile"};
    return names[mode];
}

#endif
