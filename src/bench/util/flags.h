/* The command lines of goblin-bench: its messages and help layout over base/options.h. */
#ifndef GB_BENCH_FLAGS_H
#define GB_BENCH_FLAGS_H

#include <stddef.h>
#include <stdio.h>

#include "base/options.h"

/* Fills `target` from argv[1...]; `flags` ends with a NULL name. There are no bare arguments.
 * Returns 0, 1 for --help (nothing is printed), or -EINVAL with flag, limit and remedy. */
int gb_flags_parse(const struct gb_option *flags, void *target, int argc, char **argv,
                   struct goblin_error *error);

/* The same for a command with bare arguments: they are argv[*first...] afterwards, in order. */
int gb_flags_parse_bare(const struct gb_option *flags, void *target, int argc, char **argv,
                        int *first, struct goblin_error *error);

/* The line that was typed, for reports: "goblin-bench" and argv[0...]; cut off at text_len. */
void gb_flags_command(char *text, size_t text_len, int argc, char *const *argv);

void gb_flags_help(const struct gb_option *flags, FILE *out);

#endif
