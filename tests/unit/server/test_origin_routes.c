/*
 * Tests that slow URLs cannot take all of a proxy's transfers from its origin server
 * (server/origin/origin_routes.c).
 *
 * A *route* is a family of similar URLs. Its *margin* is the number of transfers that a request on
 * it must leave free for other routes. The tests model the proxy's admission queue with PLACES
 * transfers. Slow requests take every place that their margin allows, and keep it for long. A quick
 * request, which ends at once, arrives now and then, and must always find a place.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "server/origin/origin_routes.h"

#define PLACES  160u
#define RESERVE 20u
#define WAITING 10u /* slow requests that try each free place */

static struct gb_origin_routes routes;
static uint64_t seed;

static unsigned draw(unsigned count)
{
    seed = seed * UINT64_C(6364136223846793005) + 1;
    return (unsigned)(seed >> 33) % count;
}

/* Starts a transfer if its margin allows. Each * in `form` becomes one of eight letters. */
static bool try_begin(struct gb_origin_route *route, const char *form)
{
    char target[100];
    (void)snprintf(target, sizeof(target), "%s", form);
    for (char *at = strchr(target, '*'); at != NULL; at = strchr(at, '*')) {
        *at = (char)('a' + draw(8));
    }
    *route = gb_origin_routes_name(target);
    route->is_answered = true;
    if (routes.running + gb_origin_routes_margin(&routes, route, RESERVE) >= PLACES) {
        return false;
    }
    gb_origin_routes_begin(&routes, route);
    return true;
}

static void expect_quick_request(const char *form)
{
    struct gb_origin_route route;
    assert_true(try_begin(&route, form));
    (void)gb_origin_routes_end(&routes, &route);
}

/* Runs slow requests of the form `slow`, and a quick request in every `period` steps. */
static void simulate(const char *slow, const char *quick, unsigned period)
{
    struct gb_origin_route places[PLACES] = {};
    unsigned ends[PLACES] = {};
    memset(&routes, 0, sizeof(routes));
    seed = 1;
    for (unsigned i = 0; i < 20; i++) {
        expect_quick_request(quick);
    }
    for (unsigned step = 1; step < 1000; step++) {
        for (unsigned i = 0; i < PLACES; i++) {
            if (ends[i] == step) {
                (void)gb_origin_routes_end(&routes, &places[i]);
            }
            for (unsigned n = 0; n < WAITING && ends[i] <= step; n++) {
                ends[i] = try_begin(&places[i], slow) ? step + 40 + draw(120) : 0;
            }
        }
        if (step % period == 0) {
            expect_quick_request(quick);
        }
    }
}

static void check(const char *slow, const char *quick)
{
    simulate(slow, quick, 5);
    simulate(slow, quick, 70);
}

static void origin_routes__an_early_response_does_not_make_a_route_quick(void **state)
{
    (void)state;
    check("/**/1", "/static/1.png");
    check("/***/1", "/static/1.png");
}

static void origin_routes__any_word_can_mark_a_quick_route(void **state)
{
    (void)state;
    check("/******.pdf", "/******.css");
    check("/******/feed", "/******/picture");
    check("/?title=******&action=history", "/?title=******&action=view");
    check("/a/b/c/d/e/f/g/h/i/j/k/l/******.mp4?t=****",
          "/a/b/c/d/e/f/g/h/i/j/k/l/******.mp3?t=****");
}

static void origin_routes__a_slow_route_may_share_its_objects_with_a_quick_one(void **state)
{
    (void)state;
    check("/***.pdf", "/***.css");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(origin_routes__an_early_response_does_not_make_a_route_quick),
        cmocka_unit_test(origin_routes__any_word_can_mark_a_quick_route),
        cmocka_unit_test(origin_routes__a_slow_route_may_share_its_objects_with_a_quick_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
