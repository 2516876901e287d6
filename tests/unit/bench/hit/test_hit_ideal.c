/* The ideal caches, on sequences with known results. */
#include "bench/hit/hit.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* Each character is a request, and one after "+" is an upload. A digit's object has as many bytes
 * as its value, and a letter's has one. Spaces are ignored. */
static struct gb_hit_row replay(enum gb_hit_policy policy, uint64_t capacity_bytes,
                                const char *requests)
{
    struct gb_hit_trace trace = {};
    struct gb_hit_row row = {};
    bool is_upload = false;
    for (const char *at = requests; *at != '\0'; at++) {
        if (*at != ' ' && *at != '+') {
            const char key[] = {*at, '\0'};
            const uint64_t bytes = *at <= '9' ? (uint64_t)*at - '0' : 1;
            assert_int_equal(gb_hit_trace_add(&trace, key, bytes, is_upload), 0);
        }
        is_upload = *at == '+';
    }
    assert_int_equal(gb_hit_ideal_run(&trace, policy, capacity_bytes, &row), 0);
    gb_hit_trace_fini(&trace);
    return row;
}

static void hit_ideal__shows_beladys_anomaly_for_fifo_but_not_lru(void **state)
{
    (void)state;
    assert_int_equal(replay(GB_HIT_FIFO, 3, "abcdabeabcde").hits, 3);
    assert_int_equal(replay(GB_HIT_FIFO, 4, "abcdabeabcde").hits, 2);
    assert_int_equal(replay(GB_HIT_LRU, 3, "abcdabeabcde").hits, 2);
    assert_int_equal(replay(GB_HIT_LRU, 4, "abcdabeabcde").hits, 4);
}

static void hit_ideal__s3_fifo_keeps_an_object_with_two_hits_through_a_scan(void **state)
{
    (void)state;
    assert_int_equal(replay(GB_HIT_S3_FIFO, 10, "aaa bcdefghijklm a").hits, 3);
    assert_int_equal(replay(GB_HIT_S3_FIFO, 10, "aa bcdefghijklm a").hits, 1);
    assert_int_equal(replay(GB_HIT_LRU, 10, "aaa bcdefghijklm a").hits, 2);
}

static void hit_ideal__s3_fifo_remembers_nine_tenths_of_the_capacity(void **state)
{
    (void)state;
    assert_int_equal(replay(GB_HIT_S3_FIFO, 10, "abcdefghij klmnopqrs a ABCDEFGHIJ a").hits, 1);
    assert_int_equal(replay(GB_HIT_S3_FIFO, 10, "abcdefghij klmnopqrst a ABCDEFGHIJ a").hits, 0);
}

static void hit_ideal__s3_fifo_reinserts_a_read_object(void **state)
{
    (void)state;
    /* The 5 promotes 2 and 3, and evicts 4. The 6 then evicts 5, and one of 2 and 3. */
    assert_int_equal(replay(GB_HIT_S3_FIFO, 10, "222 333 4 5 6 2").hits, 4);
    assert_int_equal(replay(GB_HIT_S3_FIFO, 10, "222 333 4 5 2 6 2").hits, 6);
}

static void hit_ideal__counts_bytes_but_not_uploads(void **state)
{
    (void)state;
    for (enum gb_hit_policy policy = GB_HIT_FIFO; policy <= GB_HIT_S3_FIFO; policy++) {
        /* The 9 does not fit and evicts nothing. The 8 evicts everything. */
        const struct gb_hit_row row = replay(policy, 8, "+3 +5 +5 9 9 3 5 8 5");
        assert_int_equal(row.gets, 6);
        assert_int_equal(row.get_bytes, 39);
        assert_int_equal(row.hits, 2);
        assert_int_equal(row.hit_bytes, 8);
        assert_int_equal(replay(policy, 2, "a b +a c a").hits, 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hit_ideal__shows_beladys_anomaly_for_fifo_but_not_lru),
        cmocka_unit_test(hit_ideal__s3_fifo_keeps_an_object_with_two_hits_through_a_scan),
        cmocka_unit_test(hit_ideal__s3_fifo_remembers_nine_tenths_of_the_capacity),
        cmocka_unit_test(hit_ideal__s3_fifo_reinserts_a_read_object),
        cmocka_unit_test(hit_ideal__counts_bytes_but_not_uploads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
