/* Text files: encodings, line ends, and what is not text. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/textfile.h"
#include "lib/memfile.h"

#define BYTES(literal) literal, sizeof(literal) - 1

/* `expected` has a | behind each line. */
static void expect_lines(const char *data, size_t len, const char *expected)
{
    struct gb_memfile memfile;
    struct gb_textfile file;
    char lines[64] = "";
    gb_memfile_open(&memfile, data, len);
    assert_int_equal(gb_textfile_open(&file, memfile.path, NULL), 0);
    for (const char *line = NULL; (line = gb_textfile_next(&file)) != NULL;) {
        size_t used = strlen(lines);
        (void)snprintf(lines + used, sizeof(lines) - used, "%s|", line);
    }
    assert_string_equal(lines, expected);
    gb_textfile_close(&file);
    gb_memfile_close(&memfile);
}

static void expect_refusal(const char *data, size_t len, const char *expected)
{
    struct gb_memfile memfile;
    struct gb_textfile file;
    struct goblin_error error;
    gb_memfile_open(&memfile, data, len);
    assert_int_equal(gb_textfile_open(&file, memfile.path, &error), -EINVAL);
    assert_memory_equal(error.text, memfile.path, strlen(memfile.path));
    assert_memory_equal(error.text + strlen(memfile.path), expected, strlen(expected));
    gb_memfile_close(&memfile);
}

static void lines__end_in_any_way(void **state)
{
    (void)state;
    expect_lines(BYTES(""), "");
    expect_lines(BYTES("a\n\n b \n"), "a|| b |");
    expect_lines(BYTES("a\r\n\r\nb\r\n"), "a||b|");
    expect_lines(BYTES("a\r\rb\r"), "a||b|");
    expect_lines(BYTES("a\r\r\nb"), "a|b|");
    expect_lines(BYTES("\ufeffx\n\ufeffy\ufeff"), "x|y\ufeff|");
}

static void utf16__is_decoded_in_both_orders(void **state)
{
    (void)state;
    expect_lines(BYTES("\xff\xfex\0\r\0\n\0\xe9\0\xac\x20\x3d\xd8\x00\xde"),
                 "x|\u00e9\u20ac\U0001f600|");
    expect_lines(BYTES("\xfe\xff\0x\0\n\0\xe9\x20\xac\xd8\x3d\xde\x00"),
                 "x|\u00e9\u20ac\U0001f600|");
    expect_lines(BYTES("\xff\xfe"), "");
}

static void what_is_not_text__is_refused_with_its_line(void **state)
{
    (void)state;
    expect_refusal(BYTES("a\r\nb\nc\0d\n"), ":3: the line has a NUL byte");
    expect_refusal(BYTES("a\n\0"), ":2: the line has a NUL byte");
    expect_refusal(BYTES("a\0b\0\n\0"), ":1: this looks like UTF-16 without");
    expect_refusal(BYTES("\0a\0b\0\n"), ":1: this looks like UTF-16 without");
    expect_refusal(BYTES("\xff\xfe\0\0x\0\0\0y\0\0\0"), ":1: this looks like UTF-16 without");
    expect_refusal(BYTES("\xff\xfex\0\n\0\x3d\xd8y\0"),
                   ":2: the line has a NUL byte or an invalid");
    expect_refusal(BYTES("\xff\xfex\0y"), ":1: the line has a NUL byte or an invalid");
}

static void an_endless_or_unreadable_file__is_an_error(void **state)
{
    (void)state;
    struct gb_textfile file;
    struct goblin_error error;
    assert_int_equal(gb_textfile_open(&file, "/dev/zero", &error), -EINVAL);
    assert_string_equal(error.text, "/dev/zero: the file is larger than 16 MiB");
    assert_int_equal(gb_textfile_open(&file, "/", &error), -EISDIR);
    assert_int_equal(gb_textfile_open(&file, "/nonexistent/file", &error), -ENOENT);
    assert_string_equal(error.text, "/nonexistent/file: No such file or directory");
}

static void blame__keeps_control_characters_out_of_the_message(void **state)
{
    (void)state;
    const struct gb_textfile file = {.path = "a.ini", .line = 7};
    struct goblin_error error = {"x\x1b[2J\ty"};
    assert_int_equal(gb_textfile_fail_at_line(&file, -EINVAL, &error), -EINVAL);
    assert_string_equal(error.text, "a.ini:7: x?[2J y");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines__end_in_any_way),
        cmocka_unit_test(utf16__is_decoded_in_both_orders),
        cmocka_unit_test(what_is_not_text__is_refused_with_its_line),
        cmocka_unit_test(an_endless_or_unreadable_file__is_an_error),
        cmocka_unit_test(blame__keeps_control_characters_out_of_the_message),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
