/*
 * libxxhash-goblin.a, for fully static programs.
 *
 * On x86-64, libgoblin calls the xxHash functions that choose their vector instructions at run
 * time. Debian has those in libxxhash.so but not in libxxhash.a. This archive is linked after
 * libxxhash, so it is used only where they are missing. The hashes are the same.
 */
#if defined(__x86_64__) && __has_include(<xxh_x86dispatch.h>)
#define XXH_DISPATCH_DISABLE_REPLACE
#include <xxh_x86dispatch.h>

XXH64_hash_t XXH3_64bits_withSeed_dispatch(const void *input, size_t len, XXH64_hash_t seed)
{
    return XXH3_64bits_withSeed(input, len, seed);
}

XXH_errorcode XXH3_64bits_update_dispatch(XXH3_state_t *state, const void *input, size_t len)
{
    return XXH3_64bits_update(state, input, len);
}
#else
#include <xxhash.h> /* ISO C forbids an empty file */
#endif
