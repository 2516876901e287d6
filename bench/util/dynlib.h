/*
 * Loads a C library at run time into a table of function pointers. goblin-bench therefore links
 * none of the engines that it compares with Goblin, and the user can select any build of them.
 */
#ifndef GB_BENCH_DYNLIB_H
#define GB_BENCH_DYNLIB_H

#include <stddef.h>

#include "goblin/error.h"

struct gb_dynlib_symbol {
    const char *name;
    size_t offset; /* offset of the function pointer in the table */
};

/* Describes a library. The first four fields are used only in error messages. */
struct gb_dynlib {
    const char *name;         /* such as "RocksDB" */
    const char *package;      /* the package that installs it */
    const char *flag;         /* the flag that selects another build */
    const char *min_version;  /* reported when a symbol is missing: "7.8 or newer" */
    const char *const *files; /* file names to try with dlopen, in order; NULL-terminated */
    const struct gb_dynlib_symbol *symbols; /* terminated by a NULL name */
};

/*
 * Loads the library at `path` and stores the addresses of its symbols in `table`. If `path` is
 * NULL, uses the first of dynlib->files that loads.
 *
 * Owns: the caller passes *library to dlclose.
 *
 * Errors: -ENOENT if no library loads, -ENOSYS if it lacks a symbol; both are explained in `error`.
 */
int gb_dynlib_open(const struct gb_dynlib *dynlib, const char *path, void **library, void *table,
                   struct goblin_error *error);

#endif
