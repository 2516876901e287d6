/*
 * Parses the command lines of goblin-bench. Adds its own error messages and help layout to
 * base/options.h.
 */
#ifndef GB_BENCH_FLAGS_H
#define GB_BENCH_FLAGS_H

#include <stddef.h>
#include <stdio.h>

#include "base/options.h"

/* Defines a flag whose value is parsed and stored by the function `parse_`. */
#define GB_FLAG_CUSTOM(name_, parse_, value_, help_)                                               \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_CUSTOM, .value = (value_), .take = (parse_),            \
        .help = (help_)                                                                            \
    }

/* Flags that several commands share. Each writes a member of struct `type_`. */
#define GB_FLAG_DIR(type_)                                                                         \
    GB_OPTION_ROW(NAME, "dir", type_, dir, "SCRATCH",                                              \
                  "scratch location; a temporary directory is created in it")
#define GB_FLAG_KEEP(type_)                                                                        \
    GB_OPTION_ROW(FLAG, "keep", type_, keep, NULL, "keep the scratch directory")
#define GB_FLAG_SEED(type_, field_)                                                                \
    GB_OPTION_ROW(COUNT, "seed", type_, field_, "N", "random seed (default: 1)")
#define GB_FLAG_ROCKSDB_LIB(type_)                                                                 \
    GB_OPTION_ROW(NAME, "rocksdb-lib", type_, rocksdb_lib, "PATH",                                 \
                  "RocksDB library (default: librocksdb.so.7.8, then librocksdb.so)")
#define GB_FLAG_ROCKSDB_OPTIONS(type_)                                                             \
    GB_OPTION_ROW(NAME, "rocksdb-options", type_, rocksdb_options, "TEXT",                         \
                  "RocksDB options for the tuned engines, as \"name=value;...\"")

#define GB_FLAG_DIR_MISSING "--dir is missing: name a directory on the drive to measure"
#define GB_FLAG_OUT_MISSING "--out is missing: name a directory for the results"

/* Parses argv[1...] into `target`. `flags` ends with a NULL name. Positional arguments are
 * rejected. Returns 0, 1 for --help (without printing the help), or -EINVAL; `error` then names the
 * flag, its limit and the remedy. */
int gb_flags_parse(const struct gb_option *flags, void *target, int argc, char **argv,
                   struct goblin_error *error);

/* Like gb_flags_parse, but accepts positional arguments. Afterwards they are in argv[*first...], in
 * their original order. */
int gb_flags_parse_bare(const struct gb_option *flags, void *target, int argc, char **argv,
                        int *first, struct goblin_error *error);

/* Reconstructs the command line for reports: "goblin-bench", then argv[0...]. The result is
 * truncated to fit text_len. */
void gb_flags_command(char *text, size_t text_len, int argc, char *const *argv);

/* Prints one line for each flag, and one for --help. */
void gb_flags_help(const struct gb_option *flags, FILE *out);

#endif
