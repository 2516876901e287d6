/* The names of the store modes, as options and messages spell them. */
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
