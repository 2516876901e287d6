/* Small helpers for arrays, embedded structs and C strings. */
#ifndef GB_BASE_MACROS_H
#define GB_BASE_MACROS_H

#include <stddef.h>
#include <string.h>

#define GB_ARRAY_LEN(array) (sizeof(array) / sizeof((array)[0]))

/* Returns the struct of type `type` whose `member` is at `pointer`. */
#define GB_CONTAINER_OF(pointer, type, member)                                                     \
    ((type *)(void *)((char *)(pointer)-offsetof(type, member)))

static inline bool gb_has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

#endif
