/* The CSV reader: the first byte says after how many rows the separator is settled. */
#include <string.h>

#include "base/assert.h"
#include "bench/util/csv.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    FILE *file = fmemopen((void *)(uintptr_t)(data + 1), size - 1, "r");
    GB_ASSERT(file != NULL);
    struct gb_csv csv;
    struct goblin_error error = {};
    size_t bytes = 0;
    int result;
    gb_csv_init(&csv, file, "input");
    for (unsigned row = 0; (result = gb_csv_next(&csv, &error)) > 0; row++) {
        GB_ASSERT(0 < csv.filled && csv.filled <= csv.used && csv.used <= csv.count);
        for (int i = 0; i < csv.count; i++) {
            uint64_t value;
            (void)gb_csv_parse_uint(&csv, i, "field", &value, NULL);
            bytes += strlen(csv.fields[i]);
        }
        if (row == data[0] % 4) {
            gb_csv_begin_table(&csv);
        }
    }
    GB_ASSERT(bytes < size && (result == 0 || strncmp(error.text, "input:", 6) == 0));
    gb_csv_fini(&csv);
    (void)fclose(file);
    return 0;
}
