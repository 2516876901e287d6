/* The file RESIZE: as given, and again with a good checksum. */
#include <stdlib.h>

#include <xxhash.h>

#include "engine/resize/resize.h"
#include "fuzz/fuzz.h"

static void check(struct goblin_slice bytes)
{
    static struct gb_plan plan;
    unsigned self = 0;
    if (gb_plan_decode(&plan, bytes, &self) >= 0) {
        const char *dirs[GB_DRIVES_MAX] = {NULL};
        size_t count = gb_plan_list_dirs(&plan, false, dirs);
        GB_ASSERT(self < plan.count && plan.phase <= GB_RESIZE_DONE && dirs[count - 1] != NULL);
    }
    gb_plan_fini(&plan);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    unsigned char *bytes = malloc(size + 1);
    GB_ASSERT(bytes != NULL);
    memcpy(bytes, data, size);
    check((struct goblin_slice){bytes, size});
    size_t len = size >= 20 ? gb_load_le32(bytes + 16) : 0;
    if (len >= 20 && len <= size) {
        gb_store_le64(bytes + 8, XXH3_64bits(bytes + 16, len - 16));
        check((struct goblin_slice){bytes, size});
    }
    free(bytes);
    return 0;
}
