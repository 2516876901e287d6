/*
 * Fuzzes the decoder for a block of the file CLEARS, in which a store records the last clear of
 * each group of keys. A block that is accepted must encode to the same bytes again. Each input is
 * tried as given, and again with a correct checksum, so that the fuzzer gets past the checksum
 * test.
 */
#include "engine/format/format_clears.h"
#include "fuzz/fuzz.h"

static void check(const unsigned char *block)
{
    struct gb_clears_block clears;
    if (gb_clears_block_decode(&clears, block) == 0) {
        unsigned char again[GB_BLOCK];
        gb_clears_block_encode(&clears, again);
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
