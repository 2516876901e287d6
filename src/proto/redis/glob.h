/* The patterns of KEYS and SCAN: ?, *, sets such as [^a-c], and a backslash that escapes. */
#ifndef GB_PROTO_GLOB_H
#define GB_PROTO_GLOB_H

#include <goblin/goblin.h>

/* Subtracts the steps of failed tries from *steps. Once that is negative, the result is void. */
bool gb_glob_match(struct goblin_slice pattern, struct goblin_slice text, int64_t *steps);
/* Returns the length of the pattern's start that every match starts with too. */
size_t gb_glob_prefix_len(struct goblin_slice pattern);

#endif
