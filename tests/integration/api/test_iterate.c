/* An iteration or a scan that its callback has stopped continues with the next object. */
#include <string.h>

#include <goblin/scan.h>

#include "lib/fixture.h"

#define KEYS      3000u
#define PAGE_FULL 2

struct listing {
    unsigned page;
    unsigned total;
    unsigned visits[KEYS];
    unsigned last;
};

static void put_numbers(struct goblin *store, unsigned from, unsigned to)
{
    for (unsigned i = from; i < to; i++) {
        const struct goblin_slice key = {&i, sizeof(i)};
        assert_int_equal(goblin_put(store, key, GOBLIN_LITERAL("v"), NULL, NULL), GOBLIN_OK);
    }
}

static int visit(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    struct listing *listing = arg;
    memcpy(&listing->last, key.data, sizeof(listing->last));
    if (listing->last < KEYS) {
        listing->visits[listing->last]++;
    }
    return ++listing->total % listing->page == 0 ? PAGE_FULL : 0;
}

static int visit_value(void *arg, struct goblin_slice key, const struct goblin_chunk *chunk)
{
    return visit(arg, key, chunk->info);
}

static void expect_each_once(const struct listing *listing)
{
    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(listing->visits[i], 1);
    }
}

static void iterate__resumes_after_the_object_that_stopped_it(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    put_numbers(fixture->store, 0, KEYS);
    for (unsigned page = 1; page <= 100; page *= 10) {
        struct listing listing = {.page = page};
        uint64_t cursor = 0;
        do {
            assert_true(goblin_iterate(fixture->store, &cursor, 7, visit, &listing) > 0);
            assert_true(listing.total <= KEYS);
        } while (cursor != 0);
        expect_each_once(&listing);
    }
}

static void iterate__resumes_although_keys_come_and_go(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    put_numbers(fixture->store, 0, KEYS);
    struct listing listing = {.page = 3};
    uint64_t cursor = 0;
    unsigned next = KEYS;
    do {
        assert_true(goblin_iterate(fixture->store, &cursor, 0, visit, &listing) > 0);
        const struct goblin_slice last = {&listing.last, sizeof(listing.last)};
        assert_true(goblin_delete(fixture->store, last, NULL) >= 0);
        if (next < 10 * KEYS) { /* the index grows */
            put_numbers(fixture->store, next, next + 20);
            next += 20;
        }
    } while (cursor != 0);
    expect_each_once(&listing);
}

static void scan__resumes_after_the_key_that_stopped_it(void **state)
{
    struct gb_fixture *fixture = *state;
    gb_fixture_open(fixture);
    put_numbers(fixture->store, 0, KEYS);
    for (unsigned form = 0; form < 4; form++) {
        struct listing listing = {.page = 7};
        struct goblin_range range = {.reverse = form % 2 == 1};
        int rc = 0;
        do {
            if (form < 2) {
                rc = goblin_scan(fixture->store, &range, visit, &listing);
            } else {
                rc = goblin_scan_values(fixture->reader, &range, 0, visit_value, &listing);
            }
            range.after = (struct goblin_slice){&listing.last, sizeof(listing.last)};
            assert_true(listing.total <= KEYS);
        } while (rc == PAGE_FULL);
        assert_int_equal(rc, GOBLIN_OK);
        expect_each_once(&listing);
    }
}

#define ON_FILES(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, gb_fixture_setup_sync, gb_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_FILES(iterate__resumes_after_the_object_that_stopped_it),
        ON_FILES(iterate__resumes_although_keys_come_and_go),
        ON_FILES(scan__resumes_after_the_key_that_stopped_it),
    };
    return gb_fixture_run("iterate", tests);
}
