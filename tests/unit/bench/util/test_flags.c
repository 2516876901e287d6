/* Command lines by table. */
#include "bench/util/flags.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "lib/arguments.h"

struct target {
    const char *text;
    uint64_t size;
    uint64_t rate;
    uint64_t count;
    double real;
    bool on;
    int custom;
};

static int take_custom(void *target, const char *text, struct goblin_error *error)
{
    if (strcmp(text, "good") != 0) {
        strcpy(error->text, "not good");
        return -EINVAL;
    }
    ((struct target *)target)->custom = 7;
    return 0;
}

#define AT(field) offsetof(struct target, field)

static const struct gb_option flags[] = {
    {.name = "text", .kind = GB_OPTION_NAME, .offset = AT(text), .value = "NAME", .help = "a name"},
    {.name = "size", .kind = GB_OPTION_SIZE, .offset = AT(size), .value = "SIZE", .help = "a size"},
    {.name = "rate", .kind = GB_OPTION_RATE, .offset = AT(rate), .value = "RATE", .help = "a rate"},
    {.name = "count",
     .kind = GB_OPTION_COUNT,
     .offset = AT(count),
     .least = 2,
     .most = 9,
     .value = "N",
     .help = "a count"},
    {.name = "real",
     .kind = GB_OPTION_REAL,
     .offset = AT(real),
     .real_most = 3,
     .value = "X",
     .help = "a number"},
    {.name = "on", .kind = GB_OPTION_FLAG, .offset = AT(on), .help = "a switch"},
    {.name = "custom",
     .kind = GB_OPTION_CUSTOM,
     .value = "WORD",
     .take = take_custom,
     .help = "a word"},
    {.name = NULL},
};

static int parse(struct target *target, struct goblin_error *error, const char *a, const char *b)
{
    char *arguments[] = {(char *)"command", (char *)a, (char *)b, NULL};
    memset(target, 0, sizeof(*target));
    error->text[0] = '\0';
    return gb_flags_parse(flags, target, b ? 3 : 2, arguments, error);
}

static void flags_parse__fills_every_kind(void **state)
{
    (void)state;
    struct target target = {0};
    struct goblin_error error = {{0}};
    char *arguments[] = {(char *)"command", (char *)"--text=a b",
                         (char *)"--size",  (char *)"4K",
                         (char *)"--rate",  (char *)"937mbit",
                         (char *)"--count", (char *)"9",
                         (char *)"--real",  (char *)"0.5",
                         (char *)"--on",    (char *)"--custom",
                         (char *)"good",    NULL};
    assert_int_equal(gb_flags_parse(flags, &target, 13, arguments, &error), 0);
    assert_string_equal(target.text, "a b");
    assert_int_equal(target.size, 4096);
    assert_int_equal(target.rate, 937000000);
    assert_int_equal(target.count, 9);
    assert_true(target.real == 0.5);
    assert_true(target.on);
    assert_int_equal(target.custom, 7);
}

static void flags_parse__names_flag_and_limit_when_a_number_is_outside(void **state)
{
    (void)state;
    struct target target;
    struct goblin_error error;
    assert_int_equal(parse(&target, &error, "--count", "10"), -EINVAL);
    assert_non_null(strstr(error.text, "--count 10 is outside 2 to 9"));
    assert_int_equal(parse(&target, &error, "--real", "3.5"), -EINVAL);
    assert_non_null(strstr(error.text, "--real"));
    assert_int_equal(target.count, 0);
}

static void flags_parse__refuses_what_it_cannot_read(void **state)
{
    (void)state;
    struct target target;
    struct goblin_error error;
    static const char *const bad[][2] = {
        {"--size", "much"}, {"--rate", "fast"}, {"--text", ""},    {"--custom", "bad"},
        {"--count", "-1"},  {"--count", NULL},  {"--other", NULL}, {"bare", NULL},
    };
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(parse(&target, &error, bad[i][0], bad[i][1]), -EINVAL);
        assert_non_null(strstr(error.text, bad[i][0]));
    }
    assert_int_equal(parse(&target, &error, "--custom", "bad"), -EINVAL);
    assert_string_equal(error.text, "--custom: not good");
}

static void flags_parse__gives_an_ambiguous_abbreviation_to_the_first_flag(void **state)
{
    (void)state;
    struct target target;
    struct goblin_error error;
    assert_int_equal(parse(&target, &error, "--c", "5"), 0);
    assert_int_equal(target.count, 5);
    assert_int_equal(parse(&target, &error, "--help", "--other"), 1);
}

static void flags_parse__asks_for_help(void **state)
{
    (void)state;
    struct target target;
    struct goblin_error error;
    assert_int_equal(parse(&target, &error, "--help", NULL), 1);
}

static void flags_command__repeats_what_was_typed_as_far_as_it_fits(void **state)
{
    (void)state;
    char *argv[] = {(char[]){"study"}, (char[]){"--dir"}, (char[]){"x"}};
    char text[40];
    gb_flags_command(text, sizeof(text), 3, argv);
    assert_string_equal(text, "goblin-bench study --dir x");
    gb_flags_command(text, 20, 3, argv);
    assert_string_equal(text, "goblin-bench study ");
}

static void flags_parse__takes_a_time_as_a_number_or_a_duration(void **state)
{
    (void)state;
    static const struct gb_option times[] = {
        GB_OPTION_TIME(REAL, "real", target, real, GB_OPTION_MILLISECOND, 0.5, 2000, ""),
        GB_OPTION_TIME(COUNT, "count", target, count, GB_OPTION_SECOND, 1, 3600, ""),
        {0},
    };
    static const struct {
        const char *line;
        uint64_t count;
        double real;
        const char *error;
    } cases[] = {
        {"x --count 60 --real 1e1", 60, 10, ""},
        {"x --count 1k --real 1.5s", 1000, 1500, ""},
        {"x --count 1m30s --real 500us", 90, 0.5, ""},
        {"x --count 1.5s", 0, 0, "--count 1.5s: give whole seconds, such as 30s or 5m"},
        {"x --count 2h", 0, 0, "--count 2h: must be at most 1h 00m"},
        {"x --real 3s", 0, 0, "--real 3s: give a duration from 500 us to 2 s"},
        {"x --real 0.1", 0, 0, "--real 0.1: give a duration from 500 us to 2 s"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct gb_arguments arguments;
        struct target target = {0};
        struct goblin_error error = {{0}};
        gb_arguments_split(&arguments, cases[i].line);
        assert_int_equal(gb_flags_parse(times, &target, arguments.argc, arguments.argv, &error),
                         cases[i].error[0] == '\0' ? 0 : -EINVAL);
        assert_string_equal(error.text, cases[i].error);
        assert_int_equal(target.count, cases[i].count);
        assert_true(target.real == cases[i].real);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(flags_parse__takes_a_time_as_a_number_or_a_duration),
        cmocka_unit_test(flags_parse__fills_every_kind),
        cmocka_unit_test(flags_parse__names_flag_and_limit_when_a_number_is_outside),
        cmocka_unit_test(flags_parse__refuses_what_it_cannot_read),
        cmocka_unit_test(flags_parse__gives_an_ambiguous_abbreviation_to_the_first_flag),
        cmocka_unit_test(flags_parse__asks_for_help),
        cmocka_unit_test(flags_command__repeats_what_was_typed_as_far_as_it_fits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
