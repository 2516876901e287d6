/*
 * Versions, and how the interface grows.
 *
 * A program that was built or written against one release works with every later one. Structs that
 * the caller allocates can gain fields at their end, because each call that takes one is an inline
 * function that passes the struct's size to goblin_NAME_sized. The library treats input fields
 * beyond that size as zero and does not write output fields beyond it. So always zero a struct
 * before filling it. If a program is newer than the library, output fields that the library does
 * not know are zero, and a nonzero input field that it does not know is -E2BIG.
 *
 * The library also exports each of these calls under its plain name, with the struct layouts of the
 * release that introduced the call. Bindings that are written by hand, and users of dlsym, call the
 * _sized functions. For tools that generate bindings, defining GOBLIN_NO_INLINE makes the headers
 * declare exported functions instead of the inline ones. Where a call's structs have grown, an asm
 * label then names a symbol that takes them as these headers declare them.
 *
 * struct goblin_slice, goblin_buffer, goblin_error and goblin_stats_field never change.
 */
#ifndef GOBLIN_VERSION_H
#define GOBLIN_VERSION_H

#ifdef __cplusplus
extern "C" {
#endif

/* Of these headers. */
#define GOBLIN_VERSION_MAJOR  0
#define GOBLIN_VERSION_MINOR  7
#define GOBLIN_VERSION_PATCH  0
#define GOBLIN_VERSION_STRING "0.7.0"

/* For comparisons: #if GOBLIN_VERSION_NUMBER >= GOBLIN_MAKE_VERSION(0, 2, 0) */
#define GOBLIN_MAKE_VERSION(major, minor, patch) ((major)*1000000 + (minor)*1000 + (patch))
#define GOBLIN_VERSION_NUMBER                                                                      \
    GOBLIN_MAKE_VERSION(GOBLIN_VERSION_MAJOR, GOBLIN_VERSION_MINOR, GOBLIN_VERSION_PATCH)

/* Of the library that the program runs with. The text is static. Threads: any. */
const char *goblin_version(void);
int goblin_version_number(void);

/* Marks a call that passes the sizes of its structs. */
#ifdef GOBLIN_NO_INLINE
#define GOBLIN_SIZED
#else
#define GOBLIN_SIZED static inline
#endif

/* Marks a call whose structs have grown, and names its symbol for their current layouts. */
#ifndef GOBLIN_SYMBOL
#ifdef GOBLIN_NO_INLINE
#define GOBLIN_SYMBOL(name) __asm__(#name)
#else
#define GOBLIN_SYMBOL(name)
#endif
#endif

#ifdef __cplusplus
}
#endif

#endif
