/*
 * Computes the headline ratios of a run: every Goblin engine against the RocksDB configuration that
 * did best on each measure. An engine's family is recognized by its name, which begins with
 * "goblin" or "rocksdb".
 */
#ifndef GB_BENCH_VERSUS_H
#define GB_BENCH_VERSUS_H

#include <stddef.h>
#include <stdio.h>

#include "base/json.h"

enum {
    GB_VERSUS_ENGINES_MAX = 16,
    GB_VERSUS_MEASURES_MAX = 96,
    GB_VERSUS_NAME = 96,
};

enum gb_versus_kind {
    GB_VERSUS_RATE, /* more is better */
    GB_VERSUS_COST, /* less is better */
};

struct gb_versus_measure {
    char name[GB_VERSUS_NAME]; /* includes the unit */
    enum gb_versus_kind kind;
    double values[GB_VERSUS_ENGINES_MAX]; /* indexed like gb_versus.engines; 0: not measured */
};

/* A table of measures by engines. Zero it before use. */
struct gb_versus {
    char engines[GB_VERSUS_ENGINES_MAX][GB_VERSUS_NAME];
    size_t engine_count;
    struct gb_versus_measure measures[GB_VERSUS_MEASURES_MAX];
    size_t measure_count;
};

/* Records one figure, replacing an earlier one of the same engine and measure. */
void gb_versus_set(struct gb_versus *versus, const char *engine, const char *measure,
                   enum gb_versus_kind kind, double value);

/* Returns the name of the best RocksDB configuration on a measure, or NULL if none was measured. */
const char *gb_versus_best(const struct gb_versus *versus, const char *measure);

/* Prints a heading and a Markdown table, in which a ratio above 1 means that Goblin did better.
 * Prints nothing unless both Goblin and RocksDB were measured. */
void gb_versus_print(const struct gb_versus *versus, FILE *out);

/* Writes the same comparisons as the JSON member "against_best_rocksdb". */
void gb_versus_json(const struct gb_versus *versus, struct gb_json *json);

#endif
