/* Sizes, durations, rates and counts: what is accepted can be written back to the same value. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/units.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(int (*parse)(const char *, uint64_t *), const char *text, const char *unit)
{
    uint64_t value = 77;
    if (parse(text, &value) != 0) {
        GB_ASSERT(value == 77);
        return;
    }
    GB_ASSERT(gb_units_diagnose(text) == NULL && strpbrk(text, ",-+") == NULL);
    char plain[GB_UNITS_TEXT];
    uint64_t again = ~value;
    (void)snprintf(plain, sizeof(plain), "%" PRIu64 "%s", value, unit);
    GB_ASSERT(parse(plain, &again) == 0 && again == value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = size == 0 ? strdup("") : strndup((const char *)data, size);
    GB_ASSERT(text != NULL);
    (void)gb_units_diagnose(text);
    check(gb_units_parse_size, text, "B");
    check(gb_units_parse_duration, text, "ns");
    check(gb_units_parse_rate, text, "bit");
    check(gb_units_parse_count, text, "");
    free(text);
    return 0;
}
