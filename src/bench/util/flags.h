/*
 * Parses the command lines of goblin-bench. Adds its own error messages and help layout to
 * base/options.h.
 */
#ifndef GB_BENCH_FLAGS_H
#define GB_BENCH_FLAGS_H

#include <stddef.h>
#include <stdio.h>

#include "base/options.h"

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
