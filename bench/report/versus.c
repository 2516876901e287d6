/* Goblin against the best RocksDB configuration: see versus.h. */
#include "bench/report/versus.h"

#include "base/assert.h"
#include "base/macros.h"
#include "bench/util/markdown.h"

#include <string.h>

struct versus_comparison {
    const char *measure;
    const char *engine;
    double value;
    const char *rocksdb;
    double rocksdb_value;
    double ratio;
};

/* Returns the index of the named measure, or measure_count if it is not in the table. */
static size_t find_measure(const struct gb_versus *versus, const char *name)
{
    size_t i = 0;
    while (i < versus->measure_count && strcmp(versus->measures[i].name, name) != 0) {
        i++;
    }
    return i;
}

void gb_versus_set(struct gb_versus *versus, const char *engine, const char *measure,
                   enum gb_versus_kind kind, double value)
{
    size_t row = find_measure(versus, measure);
    size_t column = 0;
    while (column < versus->engine_count && strcmp(versus->engines[column], engine) != 0) {
        column++;
    }
    GB_ASSERT(row < GB_VERSUS_MEASURES_MAX && column < GB_VERSUS_ENGINES_MAX);
    if (row == versus->measure_count) {
        versus->measure_count++;
    }
    if (column == versus->engine_count) {
        versus->engine_count++;
    }
    (void)snprintf(versus->engines[column], GB_VERSUS_NAME, "%s", engine);
    (void)snprintf(versus->measures[row].name, GB_VERSUS_NAME, "%s", measure);
    versus->measures[row].kind = kind;
    versus->measures[row].values[column] = value;
}

/* Returns true if the engine has a value for the measure and its name begins with `family`. */
static bool is_measured_in_family(const struct gb_versus *versus,
                                  const struct gb_versus_measure *measure, size_t engine,
                                  const char *family)
{
    return measure->values[engine] > 0 && gb_has_prefix(versus->engines[engine], family);
}

/* Returns how many times better engine `one` did than engine `other`. */
static double advantage(const struct gb_versus_measure *measure, size_t one, size_t other)
{
    double ratio = measure->values[one] / measure->values[other];
    return measure->kind == GB_VERSUS_RATE ? ratio : 1 / ratio;
}

/* Returns the index of the best RocksDB configuration on a measure, or engine_count if none was
 * measured. */
static size_t find_best_rocksdb(const struct gb_versus *versus,
                                const struct gb_versus_measure *measure)
{
    size_t best = versus->engine_count;
    for (size_t i = 0; i < versus->engine_count; i++) {
        if (is_measured_in_family(versus, measure, i, "rocksdb") &&
            (best == versus->engine_count || advantage(measure, i, best) > 1)) {
            best = i;
        }
    }
    return best;
}

const char *gb_versus_best(const struct gb_versus *versus, const char *measure)
{
    size_t row = find_measure(versus, measure);
    if (row == versus->measure_count) {
        return NULL;
    }
    size_t best = find_best_rocksdb(versus, &versus->measures[row]);
    return best < versus->engine_count ? versus->engines[best] : NULL;
}

/* Fills `out` with the next comparison of a Goblin engine with the best RocksDB configuration, or
 * returns false at the end. *cursor starts at 0 and runs over all pairs of measure and engine. */
static bool next_comparison(const struct gb_versus *versus, size_t *cursor,
                            struct versus_comparison *out)
{
    while (*cursor < versus->measure_count * versus->engine_count) {
        const struct gb_versus_measure *measure = &versus->measures[*cursor / versus->engine_count];
        size_t engine = (*cursor)++ % versus->engine_count;
        size_t rocksdb = find_best_rocksdb(versus, measure);
        if (rocksdb < versus->engine_count &&
            is_measured_in_family(versus, measure, engine, "goblin")) {
            *out = (struct versus_comparison){
                .measure = measure->name,
                .engine = versus->engines[engine],
                .value = measure->values[engine],
                .rocksdb = versus->engines[rocksdb],
                .rocksdb_value = measure->values[rocksdb],
                .ratio = advantage(measure, engine, rocksdb),
            };
            return true;
        }
    }
    return false;
}

void gb_versus_print(const struct gb_versus *versus, FILE *out)
{
    struct versus_comparison row;
    for (size_t cursor = 0, rows = 0; next_comparison(versus, &cursor, &row); rows++) {
        if (rows == 0) {
            gb_markdown_header(out,
                               "\n## Against the best RocksDB configuration of this run\n\n"
                               "Above 1, Goblin did better.\n\n"
                               "| measure | engine | result | best RocksDB | result | ratio |");
        }
        (void)fprintf(out, "| %s | %s | %.2f | %s | %.2f | %.2f × |\n", row.measure, row.engine,
                      row.value, row.rocksdb, row.rocksdb_value, row.ratio);
    }
}

void gb_versus_json(const struct gb_versus *versus, struct gb_json *json)
{
    struct versus_comparison row;
    gb_json_array(json, "against_best_rocksdb");
    for (size_t cursor = 0; next_comparison(versus, &cursor, &row);) {
        gb_json_object(json, NULL);
        gb_json_string(json, "measure", row.measure);
        gb_json_string(json, "engine", row.engine);
        gb_json_rounded(json, "result", row.value, 3);
        gb_json_string(json, "best_rocksdb", row.rocksdb);
        gb_json_rounded(json, "best_rocksdb_result", row.rocksdb_value, 3);
        gb_json_rounded(json, "ratio", row.ratio, 3);
        gb_json_end(json);
    }
    gb_json_end(json);
}
