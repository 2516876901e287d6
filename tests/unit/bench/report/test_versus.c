/* Headline ratios are taken against the best RocksDB configuration on each measure. */
#include "bench/report/versus.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

static const char *printed(const struct gb_versus *versus)
{
    static char text[1024];
    text[0] = '\0';
    FILE *file = fmemopen(text, sizeof(text), "w");
    gb_versus_print(versus, file);
    fclose(file);
    return text;
}

static void versus__names_the_best_rival_of_each_measure(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        double rate;
        double cost;
    } engines[] = {{"null", 900, 1},
                   {"rocksdb", 10, 2},
                   {"goblin", 100, 4},
                   {"rocksdb-tuned", 50, 8},
                   {"rocksdb-blob", 0, 0}};
    struct gb_versus versus = {};
    for (size_t i = 0; i < sizeof(engines) / sizeof(engines[0]); i++) {
        gb_versus_set(&versus, engines[i].name, "rate", GB_VERSUS_RATE, engines[i].rate);
        gb_versus_set(&versus, engines[i].name, "cost", GB_VERSUS_COST, engines[i].cost);
    }
    assert_non_null(strstr(printed(&versus),
                           "---|\n| rate | goblin | 100.00 | rocksdb-tuned | 50.00 | 2.00 × |\n"
                           "| cost | goblin | 4.00 | rocksdb | 2.00 | 0.50 × |\n"));
}

static void versus__is_silent_without_a_rival(void **state)
{
    (void)state;
    struct gb_versus versus = {};
    gb_versus_set(&versus, "goblin", "rate", GB_VERSUS_RATE, 1);
    assert_null(gb_versus_best(&versus, "rate"));
    assert_null(gb_versus_best(&versus, "other"));
    assert_string_equal(printed(&versus), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(versus__names_the_best_rival_of_each_measure),
        cmocka_unit_test(versus__is_silent_without_a_rival),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
