/*
 * Tests the colours and titles that all plots of goblin-bench share. Goblin's curve is always the
 * same green, and a title compares Goblin's figure with that of the best other engine.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "bench/util/gnuplot.h"

static const struct gb_gnuplot_legend engines = {
    .subject = "Replay",
    .unit = "MiB/s",
    .count = 5,
    .series = {{"control", 900, true},
               {"goblin-fixed", 800, false},
               {"rocksdb", 100, false},
               {"goblin", 600, false},
               {"rocksdb-tuned", 400, false}},
};

static void colours__give_goblin_the_same_green_in_any_position(void **state)
{
    (void)state;
    char text[GB_GNUPLOT_TEXT];
    const char *green = strstr(gb_gnuplot_colours(text, &engines), "4 linecolor rgb '#009e73'");
    assert_non_null(green);
    assert_ptr_equal(strstr(text, "#009e73"), strchr(green, '#'));
    assert_null(strstr(strchr(green, '\n'), "#009e73"));
    const struct gb_gnuplot_legend packed = {.count = 1, .series = {{.name = "goblin-packed"}}};
    assert_string_equal(gb_gnuplot_colours(text, &packed),
                        "set linetype 1 linecolor rgb '#009e73'\n");
}

static void title__compares_the_default_goblin_with_the_best_peer(void **state)
{
    (void)state;
    char text[GB_GNUPLOT_TEXT];
    struct gb_gnuplot_legend legend = engines;
    assert_string_equal(gb_gnuplot_title(text, &legend),
                        "'Replay: goblin 600 MiB/s, 1.50 times that of rocksdb-tuned'");
    legend.is_cost = true;
    assert_non_null(strstr(gb_gnuplot_title(text, &legend), "6.00 times that of rocksdb'"));
    legend.count = 2;
    assert_non_null(strstr(gb_gnuplot_title(text, &legend), "0.89 times that of control'"));
    legend.count = 1;
    legend.subject = "it's\nalone";
    assert_string_equal(gb_gnuplot_title(text, &legend), "'it s alone'");
}

static void title__keeps_the_digits_of_a_small_figure_and_ratio(void **state)
{
    (void)state;
    char text[GB_GNUPLOT_TEXT];
    const struct gb_gnuplot_legend legend = {
        .subject = "p99",
        .unit = "s",
        .is_cost = true,
        .count = 2,
        .series = {{.name = "goblin", .figure = 0.00036}, {.name = "rocksdb", .figure = 0.973}}};
    assert_string_equal(gb_gnuplot_title(text, &legend),
                        "'p99: goblin 0.000360 s, 0.00037 times that of rocksdb'");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(colours__give_goblin_the_same_green_in_any_position),
        cmocka_unit_test(title__compares_the_default_goblin_with_the_best_peer),
        cmocka_unit_test(title__keeps_the_digits_of_a_small_figure_and_ratio),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
