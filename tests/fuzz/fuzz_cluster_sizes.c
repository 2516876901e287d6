/* Fuzz: the file with a node's sizes. What parses must leave the data store its share. */
#include <stdlib.h>

#include "cluster/store/layout.h"
#include "fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gb_layout_plan plan;
    char *text = calloc(1, size + 1);
    GB_ASSERT(text != NULL);
    if (size > 0) {
        memcpy(text, data, size);
    }
    if (gb_layout_parse(&plan, text)) {
        GB_ASSERT(plan.journal_size_bytes <= plan.size_bytes / 2);
        GB_ASSERT(plan.record.present || plan.record.memory_bytes == 0);
    }
    free(text);
    return 0;
}
