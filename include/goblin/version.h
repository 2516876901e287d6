/*
 * Versions, and how the interface grows.
 *
 * A program that was written for one release works with the next one once it is rebuilt. The shared
 * libraries export their functions under one symbol version, such as GOBLIN_0.8, which is renamed
 * in each minor release. The loader therefore refuses a binary that was linked against another one.
 *
 * Structs gain fields only at their end, and zero selects a field's default. So always zero a
 * struct before filling it.
 *
 * A binding that is written by hand copies the structs of one release, and dlsym checks no symbol
 * version. Wherever it passes a struct, it must call goblin_NAME_sized, which also takes the
 * struct's size. The library treats input fields beyond that size as zero and does not write output
 * fields beyond it. If the binding is newer than the library, output fields that the library does
 * not know are zero, and a nonzero input beyond the library's struct is -E2BIG.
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
#define GOBLIN_VERSION_MINOR  8
#define GOBLIN_VERSION_PATCH  0
#define GOBLIN_VERSION_STRING "0.8.0"

/* For comparisons: #if GOBLIN_VERSION_NUMBER >= GOBLIN_MAKE_VERSION(0, 2, 0) */
#define GOBLIN_MAKE_VERSION(major, minor, patch) ((major)*1000000 + (minor)*1000 + (patch))
#define GOBLIN_VERSION_NUMBER                                                                      \
    GOBLIN_MAKE_VERSION(GOBLIN_VERSION_MAJOR, GOBLIN_VERSION_MINOR, GOBLIN_VERSION_PATCH)

/* Of the library that the program runs with. The text is static. Threads: any. */
const char *goblin_version(void);
int goblin_version_number(void);

#ifdef __cplusplus
}
#endif

#endif
