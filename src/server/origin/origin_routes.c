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
 * that is not known to be *quick*: to end, on average, far below the age of the running transfers.
 * It falls to zero for a quick name that *overtakes*: its last response began after the average
 * running transfer. Ages and durations are counted in starts of transfers.
 *
 * Every word of the target is a name too, but only while it is quick. Its margin falls with its
 * responses, because a word that selects code, such as .css, is more frequent than one that selects
 * an object, which a slow route may share.
 *
 * For example, beside 140 transfers for /api/find/WORD and with a reserve of 20:
 *
 *     /api/find/owl   11    only its form is new
 *     /api/logo/owl    8    its directory is new
 *     /static/owl      4    its section is new; 7 for a second request at once
 *     /static/bat      0    once two such requests have ended
 *
 * Invariants: Only a quick name that overtakes and has no transfer gets the last one of a reserve.
 * No rule depends on a clock.
 */
#include "server/origin/origin_routes.h"

#include <ctype.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

#define FNV_BASIS 2166136261u
#define FNV_PRIME 16777619u

#define RANKS              (2u * GB_ORIGIN_NAMES + 1)
/* A name that is no word and does not overtake leaves this many transfers for each that it has. */
#define UNPROVEN_WEIGHT    3u
#define QUICK_FACTOR       4.0f
#define AVERAGED_RESPONSES 8u
#define RESPONSES_MAX      255u

static uint32_t add_byte(uint32_t hash, char byte)
{
    return (hash ^ (unsigned char)byte) * FNV_PRIME;
}

static bool is_in_word(char byte)
{
    return isalnum((unsigned char)byte) || byte == '-' || byte == '%';
}

/* A word includes the character before it. */
static void add_words(struct gb_origin_route *route, const char *at)
{
    const unsigned half = GB_ORIGIN_ROUTES_WORDS / 2;
    unsigned count = 0;
    for (; *at != '\0'; count++) {
        uint32_t hash = FNV_BASIS;
        do {
            hash = add_byte(hash, *at++);
        } while (is_in_word(*at));
        route->names[GB_ORIGIN_NAMES + (count < half ? count : half + count % half)] = hash;
    }
    route->name_count = GB_ORIGIN_NAMES + (uint32_t)gb_min(count, GB_ORIGIN_ROUTES_WORDS);
}

struct gb_origin_route gb_origin_routes_name(const char *target)
{
    struct gb_origin_route route = {.number = 0};
    const char *query = strchrnul(target, '?');
    const char *section = target[0] == '/' ? target + 1 : target;
    const char *section_end = strchrnul(section, '/');
    const char *last_value = strrchr(query, '=');
    uint32_t exact = FNV_BASIS;
    uint32_t hash = FNV_BASIS;
    for (const char *at = target;; at++) {
        uint32_t with_word = hash;
        bool has_digit = false;
        for (; is_in_word(*at); at++) {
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
            add_words(&route, target);
            return route;
        }
    }
}

static unsigned cell_of(uint32_t name)
{
    return (name ^ name >> 16) % GB_ORIGIN_ROUTES_CELLS;
}

static unsigned row_of(unsigned index)
{
    return (unsigned)gb_min(index, GB_ORIGIN_NAMES);
}

static float age_of(const struct gb_origin_routes *routes, uint64_t number)
{
    return (float)(uint32_t)(routes->started - number);
}

static float average_age(const struct gb_origin_routes *routes)
{
    return (float)(routes->started * routes->running - routes->number_sum) /
           (float)gb_max(routes->running, 1);
}

void gb_origin_routes_begin(struct gb_origin_routes *routes, struct gb_origin_route *route)
{
    route->number = ++routes->started;
    routes->running++;
    routes->number_sum += route->number;
    for (unsigned i = 0; i < route->name_count; i++) {
        routes->cells[row_of(i)][cell_of(route->names[i])].running++;
    }
}

static void note_response(struct gb_origin_cell *cell, uint32_t name, uint64_t number,
                          float duration)
{
    if (cell->name != name) {
        if (cell->responses > 0) {
            cell->responses--;
        }
        if (cell->responses > 0) {
            return;
        }
        cell->name = name;
    }
    if (cell->responses < RESPONSES_MAX) {
        cell->responses++;
    }
    cell->last_number = (uint32_t)number;
    cell->duration +=
        (duration - cell->duration) / (float)gb_min(cell->responses, AVERAGED_RESPONSES);
}

bool gb_origin_routes_end(struct gb_origin_routes *routes, const struct gb_origin_route *route)
{
    GB_ASSERT(route->number > 0 && routes->running > 0);
    routes->running--;
    routes->number_sum -= route->number;
    const float age = age_of(routes, route->number);
    const float average = average_age(routes);
    for (unsigned i = 0; i < route->name_count; i++) {
        struct gb_origin_cell *cell = &routes->cells[row_of(i)][cell_of(route->names[i])];
        GB_ASSERT(cell->running > 0);
        cell->running--;
        if (route->is_answered) {
            /* The limit keeps one long download from making its route slow. */
            note_response(cell, route->names[i], route->number, age < average ? age : average);
        }
    }
    return age < average;
}

unsigned gb_origin_routes_margin(const struct gb_origin_routes *routes,
                                 const struct gb_origin_route *route, unsigned reserve)
{
    const float average = average_age(routes);
    unsigned margin = reserve;
    for (unsigned i = 0; i < route->name_count && margin > 0; i++) {
        const struct gb_origin_cell *cell = &routes->cells[row_of(i)][cell_of(route->names[i])];
        const bool is_quick = cell->responses > 0 && cell->name == route->names[i] &&
                              cell->duration * QUICK_FACTOR < average;
        const bool overtakes = is_quick && age_of(routes, cell->last_number) < average;
        const bool is_word = i >= GB_ORIGIN_NAMES;
        if (is_word && !is_quick) {
            continue;
        }
        const unsigned rank = (is_word ? 0 : 2 * i) + (is_quick ? 1 : 2);
        const unsigned by_rank = (reserve * rank + RANKS - 1) / RANKS;
        const unsigned doubt = (is_word ? 2 * reserve : by_rank) / (cell->responses + 1);
        const unsigned start = overtakes ? doubt : (unsigned)gb_max(by_rank, doubt);
        margin = (unsigned)gb_min(margin, start + (overtakes || is_word ? 1 : UNPROVEN_WEIGHT) *
                                                      cell->running);
    }
    return margin;
}
