/*
 * Keeps the slow URLs of an origin server from using up all of a caching proxy's *transfers*, the
 * requests that it can send to the origin at once.
 *
 * A *route* is a group of similar URLs, such as /api/find/WORD, which the origin probably handles
 * with the same code. The admission queue (origin_queue.c) reports the start and end of each
 * transfer. Before it starts another, it asks for the request's *margin*: the number of free
 * transfers that the request must leave to other routes. A request that resembles many slow,
 * running transfers gets a large margin. origin_routes.c describes the method.
 *
 * For example, suppose that 140 slow transfers for /api/find/WORD are running, and the caller holds
 * back a *reserve* of 20. Another such request gets a margin of 11 or more, and so must leave that
 * many transfers free. A first request for /static/owl gets 4. Once two requests under /static/
 * have ended quickly, the next gets 0, and may take the last free transfer.
 *
 * No clock is used. The duration of a transfer is the number of others that start while it runs.
 *
 * Threads: the caller serializes all calls on one struct gb_origin_routes.
 */
#ifndef GB_SERVER_ORIGIN_ROUTES_H
#define GB_SERVER_ORIGIN_ROUTES_H

#include <stdint.h>

#define GB_ORIGIN_ROUTES_CELLS 2048u /* in each row of the hash table */
#define GB_ORIGIN_ROUTES_WORDS 12u   /* a longer target keeps only its first and last words */

/* The proxy does not know which part of a *target*, a path with its query, selects the route. So it
 * derives several *names* from each target, and counts transfers under all of them. The examples
 * are for /api/v2/find?in=books&q=owl. All names but the last omit words with digits, which usually
 * identify an object. */
enum gb_origin_name {
    GB_ORIGIN_NAME_SECTION,   /* the first directory: /api/ */
    GB_ORIGIN_NAME_DIRECTORY, /* all directories: /api// */
    GB_ORIGIN_NAME_FORM,      /* without the query's last value: /api//find?in=books&q */
    GB_ORIGIN_NAME_TARGET,    /* everything: /api//find?in=books&q=owl */
    GB_ORIGIN_NAME_EXACT,     /* all directories, with their digits: /api/v2/ */
    GB_ORIGIN_NAMES,
};

/* The route of a request. It is zero for a transfer that no client waits for. */
struct gb_origin_route {
    /* Hashes: the names above, and then the words of the target. */
    uint32_t names[GB_ORIGIN_NAMES + GB_ORIGIN_ROUTES_WORDS];
    uint32_t name_count;
    uint64_t number;  /* its transfer's serial number, from 1, in order of starting */
    bool is_answered; /* the origin has responded to that transfer */
};

/* A cell of the hash table. `running` counts the transfers of all names that hash to the cell. The
 * other fields describe the responses of just one of those names, the most frequent. */
struct gb_origin_cell {
    uint32_t running;
    uint32_t name;        /* the hash of that name */
    uint32_t responses;   /* its responses, less those of the other names; saturates */
    uint32_t last_number; /* serial number of the transfer that ended last; wraps */
    float duration;       /* a moving average, counted in starts of other transfers */
};

/* The statistics of all routes. Zero is the initial state. */
struct gb_origin_routes {
    uint64_t started; /* transfers so far, and so the latest serial number */
    uint64_t running;
    uint64_t number_sum; /* the sum of the running transfers' serial numbers */
    /* One row for each kind of name, and a last row for all words. */
    struct gb_origin_cell cells[GB_ORIGIN_NAMES + 1][GB_ORIGIN_ROUTES_CELLS];
};

/* Computes the names and words of `target`, which is a path with its query. */
struct gb_origin_route gb_origin_routes_name(const char *target);

/* Counts a transfer that starts, and sets route->number. */
void gb_origin_routes_begin(struct gb_origin_routes *routes, struct gb_origin_route *route);
/* Records the end of the transfer. Returns whether it was quick: whether it began later than the
 * transfers that are still running did on average. */
bool gb_origin_routes_end(struct gb_origin_routes *routes, const struct gb_origin_route *route);

/* Returns the margin for another transfer of the route. It ranges from 0 to `reserve`, the number
 * of transfers that the caller holds back for quick routes. */
unsigned gb_origin_routes_margin(const struct gb_origin_routes *routes,
                                 const struct gb_origin_route *route, unsigned reserve);

#endif
