/*
 * Keeps transfers free for quick routes. See origin_routes.h.
 *
 * Problem: Slow requests collect until they have every transfer. Taking turns does not help while
 * none ends, and a proxy is not told which part of a URL selects the slow code.
 *
 * Method: The last free transfers are a *reserve*. The more a request resembles the running
 * transfers, the more of the reserve it must leave. It has several names, from coarse to fine, and
 * the one with the smallest margin counts. A name's margin grows with its running transfers. It
 * starts higher for a finer name, since a slow route can have any number of those, and for a name
 * that has never had a response. It starts at zero for a name that *overtakes*: one of its
 * transfers has ended although it began after the average running one.
 *
 * For example, beside 140 transfers for /api/find/WORD and with a reserve of 20:
 *
 *     /api/find/owl   11    only its form is new
 *     /api/logo/owl    8    its directory is new
 *     /static/owl      4    its section is new; 7 for a second request at once
 *     /static/bat      0    once the previous request has ended
 *
 * Invariants: Only a name that overtakes and has no transfer gets the last one of a reserve. No
 * rule depends on a duration.
 */
#include "server/origin/origin_routes.h"

#include <ctype.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

#define FNV_BASIS 2166136261u
#define FNV_PRIME 16777619u

#define RANKS           (2u * GB_ORIGIN_NAMES + 1)
/* A name that does not overtake leaves this many transfers for each that it has. */
#define UNPROVEN_WEIGHT 3u

static uint32_t add_byte(uint32_t hash, char byte)
{
    return (hash ^ (unsigned char)byte) * FNV_PRIME;
}

struct gb_origin_route gb_origin_routes_name(const char *target)
{
    struct gb_origin_route route = {.number = 0};
    const char *query = strchrnul(target, '?');
    const char *section_end = strchrnul(target + (target[0] == '/'), '/');
    const char *last_value = strrchr(query, '=');
    uint32_t exact = FNV_BASIS;
    uint32_t hash = FNV_BASIS;
    for (const char *at = target;; at++) {
        uint32_t with_word = hash;
        bool has_digit = false;
        for (; isalnum((unsigned char)*at) || *at == '-'; at++) {
            has_digit = has_digit || isdigit((unsigned char)*at);
            with_word = add_byte(with_word, *at);
            exact = add_byte(exact, *at);
        }
        hash = add_byte(has_digit ? hash : with_word, *at);
        exact = add_byte(exact, *at);
        if (*at == '/' && at < query) {
            route.names[GB_ORIGIN_NAME_DIRECTORY] = hash;
            route.names[GB_ORIGIN_NAME_EXACT] = exact;
        }
        if (at == section_end && at < query) {
            route.names[GB_ORIGIN_NAME_SECTION] = hash;
        }
        if (at == query || at == last_value) {
            route.names[GB_ORIGIN_NAME_FORM] = hash;
        }
        if (*at == '\0') {
            route.names[GB_ORIGIN_NAME_TARGET] = hash;
            return route;
        }
    }
}

static unsigned cell_of(uint32_t name)
{
    return (name ^ name >> 16) % GB_ORIGIN_ROUTES_CELLS;
}

static bool overtakes(const struct gb_origin_routes *routes, uint64_t number)
{
    return number * routes->running > routes->number_sum;
}

void gb_origin_routes_begin(struct gb_origin_routes *routes, struct gb_origin_route *route)
{
    route->number = ++routes->started;
    routes->running++;
    routes->number_sum += route->number;
    for (unsigned i = 0; i < GB_ORIGIN_NAMES; i++) {
        routes->cells[i][cell_of(route->names[i])].running++;
    }
}

bool gb_origin_routes_end(struct gb_origin_routes *routes, const struct gb_origin_route *route)
{
    GB_ASSERT(route->number > 0 && routes->running > 0);
    routes->running--;
    routes->number_sum -= route->number;
    for (unsigned i = 0; i < GB_ORIGIN_NAMES; i++) {
        struct gb_origin_cell *cell = &routes->cells[i][cell_of(route->names[i])];
        GB_ASSERT(cell->running > 0);
        cell->running--;
        if (route->is_answered) {
            cell->ended_name = route->names[i];
            cell->ended_number = route->number;
        }
    }
    return overtakes(routes, route->number);
}

unsigned gb_origin_routes_margin(const struct gb_origin_routes *routes,
                                 const struct gb_origin_route *route, unsigned reserve)
{
    unsigned margin = reserve;
    for (unsigned i = 0; i < GB_ORIGIN_NAMES; i++) {
        const struct gb_origin_cell *cell = &routes->cells[i][cell_of(route->names[i])];
        const bool is_known = cell->ended_number > 0 && cell->ended_name == route->names[i];
        const unsigned rank = 2 * i + (is_known ? 1 : 2);
        const unsigned start = (reserve * rank + RANKS - 1) / RANKS;
        margin = (unsigned)gb_min(margin, is_known && overtakes(routes, cell->ended_number)
                                              ? cell->running
                                              : start + UNPROVEN_WEIGHT * cell->running);
    }
    return margin;
}
