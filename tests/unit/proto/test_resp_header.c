/*
 * Tests gb_resp_read_header, which reads a line such as "$1024\r\n" that gives the length of a
 * string or array in the Redis protocol. The function has a fast path for usual lines and a general
 * path for all others. The cases cover both, because they must give the same results.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/macros.h"
#include "proto/redis/resp.h"

/* Reads from an allocation of exactly `len` bytes, so that a sanitizer sees an overrun. */
static enum gb_resp_status read_prefix(const char *text, size_t len, int64_t *number, size_t *used)
{
    void *copy = malloc(len);
    assert_non_null(copy);
    memcpy(copy, text, len);
    const enum gb_resp_status status =
        gb_resp_read_header((struct goblin_slice){copy, len}, number, used);
    free(copy);
    return status;
}

static void header__is_read_once_it_is_complete(void **state)
{
    (void)state;
    static const char *const headers[] = {"$1\r\n12\r\n",
                                          "$0\r\n",
                                          "*-1\r\n",
                                          "$1024\r\n\r\n",
                                          "$999999999\r\n",
                                          "$1000000000\r\n",
                                          "$9223372036854775807\r\n"};
    for (size_t i = 0; i < GB_ARRAY_LEN(headers); i++) {
        const size_t complete = strcspn(headers[i], "\n") + 1;
        for (size_t len = 1; len <= strlen(headers[i]); len++) {
            int64_t number = -2;
            size_t used = 0;
            const enum gb_resp_status status = read_prefix(headers[i], len, &number, &used);
            if (len < complete) {
                assert_int_equal(status, GB_RESP_MORE);
                assert_int_equal(number, -2);
                continue;
            }
            assert_int_equal(status, GB_RESP_DONE);
            assert_int_equal(number, strtoll(headers[i] + 1, NULL, 10));
            assert_int_equal(used, complete);
        }
    }
}

static void header__is_refused_without_a_canonical_number(void **state)
{
    (void)state;
    static const char *const headers[] = {
        "$\r\nxx", "$01\r\n", "$+1\r\n",  "$1x\r\n",
        "$1\rx",   "$ 1\r\n", "$1\n\r\n", "$9223372036854775808\r\n"};
    for (size_t i = 0; i < GB_ARRAY_LEN(headers); i++) {
        int64_t number = 0;
        size_t used = 0;
        assert_int_equal(read_prefix(headers[i], strlen(headers[i]), &number, &used), GB_RESP_BAD);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(header__is_read_once_it_is_complete),
        cmocka_unit_test(header__is_refused_without_a_canonical_number),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
