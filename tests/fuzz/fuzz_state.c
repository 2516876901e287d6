/* The blocks of the file STATE: as given, and again with a good sum. */
#include "engine/format/format_state.h"
#include "fuzz/fuzz.h"

static void check(const unsigned char *block)
{
    struct gb_state_block state;
    if (gb_state_block_decode(&state, block) == 0) {
        unsigned char again[GB_BLOCK];
        gb_state_block_encode(&state, again);
        GB_ASSERT(memcmp(again, block, GB_BLOCK) == 0);
    }
    struct gb_state_files files;
    if (gb_state_files_decode(&files, block) == 0) {
        unsigned char again[GB_BLOCK];
        gb_state_files_encode(&files, again);
        GB_ASSERT(memcmp(again, block, GB_BLOCK) == 0);
    }
    struct gb_state_boot boot;
    if (gb_state_boot_decode(&boot, block) == 0) {
        unsigned char again[GB_BLOCK];
        gb_state_boot_encode(&boot, again);
        GB_ASSERT(memcmp(again, block, GB_BLOCK) == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    unsigned char block[GB_BLOCK];
    fuzz_block(block, data, size);
    check(block);
    reseal_block(block, 0);
    check(block);
    return 0;
}
