/*
 * Measures the work of a search for a pattern of Lua 5.1.
 *
 * Problem: Lua's matcher backtracks without a bound on its time or its stack, and cannot be
 * interrupted.
 *
 * Method: Try the same alternatives in the same order, and count the steps. The results still come
 * from Lua, which is called only if this trial ends within the limits.
 */
#ifndef GB_PROTO_PATTERN_COST_H
#define GB_PROTO_PATTERN_COST_H

#include <stdint.h>

#include <goblin/goblin.h>

struct gb_pattern_search {
    const char *pattern; /* without a leading ^; ends at its first NUL, as in Lua */
    struct goblin_slice subject;
    size_t start;
    bool is_anchored;
    int64_t matches_max;
    int64_t steps_max;
};

/* Returns the number of matches, or -1 if the search exceeds steps_max or nests too deeply. An
 * invalid element ends the search, since Lua raises an error there. */
int64_t gb_pattern_cost_try(const struct gb_pattern_search *search);

#endif
