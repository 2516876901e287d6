/* Reads the JSON that goblin-bench kv writes: an array of objects, one per row. */
#include "bench/relative/relative.h"

#include "base/explain.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <jansson.h>

/* Integers are decoded as reals, because counters may exceed the range of json_int_t. */
#define DECODE_FLAGS (JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL)

/* Copies the string member `key` to `out`, truncated if necessary. A missing member leaves `out`
 * empty. Returns false if the member exists but is not a string. */
static bool copy_name(char out[GB_RELATIVE_NAME], const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);
    if (json_is_string(value)) {
        (void)snprintf(out, GB_RELATIVE_NAME, "%s", json_string_value(value));
    }
    return value == NULL || json_is_string(value);
}

/* Appends ".tN" to the step's name for N > 1 threads, so that runs with different thread counts are
 * different steps. */
static void add_threads(struct gb_relative_row *row, const json_t *object)
{
    double threads = json_number_value(json_object_get(object, "threads"));
    size_t used = strlen(row->step);
    if (threads > 1 && used > 0) {
        (void)snprintf(row->step + used, sizeof(row->step) - used, ".t%.0f", threads);
    }
}

/* Fills `row` from one element of the array. Returns false if a member is invalid or a required one
 * is missing. */
static bool read_row(struct gb_relative_row *row, const json_t *object)
{
    const json_t *qps = json_object_get(object, "qps");
    row->qps = json_number_value(qps);
    bool is_valid =
        json_is_number(qps) && row->qps >= 0 && copy_name(row->engine, object, "engine") &&
        copy_name(row->version, object, "version") &&
        copy_name(row->workload, object, "workload") && copy_name(row->step, object, "step") &&
        row->engine[0] && row->workload[0] && row->step[0];
    add_threads(row, object);
    return is_valid;
}

/* Returns the line on which element `index` of a well-formed array ends. Jansson keeps no positions
 * in its values, so the elements are decoded again, one by one. */
static int line_of_element(const char *text, size_t len, size_t index)
{
    size_t at = 0;
    for (size_t i = 0; i <= index; i++) {
        const char *separator = memchr(text + at, i == 0 ? '[' : ',', len - at);
        if (separator == NULL) {
            break;
        }
        at = (size_t)(separator - text) + 1;
        json_error_t end;
        json_decref(json_loadb(text + at, len - at,
                               DECODE_FLAGS | JSON_DECODE_ANY | JSON_DISABLE_EOF_CHECK, &end));
        at += (size_t)end.position;
    }
    int line = 1;
    for (size_t i = 0; i < at; i++) {
        if (text[i] == '\n') {
            line++;
        }
    }
    return line;
}

static int report_bad_format(struct goblin_error *error, int line)
{
    return gb_explain_fail(error, -EBADMSG, "line %d: this is not what goblin-bench kv writes",
                           line > 1 ? line : 1);
}

int gb_relative_json(const char *text, size_t len, unsigned source, struct gb_relative_rows *rows,
                     struct goblin_error *error)
{
    json_error_t json_error;
    json_t *array = json_loadb(text, len, DECODE_FLAGS, &json_error);
    if (array == NULL) {
        return report_bad_format(error, json_error.line);
    }
    int rc = json_is_array(array) ? 0 : report_bad_format(error, 1);
    for (size_t i = 0; rc == 0 && i < json_array_size(array); i++) {
        struct gb_relative_row row = {.source = source};
        if (read_row(&row, json_array_get(array, i))) {
            rc = gb_relative_rows_add(rows, &row, error);
        } else {
            rc = report_bad_format(error, line_of_element(text, len, i));
        }
    }
    json_decref(array);
    return rc;
}
