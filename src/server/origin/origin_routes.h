/*
 * Decides how many free transfers a request must leave to other routes: its *margin*.
 * origin_routes.c describes the method.
 *
 * Threads: the caller serializes all calls on one struct gb_origin_routes.
 */
#ifndef GB_SERVER_ORIGIN_ROUTES_H
#define GB_SERVER_ORIGIN_ROUTES_H

#include <stdbool.h>
#include <stdint.h>

#define GB_ORIGIN_ROUTES_CELLS 2048u
#define GB_ORIGIN_ROUTES_WORDS 12u /* of a longer target, the first and the last words count */

/* The ways to name the route of a target, such as /api/v2/find?in=books&q=owl. All but the last
 * ignore words with digits, which usually name an object. */
enum gb_origin_name {
    GB_ORIGIN_NAME_SECTION,   /* /api/ */
    GB_ORIGIN_NAME_DIRECTORY, /* /api// */
    GB_ORIGIN_NAME_FORM,      /* /api//find?in=books&q */
    GB_ORIGIN_NAME_TARGET,    /* /api//find?in=books&q=owl */
    GB_ORIGIN_NAME_EXACT,     /* /api/v2/ */
    GB_ORIGIN_NAMES,
};

/* The route of a request. It is zero for a transfer that no client waits for. */
struct gb_origin_route {
    /* Hashes: the names above, and then the words of the target. */
    uint32_t names[GB_ORIGIN_NAMES + GB_ORIGIN_ROUTES_WORDS];
    uint32_t name_count;
    uint64_t number;  /* of its transfer, in the order of their starts, from 1 */
    bool is_answered; /* the origin has responded to that transfer */
};

/* The transfers of the names that share a hash. */
struct gb_origin_cell {
    uint32_t running;
    uint32_t name; /* the one that responds most often; the rest is about its responses */
    uint32_t responses;
    uint32_t last_number; /* wraps */
    float duration;       /* a moving average */
};

/* Zero is the initial state. */
struct gb_origin_routes {
    uint64_t started;
    uint64_t running;
    uint64_t number_sum; /* of the running transfers */
    struct gb_origin_cell cells[GB_ORIGIN_NAMES + 1]
                               [GB_ORIGIN_ROUTES_CELLS]; /* words share a row */
};

/* `target` is a path with its query. */
struct gb_origin_route gb_origin_routes_name(const char *target);

/* Counts a transfer, and sets route->number. */
void gb_origin_routes_begin(struct gb_origin_routes *routes, struct gb_origin_route *route);
/* Stops counting it. Returns whether it has overtaken the others. */
bool gb_origin_routes_end(struct gb_origin_routes *routes, const struct gb_origin_route *route);

/* Returns the margin for another transfer of the route, from 0 to `reserve`. */
unsigned gb_origin_routes_margin(const struct gb_origin_routes *routes,
                                 const struct gb_origin_route *route, unsigned reserve);

#endif
