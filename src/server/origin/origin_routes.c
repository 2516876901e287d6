/*
 * Keeps some of the proxy's *transfers*, its simultaneous requests to the origin server, free for
 * URLs that the origin serves quickly. The admission queue (origin_queue.c) reports each transfer,
 * and asks for a request's *margin*: how many free transfers the request must leave to others.
 *
 * Problem: Requests for a slow *route*, a group of URLs that the origin handles with the same code,
 * accumulate until they occupy every transfer. Letting routes take turns does not help while no
 * transfer ends. And a proxy does not know which part of a URL selects the slow code.
 *
 * Method: The last free transfers are a *reserve*. The more a request resembles the running
 * transfers, the more of the reserve it must leave. A request has five *names*, which are parts of
 * its URL. Each name yields a margin, and the smallest counts. From coarse to fine, the names of
 * /api/v2/find?q=owl are these; all but the last omit words with digits, which are usually ids:
 *
 *     section /api/    directory /api//    form /api//find?q    target /api//find?q=owl
 *     exact directory /api/v2/
 *
 * A hash table has a row for each kind of name, and counts the running transfers and the responses
 * of a name in one *cell* of that row.
 *
 * Time is measured in starts of transfers: a transfer's age is the number of transfers that have
 * started after it. A name is *quick* if its transfers end, on average, far below the average age
 * of the running transfers. A quick name *overtakes* if its last finished transfer began after the
 * average running transfer.
 *
 * A name's margin is a starting value, plus an amount for each of its running transfers. The
 * starting value is higher for a finer name, since a slow route can produce any number of fine
 * names. It is also higher for a name that is not known to be quick. For a name that overtakes, it
 * falls to zero as the name's responses accumulate.
 *
 * Every word of the URL is a name too, but only while it is quick. A word's margin falls with its
 * number of responses, because a word that selects code, such as .css, is more frequent than a word
 * that selects an object, which a slow route may share.
 *
 * For example, with 140 running transfers for /api/find/WORD and a reserve of 20, the margins are:
 *
 *     /api/find/owl   11    only its form is new
 *     /api/logo/owl    8    its directory is new
 *     /static/owl      4    its section is new; 7 for a second request at once
 *     /static/bat      0    once two such requests have ended
 *
 * The 4 is the starting value of a section that is not known to be quick: 2/11 of the reserve,
 * rounded up. A directory starts at 4/11, and a form at 6/11. The 7 includes 3 for the running
 * transfer.
 *
 * Invariants: Only a quick name that overtakes and has no running transfer gets the last transfer
 * of a reserve. No rule depends on a clock.
 */
#include "server/origin/origin_routes.h"

#include <ctype.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

/* Names are hashed with 32-bit FNV-1a. */
#define FNV_BASIS 2166136261u
#define FNV_PRIME 16777619u

/* A name's rank, from 1 to RANKS - 1, rises with its fineness and if it is not quick. The starting
 * value of its margin is rank/RANKS of the reserve. */
#define RANKS              (2u * GB_ORIGIN_NAMES + 1)
/* Each running transfer adds this much to the margin of a name that is not a word and does not
 * overtake. It adds 1 for other names. */
#define UNPROVEN_WEIGHT    3u
#define QUICK_FACTOR       4.0f /* a quick name needs less than 1/4 of the average age */
#define AVERAGED_RESPONSES 8u   /* a new duration has at least 1/8 of the weight in the average */
#define RESPONSES_MAX      255u

static uint32_t add_byte(uint32_t hash, char byte)
{
    return (hash ^ (unsigned char)byte) * FNV_PRIME;
}

static bool is_in_word(char byte)
{
    return isalnum((unsigned char)byte) || byte == '-' || byte == '%';
}

/* Adds the hashes of the target's words to the route's names. A word includes the character before
 * it, so .css differs from /css. If there are too many words, the later ones overwrite each other
 * in the second half of the slots. */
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

/* Each name is the hash of a prefix of the target, so one pass computes them all. `exact` covers
 * every byte so far, and `hash` omits the words that have a digit. */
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

/* Returns the row for a position in route->names. All words share the last row. */
static unsigned row_of(unsigned index)
{
    return (unsigned)gb_min(index, GB_ORIGIN_NAMES);
}

static float age_of(const struct gb_origin_routes *routes, uint64_t number)
{
    return (float)(uint32_t)(routes->started - number);
}

/* Returns the average age of the running transfers, from the sum of their serial numbers. */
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

/* Records the duration of a finished transfer in the cell of `name`. Names that share a cell
 * compete as in a majority vote: a response of another name lowers the count, and takes over the
 * cell when the count reaches zero. */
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
            /* The duration is capped at the average age, so that one long download does not make
             * its route slow. */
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
        /* Little is known about a name with few responses. This part shrinks with each. */
        const unsigned uncertainty = (is_word ? 2 * reserve : by_rank) / (cell->responses + 1);
        const unsigned start = overtakes ? uncertainty : (unsigned)gb_max(by_rank, uncertainty);
        const unsigned weight = overtakes || is_word ? 1 : UNPROVEN_WEIGHT;
        margin = (unsigned)gb_min(margin, start + weight * cell->running);
    }
    return margin;
}
