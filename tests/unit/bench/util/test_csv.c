/* The CSV reader: the forms that it takes, and what it refuses by line. */
#include "bench/util/csv.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

/* The rows of a text as "line:[field][field] ", or its error. The first row settles the
 * separator. */
static void expect_bytes(const char *text, size_t len, const char *wanted)
{
    char found[1024] = "";
    struct goblin_error error = {};
    struct gb_csv csv;
    FILE *file = fmemopen((void *)(uintptr_t)text, len, "r");
    FILE *out = fmemopen(found, sizeof(found), "w");
    int result;
    gb_csv_init(&csv, file, "f");
    while ((result = gb_csv_next(&csv, &error)) > 0) {
        gb_csv_begin_table(&csv);
        fprintf(out, "%d:", (int)csv.line);
        for (int i = 0; i < csv.used; i++) {
            fprintf(out, "[%s]", csv.fields[i]);
        }
        fprintf(out, " ");
    }
    fclose(out);
    fclose(file);
    gb_csv_fini(&csv);
    assert_string_equal(result < 0 ? error.text : found, wanted);
}

#define EXPECT(text, wanted) expect_bytes(text, sizeof(text) - 1, wanted)

static void csv_next__takes_any_separator_and_line_end(void **state)
{
    (void)state;
    EXPECT("\xef\xbb\xbfx,y\r\n1;2, 3 \r\n", "1:[x][y] 2:[1;2][3] ");
    EXPECT("x;y,z\r\r;;\r1,5;2", "1:[x][y,z] 4:[1,5][2] ");
    EXPECT("x y\t\tz\n", "1:[x y][][z] ");
    EXPECT(" x   \"y z\" \n", "1:[x][y z] ");
}

static void csv_next__follows_quotes_across_lines(void **state)
{
    (void)state;
    EXPECT("\"x;y;z\",w\n\"a\"\"b\" , \"c\r\n\nd,\"\n5\" disk,\"\"\n",
           "1:[x;y;z][w] 2:[a\"b][c\n\nd,] 5:[5\" disk] ");
    EXPECT("x,y\n#\"open,\n1,2\n", "1:[x][y] 2:[\"open] 3:[1][2] ");
}

static void csv_next__names_line_and_cause(void **state)
{
    (void)state;
    EXPECT("x,y\n\n1,\"2\n3,4\n", "f:3: a quote is never closed");
    EXPECT("x,y\n\"1\"2,3\n",
           "f:2: text follows a closing quote; double the quotes inside a field");
    EXPECT("\xff\xfex\0", "f:1: the file is in UTF-16; save it as UTF-8");
    char wide[GB_CSV_COLUMNS_MAX];
    memset(wide, ',', sizeof(wide));
    expect_bytes(wide, sizeof(wide), "f:1: more than 64 columns");
}

static void csv_whole__refuses_what_is_ambiguous(void **state)
{
    (void)state;
    struct gb_csv csv = {
        .name = "f",
        .fields = {"12", "12.0", "1.000", "1,000", "1e3", "", "-1", "1 2", "18446744073709551616"}};
    for (int i = 0; csv.fields[i] != NULL; i++) {
        uint64_t value = 0;
        assert_int_equal(gb_csv_parse_uint(&csv, i, "n", &value, NULL), i < 2 ? 0 : -EINVAL);
        assert_true(i >= 2 || value == 12);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(csv_next__takes_any_separator_and_line_end),
        cmocka_unit_test(csv_next__follows_quotes_across_lines),
        cmocka_unit_test(csv_next__names_line_and_cause),
        cmocka_unit_test(csv_whole__refuses_what_is_ambiguous),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
